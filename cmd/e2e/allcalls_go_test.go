package e2e

import (
	"context"
	"fmt"
	"time"

	"github.com/kringdb/kring/ring/client"
)

func (r *round) key(name string) []byte { return []byte(r.prefix + name) }

func (r *round) goKeys() {
	key, value := r.key("a"), []byte(r.value("a"))
	put, err := r.client.Put(r.ctx, key, value, client.IfVersion(0))
	r.ok(err)
	_, err = r.client.Put(r.ctx, key, nil, client.IfVersion(0))
	r.fails(client.ErrPreconditionFailed, err)
	got, err := r.client.Get(r.ctx, key)
	r.ok(err)
	r.equal([]any{value, put.Version}, []any{got.Value, got.Version})
	_, err = r.client.Touch(r.ctx, key, time.Hour)
	r.ok(err)
	got, err = r.client.Head(r.ctx, key)
	r.ok(err)
	r.true(got.Size == uint64(len(value)) && got.TTL > 0 && got.Version > put.Version, "after Touch: %+v", got)
	for range 2 {
		sum, _, err := r.client.Incr(r.ctx, r.key("n"), 3, client.Once("once"))
		r.ok(err)
		r.equal(3, sum)
	}
	results := r.client.Batch(r.ctx, []client.Op{{Key: r.key("b"), Value: value}, {Kind: client.OpGet, Key: r.key("b")}})
	r.ok(results[0].Err)
	r.ok(results[1].Err)
	r.equal(value, results[1].Value.Value)
	_, err = r.client.Atomic(r.ctx, []client.Op{{Kind: client.OpDelete, Key: r.key("b")}, {Key: r.key("c"), Value: value}})
	r.ok(err)

	var listed []string
	for item, err := range r.client.Scan(r.ctx, client.Range{Prefix: r.key(""), Values: true}) {
		r.ok(err)
		listed = append(listed, fmt.Sprintf("%s %d", item.Key[len(r.prefix):], len(item.Value)))
	}
	r.equal([]string{fmt.Sprint("a ", len(value)), fmt.Sprint("c ", len(value)), "n 1"}, listed)
	_, err = r.client.Delete(r.ctx, key)
	r.ok(err)
	_, err = r.client.Get(r.ctx, key)
	r.fails(client.ErrNotFound, err)
	count, err := r.client.CountKeys(r.ctx, client.Range{Prefix: r.key("")})
	r.ok(err)
	r.equal(2, count)
	count, err = r.client.DeletePrefix(r.ctx, r.key(""), nil)
	r.ok(err)
	r.equal(2, count)

	r.true(r.client.CoordinatorsTable().Version <= r.client.Table().Version, "the coordinators' map is newer than the one in use")
	r.equal(r.Topology().Partitions, len(r.client.Preferred()))
	r.true(r.client.Stats() != client.Stats{}, "no statistics")
}

func (r *round) goWatches() {
	ctx, cancel := context.WithTimeout(r.ctx, callWithin)
	defer cancel()
	const writes = 5
	key, seen := r.key("n"), 0
	for change, err := range r.client.Watch(ctx, client.Range{Prefix: r.key(""), Values: true}, client.WatchOptions{Initial: true}) {
		r.ok(err)
		switch change.Kind {
		case client.ChangeSynced:
			for range writes {
				_, _, err := r.client.Incr(ctx, key, 1)
				r.ok(err)
			}
		case client.ChangePut:
			seen++
			r.equal(fmt.Sprint(seen), string(change.Value))
		case client.ChangePosition:
		default:
			r.end(true, "a watch says %v", change.Kind)
		}
		if seen == writes {
			r.true(r.client.WatchStats().QueuedBytes >= 0, "the queue of changes has a negative size")
			break
		}
	}
	for batch, err := range r.client.WatchBatches(ctx, client.OneKey(key), client.WatchOptions{Initial: true}) {
		r.ok(err)
		for _, change := range batch {
			if change.Kind == client.ChangePut {
				r.equal(key, change.Key)
				return
			}
			if change.Kind != client.ChangePosition {
				r.end(change.Kind != client.ChangeSynced, "a watch says %v before the key", change.Kind)
			}
		}
	}
	r.ok(ctx.Err())
}
