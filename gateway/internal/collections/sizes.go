package collections

import (
	"context"
	"iter"
	"sync"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/internal/usage"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	maxConcurrentHeadReads = 32
	// sizeBatchKeys keys of a listing wait at most for the sizes of the collections among them.
	sizeBatchKeys = 256
	// maxUsageHeadReads bounds the heads that one call of Usage reads. They take about a fifth of a second.
	maxUsageHeadReads = 4096
)

// Usage is client.Usage. It adds up the answers, and adds the pages that are in another partition than their collection's key.
func (s Store) Usage(ctx context.Context, prefix []byte, within [][]byte) (*kringv1.GetUsageResponse, []client.UsageGap, error) {
	tally := usage.NewTally(prefix)
	var distant []*kringv1.DistantCollection
	gaps, err := s.core.Client.Usage(ctx, prefix, within, func(r *kringv1.GetUsageResponse) {
		tally.Merge(r)
		if distant = append(distant, r.GetDistant()...); len(distant) > maxUsageHeadReads {
			distant = distant[:maxUsageHeadReads]
			tally.MarkRough()
		}
	})
	if err != nil {
		return nil, nil, err
	}
	keys := make([][]byte, len(distant))
	for i, d := range distant {
		keys[i] = d.GetKey()
	}
	for i, h := range s.readCollectionSizes(ctx, keys) {
		if h.err != nil {
			tally.MarkRough()
		} else if string(h.treeName) == string(distant[i].GetTree()) {
			tally.AddPages(keys[i], h.headBytes, h.pagedBytes)
		}
	}
	return tally.Result(), gaps, nil
}

// withCollectionSizes adds the pages to the size of each collection in a listing without values. It does not read beyond the
// expected number of keys unless the caller continues.
func (s Store) withCollectionSizes(
	ctx context.Context, items iter.Seq2[client.Item, error], expected int,
) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		var waiting []client.Item // begins with a collection
		for item, err := range items {
			expected--
			switch {
			case err == nil && (len(waiting) > 0 || tree.IsHead(item.Attributes.ContentType)):
				if waiting = append(waiting, item); len(waiting) == sizeBatchKeys || expected == 0 {
					if !s.yieldWithSizes(ctx, waiting, yield) {
						return
					}
					waiting = waiting[:0]
				}
			case len(waiting) > 0 && !s.yieldWithSizes(ctx, waiting, yield), !yield(item, err), err != nil:
				return
			}
		}
		s.yieldWithSizes(ctx, waiting, yield)
	}
}

// yieldWithSizes reports whether the listing continues.
func (s Store) yieldWithSizes(ctx context.Context, items []client.Item, yield func(client.Item, error) bool) bool {
	var keys [][]byte
	for i := range items {
		if tree.IsHead(items[i].Attributes.ContentType) {
			keys = append(keys, items[i].Key)
		}
	}
	heads := s.readCollectionSizes(ctx, keys)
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

// collectionSize is the size of a collection. If its key holds no tree, all fields are zero.
type collectionSize struct {
	treeName              tree.Name
	headBytes, pagedBytes uint64
	err                   error
}

// readCollectionSizes reads the heads of collections.
func (s Store) readCollectionSizes(ctx context.Context, keys [][]byte) []collectionSize {
	heads := make([]collectionSize, len(keys))
	var reading sync.WaitGroup
	for first := range min(maxConcurrentHeadReads, len(keys)) {
		reading.Go(func() {
			for i := first; i < len(keys); i += maxConcurrentHeadReads {
				h := &heads[i]
				v, err := s.core.Client.Get(ctx, keys[i])
				h.err = ignoreCode(kverr.NotFound, err)
				if err == nil && tree.IsHead(v.Attributes.ContentType) {
					h.headBytes = uint64(len(v.Value))
					h.pagedBytes, h.treeName = tree.PagedBytes(string(v.Value))
				}
			}
		})
	}
	reading.Wait()
	return heads
}
