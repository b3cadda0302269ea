//go:build sim

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// claimKey sets the key own, unless the key other exists.
type claimKey func(ctx context.Context, client *redis.Client, own, other string) (won bool, err error)

// raceClaims looks for write skew: each side only reads the key that the other one writes.
func (r *racingClients) raceClaims(what string, n int, try claimKey) {
	keys, winners := []string{fmt.Sprint("claim:a:", n), fmt.Sprint("claim:b:", n)}, 0
	r.race(func(side int) {
		client := pick(r.world, r.overRedis...)
		won, err := ask(r.world, func(ctx context.Context) (bool, error) {
			return try(ctx, client, keys[side], keys[1-side])
		})
		if r.answered(what, err) && won {
			winners++
		}
	})
	r.check(safety, winners < 2, "with %s, two clients have each found the other's key absent: %v", what, keys)
}

func (r *racingClients) raceScripts(n int) {
	const script = `return redis.call('exists', KEYS[2]) == 0 and redis.call('incr', KEYS[1]) or 0`
	r.raceClaims("a script", n, func(ctx context.Context, client *redis.Client, own, other string) (bool, error) {
		return client.Eval(ctx, script, []string{own, other}).Bool()
	})
}

func (r *racingClients) raceWatches(n int) {
	r.raceClaims("WATCH", n, func(ctx context.Context, client *redis.Client, own, other string) (won bool, err error) {
		err = client.Watch(ctx, func(tx *redis.Tx) error {
			if found, err := tx.Exists(ctx, other).Result(); err != nil || found > 0 {
				return err
			}
			_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, own, 1, 0).Err() })
			won = err == nil
			return err
		}, other)
		if errors.Is(err, redis.TxFailedErr) {
			return false, nil
		}
		return won, err
	})
}

// racePops lets two clients wait for one job.
func (r *racingClients) racePops(n int) {
	key, takers := fmt.Sprint("jobs:", n), 0
	defer r.beside(func() {
		r.sleep(r.between(0, 500*time.Millisecond))
		client := pick(r.world, r.overRedis...)
		_, err := ask(r.world, func(ctx context.Context) (int64, error) { return client.RPush(ctx, key, n).Result() })
		r.answered("RPUSH", err)
	})()
	r.race(func(int) {
		client := pick(r.world, r.overRedis...)
		_, err := ask(r.world, func(ctx context.Context) ([]string, error) { return client.BLPop(ctx, time.Second, key).Result() })
		if r.answered("BLPOP", err) {
			takers++
		}
	})
	r.check(safety, takers < 2, "two clients have popped the only element of %s", key)
}

// collections are a list, a sorted set, a hash and a set. Each element is in exactly one of them.
var collections = []string{"elements:list", "elements:sorted", "elements:hash", "elements:set"}

// moveElements takes some elements from the collection ARGV[1] to the next one.
const moveElements = `
for _ = 1, 10 do
	if ARGV[1] == '0' then
		local e = redis.call('lpop', KEYS[1])
		if e then redis.call('zadd', KEYS[2], 1, e) end
	elseif ARGV[1] == '1' then
		local e = redis.call('zpopmin', KEYS[2])[1]
		if e then redis.call('hset', KEYS[3], e, 1) end
	elseif ARGV[1] == '2' then
		local e = redis.call('hrandfield', KEYS[3])
		if e then redis.call('hdel', KEYS[3], e) redis.call('sadd', KEYS[4], e) end
	else
		local e = redis.call('spop', KEYS[4])
		if e then redis.call('rpush', KEYS[1], e) end
	end
end
return 1`

// fillCollections mostly uses elements with which the collections grow into trees, and shrink again.
func (r *racingClients) fillCollections() {
	width := pick(r.world, 100, 600, 600)
	for i := range 200 {
		r.elements = append(r.elements, fmt.Sprintf("%0*d", width, i))
	}
	r.hotBytes += int64(len(r.elements) * width)
	const script = `return redis.call('exists', unpack(KEYS)) > 0 or redis.call('rpush', KEYS[1], unpack(ARGV))`
	r.await("the collections are filled", func() error {
		_, err := ask(r.world, func(ctx context.Context) (any, error) {
			return r.overRedis[0].Eval(ctx, script, collections, r.elements).Result()
		})
		return err
	})
}

// raceInCollections runs two writers and a reader at once.
func (r *racingClients) raceInCollections(int) {
	defer r.beside(func() { r.answered("collections", r.checkCollections()) })()
	r.race(func(int) {
		client, from := pick(r.world, r.overRedis...), pick(r.world, 0, 0, 0, 1, 1, 2, 3)
		_, err := ask(r.world, func(ctx context.Context) (any, error) {
			return client.Eval(ctx, moveElements, collections, from).Result()
		})
		r.answered("a move of elements", err)
	})
}

func (r *racingClients) checkCollections() error {
	client := pick(r.world, r.overRedis...)
	answers, err := ask(r.world, func(ctx context.Context) ([]redis.Cmder, error) {
		return client.TxPipelined(ctx, func(p redis.Pipeliner) error {
			return errors.Join(p.LRange(ctx, collections[0], 0, -1).Err(), p.ZRange(ctx, collections[1], 0, -1).Err(),
				p.HKeys(ctx, collections[2]).Err(), p.SMembers(ctx, collections[3]).Err())
		})
	})
	if err != nil {
		return err
	}
	var found []string
	for _, a := range answers {
		found = append(found, a.(*redis.StringSliceCmd).Val()...)
	}
	slices.Sort(found)
	want := r.elements
	r.check(safety, slices.Equal(found, want), "the collections have lost or repeated elements: they have %d of %d",
		len(found), len(want))
	return nil
}
