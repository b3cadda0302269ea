package web

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"

	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/wording"
)

// hostCheck decides which Host headers are allowed. IP addresses always are, because DNS rebinding needs a name. So is
// localhost, which no page on the Internet can have as its name: a port of a container or a tunnel may lead from there to
// any listener.
type hostCheck struct {
	allowAll    bool
	loopback    bool            // the listener is on loopback
	names       map[string]bool // lower case, with or without port
	lastAllowed atomic.Pointer[string]
}

// newHostCheck allows these names, and the one in the advertised address.
func newHostCheck(allowed []string, advertised string, listener net.Addr) *hostCheck {
	c := &hostCheck{names: make(map[string]bool)}
	if host, _, err := net.SplitHostPort(advertised); err == nil {
		c.names[strings.TrimSuffix(strings.ToLower(host), ".")] = true
	}
	for _, name := range allowed {
		if name == "*" {
			c.allowAll = true
		}
		c.names[strings.TrimSuffix(strings.ToLower(name), ".")] = true
	}
	if tcp, ok := listener.(*net.TCPAddr); ok {
		c.loopback = tcp.IP.IsLoopback()
	}
	return c
}

// allows reports whether the gateway answers to this Host header. It remembers the last allowed header, because clients
// repeat theirs. An empty header is allowed: HTTP/1.0 clients may send none, and browsers always send one.
func (c *hostCheck) allows(host string) bool {
	if c.allowAll || host == "" {
		return true
	}
	if last := c.lastAllowed.Load(); last != nil && *last == host {
		return true
	}
	return c.checkAndCache(host)
}

// checkAndCache checks host and keeps its address if it is allowed. That moves host to the heap. In allows, every
// request would pay for this copy.
func (c *hostCheck) checkAndCache(host string) bool {
	if !c.matches(host) {
		return false
	}
	c.lastAllowed.Store(&host)
	return true
}

func (c *hostCheck) matches(host string) bool {
	name := strings.ToLower(host)
	if c.names[name] {
		return true
	}
	if bare, _, err := net.SplitHostPort(name); err == nil {
		name = bare
	}
	name = strings.TrimSuffix(strings.TrimPrefix(name, "["), "]")
	if _, err := netip.ParseAddr(name); err == nil {
		return true
	}
	name = strings.TrimSuffix(name, ".")
	if c.names[name] {
		return true
	}
	return name == "localhost" || strings.HasSuffix(name, ".localhost")
}

// errUnknownHost explains the refusal of a Host header.
func errUnknownHost(host string) error {
	name := host
	if bare, _, err := net.SplitHostPort(host); err == nil {
		name = bare
	}
	return &problem.Refusal{
		Status: http.StatusMisdirectedRequest, Code: "misdirected", Title: "Unknown host",
		Detail: fmt.Sprintf("the Host header is %q, and this gateway does not answer to that name. If clients use it, start the gateway with "+
			"--allow-host %s. If a proxy has set it, make the proxy pass the client's Host header on (nginx: proxy_set_header Host $http_host), "+
			"and allow that name", host, wording.ShellWord(name)),
	}
}
