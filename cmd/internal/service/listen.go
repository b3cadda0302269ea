package service

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/kringdb/kring/internal/system"
)

// ErrAddress means that an address is not written as IP:PORT.
var ErrAddress = errors.New("not an IP:PORT")

// ErrExposed means that other machines can reach an address, and the operator has not allowed that.
var ErrExposed = errors.New("is reachable from other machines and nothing is encrypted or authenticated yet; " +
	"bind a loopback address such as 127.0.0.1, or give --insecure if the network is trusted")

// CheckAddress validates an address to bind, "IP:PORT". Names are refused: they may resolve to any interface. Unless
// insecure, so is whatever is not loopback.
func CheckAddress(address string, insecure bool) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("address %q: %w such as 127.0.0.1:8080", address, ErrAddress)
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return fmt.Errorf("address %q: %w: write an IP in place of %q, such as 127.0.0.1 (0.0.0.0 for every interface)",
			address, ErrAddress, host)
	}
	if !ip.IsLoopback() && !insecure {
		return fmt.Errorf("address %s %w", address, ErrExposed)
	}
	return nil
}

// CheckPlainAddress is CheckAddress for an address that something else than package net binds. Such code may take an IP with a zone, such as
// fe80::1%eth0, for no IP, and bind every interface.
func CheckPlainAddress(address string, insecure bool) error {
	if err := CheckAddress(address, insecure); err != nil {
		return err
	}
	if a, err := netip.ParseAddrPort(address); err != nil || a.Addr().Zone() != "" {
		return fmt.Errorf("address %q: %w: write an IP without a zone, and the port as a number", address, ErrAddress)
	}
	return nil
}

// Listen checks address and listens on it. Port 0 chooses a free one.
func Listen(address string, insecure bool) (net.Listener, error) {
	if err := CheckAddress(address, insecure); err != nil {
		return nil, err
	}
	l, err := system.Listen(address)
	if err != nil {
		return nil, err
	}
	// What counts is what was bound, however the address was read.
	if bound, ok := l.Addr().(*net.TCPAddr); !insecure && (!ok || !bound.IP.IsLoopback()) {
		return nil, errors.Join(fmt.Errorf("address %s, bound as %s, %w", address, l.Addr(), ErrExposed), l.Close())
	}
	return l, nil
}

// AdvertisedAddress returns the address that other members dial: the given "IP:PORT" or "HOST:PORT", or else the bound address.
// Others resolve a name whenever they dial. For a listener on every interface, local returns the IP address.
func AdvertisedAddress(given string, bound net.Addr, local func() (netip.Addr, error)) (string, error) {
	address := given
	if address == "" {
		address = bound.String()
		if a, err := netip.ParseAddrPort(address); err == nil && a.Addr().Unmap().IsUnspecified() {
			ip, err := local()
			if err != nil {
				return "", err
			}
			address = netip.AddrPortFrom(ip, a.Port()).String()
		}
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return "", fmt.Errorf("advertised address %q: %w or HOST:PORT", address, ErrAddress)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("advertised address %q: %w: its port must be a number from 1 to 65535", address, ErrAddress)
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.Unmap().IsUnspecified() {
		return "", fmt.Errorf("advertised address %q names every interface: write the address that other members dial", address)
	}
	return address, nil
}
