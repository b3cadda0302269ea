package client

import (
	"cmp"
	"time"
)

// Asked holds the settings from a call's options.
type Asked struct {
	Condition   Condition
	Attributes  Attributes
	WantExisted bool
	TTL         time.Duration // set by TTL or TTLIfNew
	// Set by IdempotencyKey; empty: none.
	IdempotencyKey  string
	IdempotencyHash []byte
	NoDefaultTTL    bool
	Guarded         bool
}

// AskedBy returns the settings from opts. Replacements of a Client need it, such as an in-memory one for tests.
func AskedBy(opts ...Option) Asked {
	var o options
	for _, opt := range opts {
		opt(&o)
	}
	return Asked{o.condition, o.attributes, o.wantExisted, cmp.Or(o.ttlIfNew, o.ttl), o.idempotencyKey, o.idempotencyHash, o.noDefaultTTL, o.guarded}
}
