package collections

import (
	"context"
	"sync"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/internal/usage"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	headsAtOnce = 32 // are read at a time
	// maxDistant bounds the heads that one call of Usage reads. They take about a fifth of a second.
	maxDistant = 4096
)

// Usage is client.Usage. It adds up the answers, and adds the pages that are in another partition than their collection's key.
func (s Store) Usage(ctx context.Context, prefix []byte, within [][]byte) (*kringv1.GetUsageResponse, []client.UsageGap, error) {
	tally := usage.NewTally(prefix)
	var distant []*kringv1.DistantCollection
	gaps, err := s.core.Client.Usage(ctx, prefix, within, func(r *kringv1.GetUsageResponse) {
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
				if h.err = ignoring(kverr.NotFound, err); err == nil && tree.IsHead(v.Attributes.ContentType) {
					h.bytes = uint64(len(v.Value))
					h.pagedBytes, h.name = tree.PagedBytes(string(v.Value))
				}
			}
		})
	}
	reading.Wait()
	return heads
}
