package bench

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/system"
)

// A dialer connects to the first IP address of a name that accepts, so one gateway would get the whole load. A target
// therefore has a pool for each IP address. A pool looks the name up for every connection, because gateways that
// restart may get other addresses.

// lookupGateways returns the sorted IP addresses of host. Those from gateways on are the IPv6 addresses of a host that
// has both kinds: they lead to the same gateways, as with localhost. It returns none if there is nothing to look up, or
// if that fails. A plain dial then reports the cause.
func lookupGateways(ctx context.Context, host string, c RESTConfig) (ips []netip.Addr, gateways int) {
	if c.LookupHost == nil || net.ParseIP(host) != nil {
		return nil, 0
	}
	found, err := c.LookupHost(ctx, host)
	if err != nil {
		return nil, 0
	}
	for _, text := range found {
		if ip, err := netip.ParseAddr(text); err == nil {
			ips = append(ips, ip.Unmap())
		}
	}
	slices.SortFunc(ips, netip.Addr.Compare) // IPv4 first
	ips = slices.Compact(ips)
	if gateways = slices.IndexFunc(ips, netip.Addr.Is6); gateways > 0 {
		return ips, gateways
	}
	return ips, len(ips)
}

func countGateways(host string, c RESTConfig) int {
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	_, gateways := lookupGateways(ctx, host, c)
	return max(1, gateways)
}

// dial connects to the pool's own IP address. If that fails, it tries the others of the name, as any client would.
// ctx must have a deadline.
func (p *connPool) dial(ctx context.Context) (net.Conn, error) {
	host, port, err := net.SplitHostPort(p.address)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	addresses := []string{p.address}
	if ips, gateways := lookupGateways(ctx, host, p.config); gateways > 1 {
		own := p.ipIndex % gateways
		addresses = nil
		for _, ip := range slices.Concat(ips[own:gateways], ips[:own], ips[gateways:]) {
			addresses = append(addresses, net.JoinHostPort(ip.String(), port))
		}
	}
	deadline, _ := ctx.Deadline()
	var first error
	for i, address := range addresses { // one that drops packets must leave time for the others
		attempt, cancel := context.WithTimeout(ctx, time.Until(deadline)/time.Duration(min(2, len(addresses)-i)))
		conn, err := system.Dial(attempt, address)
		cancel()
		if err == nil {
			return conn, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, fmt.Errorf("connect: %w", first)
}
