package main

import (
	"errors"

	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/member"
)

// registerRedisFlags registers the flags for Redis's protocol. The present value of r.AllowFlush is the default of --redis-flush.
func registerRedisFlags(flags *pflag.FlagSet, r *member.Redis) {
	flags.StringVar(&r.Listen, "redis", "", "IP:PORT for Redis's protocol; empty: none")
	flags.StringVar(&r.ListenTLS, "redis-tls", "", "IP:PORT for Redis's protocol over TLS, with the certificate of HTTPS; empty: none")
	flags.BoolVar(&r.AllowFlush, "redis-flush", r.AllowFlush, "allow FLUSHALL, and FLUSHDB in database 0; both also delete the keys of REST")
	flags.Var((*keyOrder)(&r.KeyOrder), "redis-order",
		"order of a Redis connection's commands: connection keeps it for all, key keeps it only for each key")
}

// keyOrder is the value of --redis-order.
type keyOrder bool

func (o *keyOrder) Type() string { return "string" }

func (o *keyOrder) String() string {
	if *o {
		return "key"
	}
	return "connection"
}

func (o *keyOrder) Set(text string) error {
	if text != "connection" && text != "key" {
		return errors.New("write connection or key")
	}
	*o = text == "key"
	return nil
}
