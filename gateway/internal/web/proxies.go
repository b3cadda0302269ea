package web

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/web/httpconn"
)

// trustedProxies are the addresses whose X-Forwarded-For the gateway believes.
type trustedProxies []netip.Prefix

func parseProxies(texts []string) (all trustedProxies, err error) {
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

// clientAddress returns the address of the client whose request has arrived from peer. forwarded has the lines of X-Forwarded-For.
// Every log line, count and queue takes the client's address from here. A forwarded address has no port.
//
// Each proxy appends the address of its own peer. So the last address that is no trusted proxy is the sender. The sender may
// have invented all addresses before it.
func (p trustedProxies) clientAddress(peer string, forwarded []string) string {
	if len(p) == 0 || len(forwarded) == 0 {
		return peer
	}
	host, address := parseHost(peer), peer
	for _, hop := range slices.Backward(strings.Split(strings.Join(forwarded, ","), ",")) {
		before := parseHost(strings.TrimSpace(hop))
		if !before.IsValid() || !slices.ContainsFunc(p, func(trusted netip.Prefix) bool { return trusted.Contains(host) }) {
			break
		}
		host, address = before, before.String()
	}
	return address
}

// clientAddressOf is clientAddress for a request that net/http has parsed.
func (p trustedProxies) clientAddressOf(r *http.Request) string {
	return p.clientAddress(r.RemoteAddr, r.Header[httpconn.ForwardedFor])
}

// parseHost parses an IP address with or without brackets and a port. For any other text, the result is not valid.
func parseHost(text string) netip.Addr {
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	} else if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		text = text[1 : len(text)-1]
	}
	host, _ := netip.ParseAddr(text) // after an error, it is not valid
	return host.Unmap().WithZone("")
}
