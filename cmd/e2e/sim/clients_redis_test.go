//go:build sim

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/internal/system"
)

// redisLoad is one client of go-redis. Each of its transactions counts in two keys and adds a key, so all three must agree.
type redisLoad struct {
	*cluster
	clients             []*redis.Client
	tried, acknowledged []string // the added keys
	stopped             bool
	wait                func()
}

// quietRedis drops the library's log lines about failed connections.
type quietRedis struct{}

func (quietRedis) Printf(context.Context, string, ...any) {}

// redisClients returns a client for each gateway. They repeat no command.
func (c *cluster) redisClients() (all []*redis.Client) {
	redis.SetLogger(quietRedis{})
	for _, address := range addressesOf(c.of(identity.Gateway), "", redisPort) {
		all = append(all, redis.NewClient(&redis.Options{
			Addr: address, Password: c.firstToken(), Dialer: system.Dialer(&plainDialer),
			MaxRetries: -1, ContextTimeoutEnabled: true,
		}))
	}
	return all
}

func (c *cluster) startRedisLoad() *redisLoad {
	l := &redisLoad{cluster: c, clients: c.redisClients()}
	l.wait = c.beside(func() {
		for ; !l.stopped; c.sleep(c.between(0, time.Second)) {
			if c.chance(70) {
				l.write()
			} else if err := l.read(); err != nil {
				c.logs.write(fmt.Sprintln("a read on Redis's port has failed:", err))
			}
		}
	})
	return l
}

func (l *redisLoad) write() {
	key, client := fmt.Sprint("redis:added:", len(l.tried)), pick(l.world, l.clients...)
	l.tried = append(l.tried, key)
	_, err := ask(l.world, func(ctx context.Context) ([]redis.Cmder, error) {
		return client.TxPipelined(ctx, func(p redis.Pipeliner) error {
			return errors.Join(p.Incr(ctx, "redis:left").Err(), p.Incr(ctx, "redis:right").Err(),
				p.Set(ctx, key, "", longTTL).Err(), p.ExpireNX(ctx, "redis:left", longTTL).Err(), p.Expire(ctx, "redis:right", longTTL).Err())
		})
	})
	if err == nil {
		l.acknowledged = append(l.acknowledged, key)
	}
}

func (l *redisLoad) read() error {
	client := pick(l.world, l.clients...)
	var counters []any
	keys, err := ask(l.world, func(ctx context.Context) (keys []string, err error) {
		if keys, err = client.Keys(ctx, "redis:added:*").Result(); err == nil {
			counters, err = client.MGet(ctx, "redis:left", "redis:right").Result()
		}
		return keys, err
	})
	if err != nil || counters[0] == nil && len(l.acknowledged) == 0 {
		return err
	}
	count, err := strconv.Atoi(fmt.Sprint(counters[0]))
	l.check(safety, err == nil && counters[0] == counters[1] && count >= len(keys) && count <= len(l.tried),
		"Redis's port: the counters are %v, after %d transactions, of which %d have added their keys", counters, len(l.tried), len(keys))
	missing := slices.DeleteFunc(slices.Clone(l.acknowledged), func(key string) bool { return slices.Contains(keys, key) })
	l.check(safety, len(missing) == 0, "Redis's port: KEYS lacks %v", missing)
	return nil
}

func (l *redisLoad) stop() {
	l.stopped = true
	l.wait()
}

func (l *redisLoad) audit() {
	l.await("a read on Redis's port", l.read)
	l.check(progress, len(l.acknowledged) > 0, "Redis's port has written nothing")
}
