// Package listing decides when a node's listings read the store, so that they leave it time for reads and writes of single keys.
//
// A listing is cheap if the store reads it in one piece of work, and otherwise costly. Each kind has its own slots and
// its own part of the time. So a small listing never waits behind an export.
package listing

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

const (
	// Slots of each kind, for one client; a costly listing holds up to 4 MiB and the store's own buffers.
	slotsPerClient = 8
	totalSlots     = 10  // a Budget of this size gives one client those
	maxWaiting     = 256 // requests of each kind, with those that have a slot; each further client may add one
	busyRetryAfter = 50 * time.Millisecond
	// Behind a long queue, answers are short. Otherwise exports would time out while they wait for their next part.
	longQueueLength, maxKeysUnderLoad, maxBytesUnderLoad = 3 * slotsPerClient, 1024, 512 << 10
	// However many cheap requests they serve, the nodes of a host together give these parts of its processors to
	// listings. The gateway needs about half as much again for the keys.
	minCheapCPUShare, minCostlyCPUShare = 1. / 4, 1. / 6
)

// Reader is safe for concurrent use.
type Reader struct {
	store                   store.Scanner
	node                    host.Host
	lastTable               atomic.Pointer[ring.Table]
	colocatedNodes          atomic.Int64 // other nodes on this host, according to lastTable
	cheapQueue, costlyQueue queue
	hasUrgentListing        atomic.Bool // a costly listing does not pause
	buffers                 buffers
}

func New(h host.Host, scanner store.Scanner) *Reader {
	return &Reader{node: h, store: scanner, cheapQueue: newQueue(), costlyQueue: newQueue()}
}

// nodesOnHost returns how many nodes divide the processors of this host. A listing runs on all of them at once.
func (r *Reader) nodesOnHost() int {
	if t := r.node.Table(); t != r.lastTable.Load() {
		r.colocatedNodes.Store(countColocatedNodes(t, r.node.Self().Node))
		r.lastTable.Store(t)
	}
	return 1 + int(r.colocatedNodes.Load())
}

func countColocatedNodes(t *ring.Table, self ring.NodeID) (nodes int64) {
	own := t.Member(self)
	for i := 0; own != nil && i < len(t.Members); i++ {
		m := &t.Members[i]
		if m.Node != self && m.State != ring.MemberDown && traffic.Host(m.Address) == traffic.Host(own.Address) {
			nodes++
		}
	}
	return nodes
}

var errCostly = errors.New("the listing is costly")

// ReadCheap reads the cheap ones among some listings of the same partitions, up to about maxBytes of keys and values. The others are nil in
// the result, and so are those that have failed.
func (r *Reader) ReadCheap(ctx context.Context, partitions []ring.PartitionID, ranges []store.ScanRange, maxBytes int) ([]*store.Scanned, error) {
	place, err := r.cheapQueue.acquireSlot(ctx)
	if err != nil {
		return nil, err
	}
	defer place.Release()
	results, began := make([]*store.Scanned, len(ranges)), time.Now()
	var size atomic.Int64
	err = r.node.Disk.Each(len(ranges), func(i int) error {
		if size.Load() >= int64(maxBytes) {
			return nil
		}
		in := ranges[i]
		in.Pause = func() error { return errCostly }
		if found, err := r.store.Scan(partitions, in); err == nil { // Read reports an error
			results[i] = &found
			size.Add(int64(bytesOf(&found)))
		}
		return nil
	})
	for i, found := range results { // concurrent listings may have exceeded maxBytes
		if maxBytes <= 0 {
			results[i] = nil
		}
		maxBytes -= bytesOf(found)
	}
	r.node.Pacer.GrantSpareCPU(pacer.SmallListing, minCheapCPUShare, r.nodesOnHost())
	r.node.Pacer.PauseAfter(ctx, pacer.SmallListing, time.Since(began), r.node.Pacer.UrgentIfIdle())
	return results, err
}

func bytesOf(found *store.Scanned) (bytes int) {
	for k := 0; found != nil && k < len(found.Keys); k++ {
		bytes += found.Keys[k].Bytes()
	}
	return bytes
}

// Read reads a listing of any cost.
func (r *Reader) Read(ctx context.Context, partitions []ring.PartitionID, in store.ScanRange) (store.Scanned, error) {
	switch found, err := r.ReadCheap(ctx, partitions, []store.ScanRange{in}, 1); {
	case err != nil:
		return store.Scanned{}, err
	case found[0] != nil:
		return *found[0], nil
	}
	return r.ReadCostly(ctx, func(pause func() error) (store.Scanned, error) {
		in.Pause = pause
		if r.costlyQueue.length() > longQueueLength {
			in.ReadAheadBytes = max(in.ReadAheadBytes-max(in.Bytes-maxBytesUnderLoad, 0), 0)
			in.Keys, in.Bytes = min(in.Keys, maxKeysUnderLoad), min(in.Bytes, maxBytesUnderLoad)
		}
		return r.store.Scan(partitions, in)
	})
}

// ReadCostly calls read when it has a slot. read calls pause between its pieces of work.
func (r *Reader) ReadCostly(ctx context.Context, read func(pause func() error) (store.Scanned, error)) (store.Scanned, error) {
	place, err := r.costlyQueue.acquireSlot(ctx)
	if err != nil {
		return store.Scanned{}, err
	}
	defer place.Release()
	began, hurries := time.Now(), false
	deadline, limited := ctx.Deadline()
	// The count of a large node would time out because of its pauses. So one listing at a time may stop pausing, unless others queue.
	work := r.node.Pacer.NewWorker(pacer.Listing, func() pacer.Urgency {
		if !hurries && limited && time.Since(began) > time.Until(deadline) && r.costlyQueue.length() <= slotsPerClient {
			hurries = r.hasUrgentListing.CompareAndSwap(false, true)
		}
		r.node.Pacer.GrantSpareCPU(pacer.Listing, minCostlyCPUShare, r.nodesOnHost())
		return max(pacer.UrgentIf(hurries), r.node.Pacer.UrgentIfIdle())
	})
	defer func() {
		if hurries {
			r.hasUrgentListing.Store(false)
		}
	}()
	defer work.Pause(ctx)
	return read(func() error { work.Pause(ctx); return nil })
}
