// Package listing decides when a node's listings read the store, so that they leave it time for reads and writes of single keys.
//
// A listing is cheap if the store reads it in one piece of work, and otherwise costly. Each kind has its own places and its own part
// of the time. So a small listing never waits behind an export.
package listing

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	places     = 8   // of each kind; a costly listing holds up to 4 MiB and the store's own buffers
	maxWaiting = 256 // requests of each kind, with those that have a place
	busyAfter  = 50 * time.Millisecond
	// Behind a long queue, answers are short. Otherwise exports would time out while they wait for their next part.
	longQueue, shortKeys, shortBytes = 3 * places, 1024, 512 << 10
	// Beside cheap requests, the nodes of a host together give these parts of its processors to listings. The gateway needs about half
	// as much again for the keys.
	cheapShare, costlyShare = 1. / 4, 1. / 6
)

// Reader is safe for concurrent use.
type Reader struct {
	store         store.Scanner
	node          host.Host
	followed      atomic.Pointer[ring.Table]
	cheap, costly queue
	hurrying      atomic.Bool // a costly listing does not pause
}

// New returns a Reader.
func New(h host.Host, scanner store.Scanner) *Reader {
	return &Reader{node: h, store: scanner, cheap: queue{places: make(chan struct{}, places)}, costly: queue{places: make(chan struct{}, places)}}
}

// follow sets the shares of the listings if the partition map is new. A listing runs on all nodes at once, so the nodes of one host
// divide its processors.
func (r *Reader) follow() {
	t := r.node.Table()
	if t == r.followed.Swap(t) {
		return
	}
	self, nodes := r.node.Self().Node, 1
	if own := t.Member(self); own != nil {
		for i := range t.Members {
			if m := &t.Members[i]; m.Node != self && m.State != ring.MemberDown && traffic.Host(m.Address) == traffic.Host(own.Address) {
				nodes++
			}
		}
	}
	processors := float64(runtime.GOMAXPROCS(0)) / float64(nodes)
	r.node.Pacer.SetShare(pacer.SmallListing, cheapShare*processors)
	r.node.Pacer.SetShare(pacer.Listing, costlyShare*processors)
}

var errCostly = errors.New("the listing is costly")

// Cheap reads the cheap ones among some listings of the same partitions, up to about maxBytes of keys and values. The others are nil in
// the result, and so are those that have failed.
func (r *Reader) Cheap(ctx context.Context, partitions []ring.PartitionID, ranges []store.ScanRange, maxBytes int) ([]*store.Scanned, error) {
	if err := r.cheap.enter(ctx); err != nil {
		return nil, err
	}
	defer r.cheap.leave()
	r.follow()
	results, began := make([]*store.Scanned, len(ranges)), time.Now()
	for i := 0; i < len(ranges) && maxBytes > 0; i++ {
		in := ranges[i]
		in.Pause = func() error { return errCostly }
		found, err := r.store.Scan(partitions, in)
		if err != nil {
			continue // Read reports it
		}
		results[i] = &found
		for k := range found.Keys {
			maxBytes -= len(found.Keys[k].Key) + len(found.Keys[k].Value.Value)
		}
	}
	r.node.Pacer.Rest(ctx, pacer.SmallListing, time.Since(began), r.node.Pacer.UrgentIfIdle())
	return results, nil
}

// Read reads a listing of any cost.
func (r *Reader) Read(ctx context.Context, partitions []ring.PartitionID, in store.ScanRange) (store.Scanned, error) {
	switch found, err := r.Cheap(ctx, partitions, []store.ScanRange{in}, 1); {
	case err != nil:
		return store.Scanned{}, err
	case found[0] != nil:
		return *found[0], nil
	}
	return r.Costly(ctx, func(pause func() error) (store.Scanned, error) {
		in.Pause = pause
		if r.costly.waiting.Load() > longQueue {
			in.Keys, in.Bytes = min(in.Keys, shortKeys), min(in.Bytes, shortBytes)
		}
		return r.store.Scan(partitions, in)
	})
}

// Costly calls read when it has a place. read calls pause between its pieces of work.
func (r *Reader) Costly(ctx context.Context, read func(pause func() error) (store.Scanned, error)) (store.Scanned, error) {
	if err := r.costly.enter(ctx); err != nil {
		return store.Scanned{}, err
	}
	defer r.costly.leave()
	r.follow()
	began, hurries := time.Now(), false
	deadline, limited := ctx.Deadline()
	// The count of a large node would time out because of its pauses. So one listing at a time may stop pausing, unless others queue.
	work := r.node.Pacer.Begin(pacer.Listing, func() pacer.Urgency {
		if !hurries && limited && time.Since(began) > time.Until(deadline) && r.costly.waiting.Load() <= places {
			hurries = r.hurrying.CompareAndSwap(false, true)
		}
		return max(pacer.UrgentIf(hurries), r.node.Pacer.UrgentIfIdle())
	})
	defer func() {
		if hurries {
			r.hurrying.Store(false)
		}
	}()
	defer work.Pause(ctx)
	return read(func() error { work.Pause(ctx); return nil })
}

// queue gives out places in the order of arrival.
type queue struct {
	places  chan struct{}
	waiting atomic.Int64
}

// enter waits for a place. Unless it fails, the caller must leave.
func (q *queue) enter(ctx context.Context) error {
	if q.waiting.Add(1) > maxWaiting {
		q.waiting.Add(-1)
		return kverr.Retry(kverr.Busy, busyAfter, "this node has reached its limit of concurrent listings")
	}
	select {
	case q.places <- struct{}{}:
		return nil
	case <-ctx.Done():
		q.waiting.Add(-1)
		return ctx.Err()
	}
}

func (q *queue) leave() {
	<-q.places
	q.waiting.Add(-1)
}
