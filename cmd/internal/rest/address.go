package rest

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"github.com/kringdb/kring/internal/redact"
)

// defaultPort is the port of gateways.
const defaultPort = "8080"

// parseAddress converts HOST, HOST:PORT or a URL to the URLs to try, in order. HOST alone means port 8080. On another
// machine, port 80 follows, because a proxy may be in front of the gateways. An empty address gives no URL.
func parseAddress(address string) ([]*url.URL, error) {
	if address == "" {
		return nil, nil
	}
	host := address
	if ip, err := netip.ParseAddr(address); err == nil && ip.Is6() {
		host = "[" + address + "]"
	}
	plain := !strings.Contains(host, "://")
	if plain {
		host = "http://" + host
	}
	u, err := url.Parse(host)
	if err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, fmt.Errorf("address %q: write http://HOST:PORT", redact.InvalidAddress(address))
	}
	u.Path = strings.TrimSuffix(u.Path, "/")
	if !plain || u.Port() != "" {
		return []*url.URL{u}, nil
	}
	first := *u
	first.Host = net.JoinHostPort(u.Hostname(), defaultPort)
	if isLoopback(u.Hostname()) {
		return []*url.URL{&first}, nil
	}
	return []*url.URL{&first, u}, nil
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback() || strings.EqualFold(host, "localhost")
}

// URLs returns each address as one URL, such as http://HOST:PORT, for clients that accept nothing else. It skips empty
// addresses.
func URLs(addresses []string) ([]string, error) {
	var urls []string
	for _, a := range addresses {
		bases, err := parseAddress(strings.TrimSpace(a))
		if err != nil {
			return nil, err
		}
		if len(bases) > 0 {
			urls = append(urls, bases[0].String())
		}
	}
	return urls, nil
}
