package collections

import (
	"context"
	"iter"
	"sync"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/internal/usage"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	headsAtOnce = 32 // are read at a time
	// sizedAtOnce keys of a listing wait at most for the sizes of the collections among them.
	sizedAtOnce = 256
	// maxDistant bounds the heads that one call of Usage reads. They take about a fifth of a second.
	maxDistant = 4096
)

// Usage is client.Usage. It adds up the answers, and adds the pages that are in another partition than their collection's key.
func (s Store) Usage(ctx context.Context, prefix []byte, within [][]byte) (*kringv1.GetUsageResponse, []client.UsageGap, error) {
	nodes, err := core.As[core.Measurer](ctx, s.core.Client.Backend, kverr.BadRequest, "measure keys")
	if err != nil {
		return nil, nil, err
	}
	tally := usage.NewTally(prefix)
	var distant []*kringv1.DistantCollection
	gaps, err := nodes.Usage(ctx, prefix, within, func(r *kringv1.GetUsageResponse) {
		tally.Merge(r)
		if distant = append(distant, r.GetDistant()...); len(distant) > maxDistant {
			distant = distant[:maxDistant]
			tally.Doubt()
		}
	})
	if err != nil {
		return nil, nil, err
	}
	keys := make([][]byte, len(distant))
	for i, d := range distant {
		keys[i] = d.GetKey()
	}
	for i, h := range s.heads(ctx, keys) {
		if h.err != nil {
			tally.Doubt()
		} else if string(h.name) == string(distant[i].GetTree()) {
			tally.AddPages(keys[i], h.bytes, h.pagedBytes)
		}
	}
	return tally.Result(), gaps, nil
}

// sized adds the pages to the size of each collection in a listing without values. It does not read beyond the
// expected number of keys unless the caller continues.
func (s Store) sized(
	ctx context.Context, items iter.Seq2[client.Item, error], expected int,
) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		var waiting []client.Item // begins with a collection
		for item, err := range items {
			expected--
			switch {
			case err == nil && (len(waiting) > 0 || tree.IsHead(item.Attributes.ContentType)):
				if waiting = append(waiting, item); len(waiting) == sizedAtOnce || expected == 0 {
					if !s.yieldSized(ctx, waiting, yield) {
						return
					}
					waiting = waiting[:0]
				}
			case len(waiting) > 0 && !s.yieldSized(ctx, waiting, yield), !yield(item, err), err != nil:
				return
			}
		}
		s.yieldSized(ctx, waiting, yield)
	}
}

// yieldSized reports whether the listing continues.
func (s Store) yieldSized(ctx context.Context, items []client.Item, yield func(client.Item, error) bool) bool {
	var keys [][]byte
	for i := range items {
		if tree.IsHead(items[i].Attributes.ContentType) {
			keys = append(keys, items[i].Key)
		}
	}
	heads := s.heads(ctx, keys)
	for _, item := range items {
		if tree.IsHead(item.Attributes.ContentType) {
			if err := heads[0].err; err != nil {
				yield(client.Item{}, err)
				return false
			}
			item.Size, heads = item.Size+heads[0].pagedBytes, heads[1:]
		}
		if !yield(item, nil) {
			return false
		}
	}
	return true
}

// measuredHead is the size of a collection. If its key holds no tree, all fields are zero.
type measuredHead struct {
	name              tree.Name
	bytes, pagedBytes uint64
	err               error
}

// heads reads the heads of collections.
func (s Store) heads(ctx context.Context, keys [][]byte) []measuredHead {
	heads := make([]measuredHead, len(keys))
	var reading sync.WaitGroup
	for first := range min(headsAtOnce, len(keys)) {
		reading.Go(func() {
			for i := first; i < len(keys); i += headsAtOnce {
				h := &heads[i]
				v, err := s.core.Client.Get(ctx, keys[i])
				h.err = ignoring(kverr.NotFound, err)
				if err == nil && tree.IsHead(v.Attributes.ContentType) {
					h.bytes = uint64(len(v.Value))
					h.pagedBytes, h.name = tree.PagedBytes(string(v.Value))
				}
			}
		})
	}
	reading.Wait()
	return heads
}
