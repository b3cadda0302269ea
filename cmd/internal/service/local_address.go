package service

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"
)

const (
	resolveTimeout    = 10 * time.Second // limit for resolving the names in --join
	resolveRetryDelay = 200 * time.Millisecond
)

// LocalAddress returns the address of this machine at which other members reach a listener on every interface. A machine
// with several addresses uses the one on the way to the first member in join that is not on loopback. join contains
// "IP:PORT" and "NAME:PORT". LocalAddress sends nothing to the members, and waits for names that do not exist yet.
func LocalAddress(ctx context.Context, join []string) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	own, err := interfaceAddresses()
	if err != nil {
		return netip.Addr{}, err
	}
	return localAddress(ctx, own, join, func(ctx context.Context, host string) ([]netip.Addr, error) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	}, sourceAddressFor)
}

func localAddress(
	ctx context.Context, own []netip.Addr, join []string,
	lookup func(context.Context, string) ([]netip.Addr, error), source func(netip.Addr) (netip.Addr, error),
) (netip.Addr, error) {
	switch len(own) {
	case 0: // all members are on this machine
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), nil
	case 1:
		return own[0], nil
	}
	for {
		unresolved := error(nil)
		for _, address := range join {
			host, _, err := net.SplitHostPort(address)
			if err != nil {
				return netip.Addr{}, fmt.Errorf("--join: %w", err)
			}
			found, err := lookup(ctx, host)
			if err != nil {
				unresolved = err
				continue
			}
			for _, ip := range found {
				if ip = ip.Unmap(); ip.IsLoopback() {
					continue
				}
				if from, err := source(ip); err == nil && !from.IsLoopback() {
					return from, nil
				}
			}
		}
		if unresolved == nil {
			return netip.Addr{}, fmt.Errorf("this machine has several addresses (%v), and --join does not say which one other members reach", own)
		}
		select {
		case <-ctx.Done():
			return netip.Addr{}, fmt.Errorf("this machine has several addresses (%v), and --join cannot be resolved: %w", own, unresolved)
		case <-time.After(resolveRetryDelay):
		}
	}
}

// interfaceAddresses returns the addresses of this machine, without those of loopback and single links.
func interfaceAddresses() ([]netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("addresses of this machine: %w", err)
	}
	var own []netip.Addr
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			if ip, ok := netip.AddrFromSlice(n.IP); ok {
				own = append(own, ip.Unmap())
			}
		}
	}
	return own, nil
}

// sourceAddressFor returns the address from which this machine sends to another one. Connecting a UDP socket sends nothing.
func sourceAddressFor(to netip.Addr) (netip.Addr, error) {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, 9)))
	if err != nil {
		return netip.Addr{}, err
	}
	from := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
	return from, c.Close()
}
