package client

import (
	"cmp"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Asked holds the settings from a call's options.
type Asked struct {
	Condition   Condition
	Attributes  Attributes // Expires is also set by ExpiresAt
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
	o, _ := collectOptions(opts) // the call itself refuses invalid options
	return Asked{
		o.condition, o.attributes, o.wantExisted, cmp.Or(o.ttlIfNew, o.ttl),
		o.idempotencyKey, o.idempotencyHash, o.noDefaultTTL, o.guarded,
	}
}

var errTwoExpiries = kverr.New(kverr.BadRequest, "a TTL and a time of expiry: give one, not both")

// collectOptions returns what the options set, even if they are invalid.
func collectOptions(opts []Option) (o options, _ error) {
	for _, opt := range opts {
		opt(&o)
	}
	if !o.hasExpiresAt {
		return o, nil
	}
	o.attributes.Expires = o.expiresAt
	switch {
	case o.expiresAt.IsZero(): // it would mean never
		return o, kverr.New(kverr.BadRequest, "the time of expiry is not set: give one, or leave out ExpiresAt")
	case o.ttl != 0 || o.ttlIfNew != 0:
		return o, errTwoExpiries
	}
	return o, nil
}

// encodeExpiresAt returns attributes that have only the time of ExpiresAt; nil without that option.
func (o *options) encodeExpiresAt() *kringv1.Attributes {
	return encodeAttributes(&Attributes{Expires: o.expiresAt})
}
