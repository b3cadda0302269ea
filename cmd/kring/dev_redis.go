package main

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/service"
)

// assignRedisPorts gives the first gateway the Redis ports of the flags. The ports of an earlier run do not stay open. secure
// says whether the cluster has identities.
func assignRedisPorts(t *local.Topology, flags *devFlags, secure bool) error {
	if flags.redis.ListenTLS != "" && !secure {
		return exit.Usagef("--redis-tls needs the certificates of a cluster that was created with --secure")
	}
	gateway := t.FirstWithRole(local.Gateway)
	var plainErr, secureErr error
	gateway.Redis, plainErr = resolveFreeAddress("--redis", flags.redis.Listen, flags.insecure)
	gateway.RedisTLS, secureErr = resolveFreeAddress("--redis-tls", flags.redis.ListenTLS, true)
	t.RedisFlush, t.RedisKeyOrder = flags.redis.AllowFlush, flags.redis.KeyOrder
	return errors.Join(plainErr, secureErr)
}

// resolveFreeAddress checks that the address of a flag is allowed and free. It replaces port 0 with a free port. An empty address
// stays empty.
func resolveFreeAddress(flag, address string, mayExpose bool) (string, error) {
	if address == "" {
		return "", nil
	}
	if err := service.CheckAddress(address, mayExpose); err != nil {
		return "", exit.With(exit.Usage, fmt.Errorf("%s: %w", flag, err))
	}
	l, err := service.Listen(address, mayExpose)
	if err != nil {
		return "", fmt.Errorf("%w; choose another address with %s, port 0 for a free one", err, flag)
	}
	return l.Addr().String(), l.Close()
}

// redisLines returns one indented line with redis-cli for each Redis port of the first gateway.
func redisLines(t *local.Topology) string {
	var lines strings.Builder
	line := func(address, options string) {
		host, port, err := net.SplitHostPort(localDialAddress(address))
		if err != nil {
			return // the gateway has no such port
		}
		lines.WriteString("  ")
		if t.Identities != "" {
			lines.WriteString(`REDISCLI_AUTH="$KRING_TOKEN" `)
		}
		fmt.Fprintf(&lines, "redis-cli -h %s -p %s%s\n", host, port, options)
	}
	gateway := t.FirstWithRole(local.Gateway)
	line(gateway.Redis, "")
	line(gateway.RedisTLS, ` --tls --cacert "$KRING_CA"`)
	return lines.String()
}
