//go:build sim

package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring/client"
)

func (r *racingClients) redisCommand(args ...any) (*redis.Cmd, error) {
	gateway := pick(r.world, r.overRedis...)
	return ask(r.world, func(ctx context.Context) (*redis.Cmd, error) {
		answer := gateway.Do(ctx, args...)
		return answer, answer.Err()
	})
}

// discardCollection builds a tree, and drops its pages in one of the ways that leave them to the sweepers.
func (r *racingClients) discardCollection(n int) {
	const count, kept = 100, 30
	key, renamed := fmt.Sprint("doomed:", n), fmt.Sprint("doomed:renamed:", n)
	width, elements := r.knobs.Value("redis.page-bytes", tree.PageBytes)/10+50, []any{}
	for i := range count {
		elements = append(elements, fmt.Sprintf("%0*d", width, i))
	}
	r.keysToDelete, r.hotBytes = append(r.keysToDelete, key, renamed), r.hotBytes+int64(count*width)
	for _, command := range [][]any{
		append([]any{"rpush", key}, elements...),
		pick(r.world, []any{"ltrim", key, 0, kept - 1}, []any{"expire", key, longTTL.Seconds()}),
		{"rename", key, renamed},
	} {
		if _, err := r.redisCommand(command...); !r.answered("a command on a tree", err) {
			return
		}
	}
	r.sleep(r.between(0, time.Second)) // a sweeper may take the wrong pages
	if answer, err := r.redisCommand("lrange", renamed, 0, kept-1); r.answered("a renamed tree", err) {
		r.check(safety, slices.Equal(need(answer.Slice()), elements[:kept]), "%s has lost elements", renamed)
	}
	last := pick(r.world, []any{"del", renamed}, []any{"set", renamed, ""}, []any{"pexpire", renamed, 100})
	_, err := r.redisCommand(last...)
	r.answered("a discarded collection", err)
}

func (r *racingClients) deleteCollections() {
	for _, key := range slices.Concat(r.keysToDelete, collections) {
		r.await(key+" is deleted", func() error {
			_, err := r.redisCommand("del", key)
			return err
		})
	}
}

// awaitNoPages waits for the sweepers. The audit must have deleted all collections.
func (r *racingClients) awaitNoPages() {
	for _, prefix := range tree.HiddenPrefixes {
		r.await("no page of a deleted collection remains", func() error {
			left, err := r.scan(client.Range{Prefix: []byte(prefix), Limit: 3})
			if len(left) > 0 {
				return fmt.Errorf("there are still %q", left)
			}
			return err
		})
	}
}
