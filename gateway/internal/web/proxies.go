package web

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/core"
)

const forwardedFor = "X-Forwarded-For"

// proxies are the addresses whose X-Forwarded-For the gateway believes.
type proxies []netip.Prefix

func parseProxies(texts []string) (all proxies, err error) {
	for _, text := range texts {
		prefix, err := netip.ParsePrefix(text)
		if address, failed := netip.ParseAddr(text); failed == nil {
			prefix, err = address.Unmap().Prefix(address.Unmap().BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("gateway: trusted proxy %q is neither an IP address nor a range such as 10.0.0.0/8", text)
		}
		all = append(all, prefix)
	}
	return all, nil
}

// client returns the name under which a request from this address waits. forwarded has the lines of X-Forwarded-For.
//
// Each proxy appends the address of its own peer. So the last address that is no trusted proxy is the sender. The sender may
// have invented all addresses before it.
func (p proxies) client(secret, address string, forwarded []string) string {
	if secret != "" || len(p) == 0 || len(forwarded) == 0 {
		return core.ClientName(secret, address)
	}
	host := parseHost(address)
	for _, hop := range slices.Backward(strings.Split(strings.Join(forwarded, ","), ",")) {
		before := parseHost(strings.TrimSpace(hop))
		if !before.IsValid() || !slices.ContainsFunc(p, func(trusted netip.Prefix) bool { return trusted.Contains(host) }) {
			break
		}
		host, address = before, netip.AddrPortFrom(before, 0).String()
	}
	return core.ClientName("", address)
}

// parseHost parses an IP address with or without a port. For any other text, the result is not valid.
func parseHost(text string) netip.Addr {
	host, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text) // after an error, it is not valid
		host = withPort.Addr()
	}
	return host.Unmap().WithZone("")
}
