package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"time"
)

const (
	advertiseResolveTimeout = 10 * time.Second
	advertiseRetryInterval  = 200 * time.Millisecond
)

// resolve returns all "IP:PORT" addresses of an "IP:PORT" or "HOST:PORT". This package resolves names itself, because
// memberlist queries the name server by its own rules.
func resolve(ctx context.Context, address string) ([]string, error) {
	if a, err := netip.ParseAddrPort(address); err == nil {
		return []string{a.String()}, nil
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, ip := range ips {
		out = append(out, net.JoinHostPort(ip.Unmap().String(), port))
	}
	return out, nil
}

// lookup is resolve, unless a test replaces it.
func (c *Config) lookup(ctx context.Context, address string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if c.resolver != nil {
		return c.resolver(ctx, address)
	}
	return resolve(ctx, address)
}

// resolveAdvertiseAddress returns the address to publish. memberlist publishes only IPs, so it resolves a host name.
func (c *Config) resolveAdvertiseAddress() (netip.AddrPort, error) {
	bind := netip.MustParseAddrPort(c.BindAddr)
	if c.AdvertiseAddr == "" {
		return bind, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), advertiseResolveTimeout)
	defer cancel()
	for {
		found, err := c.lookup(ctx, c.AdvertiseAddr)
		if err == nil {
			return chooseAdvertiseAddress(found, bind.Addr())
		}
		select {
		case <-ctx.Done():
			return netip.AddrPort{}, fmt.Errorf("gossip: advertise address %q: %w", c.AdvertiseAddr, err)
		case <-time.After(advertiseRetryInterval):
		}
	}
}

// chooseAdvertiseAddress prefers the bound address, then one of the same IP family.
func chooseAdvertiseAddress(addresses []string, bound netip.Addr) (netip.AddrPort, error) {
	var best netip.AddrPort
	rank := -1
	for _, address := range addresses {
		a, err := netip.ParseAddrPort(address)
		if err != nil {
			return a, fmt.Errorf("gossip: advertise address: %w", err)
		}
		r := 0
		switch {
		case a.Addr() == bound:
			r = 2
		case a.Addr().Is4() == bound.Is4():
			r = 1
		}
		if r > rank {
			best, rank = a, r
		}
	}
	if rank < 0 {
		return best, errors.New("gossip: the advertise address has no IP")
	}
	return best, nil
}

// CheckHostPort returns an error unless address is an "IP:PORT" or "HOST:PORT" that others can dial.
func CheckHostPort(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return fmt.Errorf("%q: write IP:PORT or HOST:PORT", address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("%q: write a port from 1 to 65535", address)
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.Unmap().IsUnspecified() {
		return fmt.Errorf("%q names every interface: write the address at which others reach it", address)
	}
	return nil
}
