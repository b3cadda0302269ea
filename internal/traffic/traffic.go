// Package traffic tells who sends which requests. Each request of a client is observed once, by the member that checks its
// rights: a gateway for REST and Redis's protocol, and a node for a Go client. The meter counts a sample of the requests, and the
// audit logs the writes below some prefixes.
package traffic

import (
	"log/slog"
	"net"
	"time"

	"github.com/kringdb/kring/ring/access"
)

// Request is one answered request, line of a batch, or command.
type Request struct {
	Token    string // its name; empty: none
	Address  string // the sender's address, with or without a port
	Accesses []KeyAccess
	Outcome  string // "ok", or the code of the error
	// Unauthorized says that the request has not passed the check of its rights. The audit skips it, because otherwise anybody
	// could crowd the real writes out of the log.
	Unauthorized bool
}

// KeyAccess is what a request does with one key. The observer does not keep Key.
type KeyAccess struct {
	Key       []byte
	Prefix    bool // the request concerns all keys that begin with Key
	Writes    bool
	Operation string // empty: the audit skips this access
	// The meter skips this access, so that its rates do not depend on the audit. Such accesses stand last.
	Uncounted bool
}

// Client returns the name under which the request counts.
func (r *Request) Client() string {
	if r.Token != "" {
		return "token " + r.Token
	}
	return Host(r.Address)
}

// Host returns an address without its port, if it has one.
func Host(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// TokenOf returns the name of the token with this secret; empty: there is none.
func TokenOf(list *access.List, secret string) string {
	if h, err := list.Find(secret, time.Time{}); secret != "" && err == nil && h != nil {
		return h.Name()
	}
	return ""
}

// Observer is the meter and the audit of one member. It is safe for concurrent use.
type Observer struct {
	Meter Meter
	Audit Audit
}

// NewObserver returns an Observer that logs the writes below the prefixes in audited.
func NewObserver(log *slog.Logger, audited []string) *Observer {
	return &Observer{Audit: Audit{log: log, prefixes: audited}}
}

// Observe records a request. bytes is its size and that of its answer. Under load, most requests are not in the
// sample, so Observe calls describe only if it needs the details.
func (o *Observer) Observe(writes bool, bytes int, describe func() Request) {
	weight, audited := o.Meter.Sample(bytes), writes && o.Audit.Enabled()
	if weight == 0 && !audited {
		return
	}
	r := describe()
	if weight > 0 {
		o.Meter.Count(&r, writes, bytes, weight, time.Now())
	}
	if audited {
		o.Audit.add(&r)
	}
}
