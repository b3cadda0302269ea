package node

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// The goroutine that receives a stream serves all callers of one client, so it must not wait for the disk. While the
// disk is cold, it looks only in memory. A read whose key is not there continues in a pool. A write goes to the
// protocol without its stored state, and the protocol loads that in the same pool.

const (
	maxConcurrentProtocolReads = 32 // reads of the log and of locks
	// A node is disk-bound while so many reads of requests wait on average, over about diskBoundSamples heartbeats.
	diskBoundReads, diskBoundSamples = 4, 16
	// Reads and background work explain slower syncs if they wait for the device for so much of the time.
	busyDiskQueuedPercent = 10
	// maxDiskQueueDelay also applies to callers with a long timeout, so that it leaves time for those with a short one.
	maxDiskQueueDelay = 500 * time.Millisecond
)

// errNotInMemory means that a read would have to wait for the disk.
var errNotInMemory = errors.New("node: the key is not in memory")

// diskReads runs the reads that may wait for the disk.
type diskReads struct {
	disk         *cold.Disk
	requestPool  *cold.Pool // admit and the protocol bound its queue
	protocolPool *cold.Pool // so that applies and replication never queue behind clients
	refusedCount atomic.Uint64

	// Only heartbeats use these.
	meanWaiting float64
	lastUsage   cold.Usage // the usage at the last report of delays
	lastUsageAt time.Time
}

func newDiskReads(disk *cold.Disk) *diskReads {
	d := &diskReads{disk: disk, protocolPool: cold.NewPool(func() int { return maxConcurrentProtocolReads })}
	d.requestPool = cold.NewPool(d.disk.MaxConcurrentReaders)
	d.lastUsage, d.lastUsageAt = d.disk.Usage(), time.Now()
	return d
}

func (d *diskReads) close() {
	d.requestPool.Close()
	d.protocolPool.Close()
}

// waitingReads returns the number of reads of requests that wait for the disk.
func (d *diskReads) waitingReads() int {
	if !d.disk.Cold() {
		return 0
	}
	reads, _ := d.requestPool.Load()
	return reads
}

// likelyToWait reports whether the next requests are likely to wait for the disk.
func (d *diskReads) likelyToWait() bool {
	return d.disk.Cold() && d.requestPool.UsedWithin(100*time.Millisecond)
}

// checkQueueDelay returns Busy for a request that would spend more than half its time in the queue.
func (d *diskReads) checkQueueDelay(req *kringv1.Request) *kverr.Error {
	_, waited := d.requestPool.Load()
	if waited <= min(time.Duration(deadline(req, 0))/2, maxDiskQueueDelay) || req.Reservation != 0 {
		return nil
	}
	return d.refuseAsBusy()
}

func (d *diskReads) refuseAsBusy() *kverr.Error {
	d.refusedCount.Add(1)
	return kverr.Retry(kverr.Busy, maxDiskQueueDelay/2,
		"this node's disk cannot keep up with the reads: send fewer requests, or give the node more memory")
}

// readAsync answers a read whose key is not in memory. It has arrived at the given time.
func (d *diskReads) readAsync(n *Node, r *request, arrived replica.Time) {
	req, to := r.req, r.sink
	if refusal := d.checkQueueDelay(req); refusal != nil {
		r.refuse(refusal)
		return
	}
	r.waitedForDisk = true
	d.requestPool.Go(func() {
		defer to.wakeWriter()
		at, until := n.cfg.Clock(), deadline(req, arrived)
		if at >= until {
			r.refuse(d.refuseAsBusy())
			return
		}
		claim := d.disk.NewMemoryClaim(replica.MaxReadBytes)
		n.readIntoResponse(n.diskReader().withMemoryClaim(claim), r, req)
		claim.Release() // the value now counts as in flight
		n.submitBatch(&eventBatch{reads: []replica.Read{r.readEvent(req, at, until)}})
	})
}

// startLoads passes the protocol's new loads to the pools. mu must be held.
func (e *engine) startLoads() {
	out := &e.core.Out
	for _, l := range out.Loads {
		pool := e.reader.diskReads.protocolPool
		if l.OfKeys {
			pool = e.reader.diskReads.requestPool
		}
		pool.Go(func() {
			claim := e.reader.diskReads.disk.NewMemoryClaim(replica.MaxReadBytes)
			defer claim.Release() // the protocol then counts the values
			l.Run(new(e.reader.withMemoryClaim(claim)))
			e.step(l)
		})
	}
	clear(out.Loads)
	out.Loads = out.Loads[:0]
}

// withMemoryClaim returns a reader that adds all its values to a claim.
func (d diskReader) withMemoryClaim(claim *cold.MemoryClaim) diskReader {
	d.store = memoryClaimingStore{d.store, claim}
	return d
}

// memoryClaimingStore claims the memory of a large value before it reads that value.
type memoryClaimingStore struct {
	store.Store
	memoryClaim *cold.MemoryClaim
}

func (s memoryClaimingStore) Get(p ring.PartitionID, key []byte) (store.Value, bool, error) {
	if !s.Disk().Cold() { // the request reads one value after the other
		return s.Store.Get(p, key)
	}
	for claimed := 0; ; { // a third attempt needs a write that has made the value longer
		maxBytes := max(claimed, cold.UnmeteredBytes)
		v, size, found, err := s.GetUpTo(p, key, maxBytes)
		if size > claimed && !s.memoryClaim.Add(size-claimed) {
			return store.Value{}, false, replica.ErrReadTooLarge
		}
		if size <= maxBytes {
			return v, found, err
		}
		claimed = size
	}
}

// nonBlocking returns a reader that fails with errNotInMemory where it would probably wait for the disk.
func (d diskReader) nonBlocking() diskReader {
	d.onlyMemory = d.diskReads.disk.Cold()
	return d
}

// get is Store.Get or Store.Head.
func (d diskReader) get(p ring.PartitionID, key []byte, withValue bool) (store.Value, int, bool, error) {
	switch {
	case d.onlyMemory:
		if v, size, found, known := d.store.InMemory(p, key, withValue); known {
			return v, size, found, nil
		}
		return store.Value{}, 0, false, errNotInMemory
	case withValue:
		v, found, err := d.store.Get(p, key)
		return v, len(v.Value), found, err
	}
	return d.store.Head(p, key)
}

// Each lets the protocol read the keys of one request concurrently.
func (d diskReader) Each(count int, read func(i int) error) error {
	if !d.diskReads.disk.Cold() {
		return d.diskReads.disk.Each(count, read)
	}
	return d.diskReads.requestPool.Each(count, read)
}

// addToHeartbeat tells the coordinators if the node is disk-bound. It adds the device's work to a report of delays.
func (d *diskReads) addToHeartbeat(req *kringv1.HeartbeatRequest) {
	waiting := d.waitingReads()
	d.meanWaiting += (float64(min(waiting, 4*diskBoundReads)) - d.meanWaiting) / diskBoundSamples // one burst is not enough
	if d.meanWaiting >= diskBoundReads {
		req.Concerns = append(req.Concerns, concern.New(concern.DiskBound,
			"if the latency is too high, give the node more memory or a faster disk, or add nodes",
			"waits for its disk: many requests need keys that are not in memory"))
	}
	passed := time.Since(d.lastUsageAt)
	if req.Delays == nil || passed <= 0 {
		return
	}
	use := d.disk.Usage()
	req.Delays.Disk = &kringv1.Delays_Disk{
		Operations:    uint32(float64(use.Operations-d.lastUsage.Operations) / passed.Seconds()),
		Kibibytes:     uint32(float64((use.Bytes-d.lastUsage.Bytes)>>10) / passed.Seconds()),
		BusyPercent:   uint32(100 * (use.BusyTime - d.lastUsage.BusyTime) / passed),
		QueuedPercent: uint32(100 * (use.QueuedTime - d.lastUsage.QueuedTime) / passed),
	}
	req.Delays.Chores = req.Delays.Chores || req.Delays.Disk.QueuedPercent >= busyDiskQueuedPercent
	d.lastUsage, d.lastUsageAt = use, d.lastUsageAt.Add(passed)
}

func (d *diskReads) collectors() []prometheus.Collector {
	counter := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, value)
	}
	return []prometheus.Collector{
		counter("kring_node_disk_reads_total", "Reads that missed the page cache.", func() float64 {
			count, _ := d.disk.Misses()
			return float64(count)
		}),
		counter("kring_node_disk_read_seconds_total", "Time of the reads that missed the page cache.", func() float64 {
			_, waited := d.disk.Misses()
			return waited.Seconds()
		}),
		counter("kring_node_disk_refused_total", "Requests refused because the disk could not keep up.", func() float64 {
			return float64(d.refusedCount.Load())
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "kring_node_disk_waiting_reads", Help: "Reads of requests that wait for the disk.",
		}, func() float64 { return float64(d.waitingReads()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "kring_node_disk_queue_depth", Help: "Limit on the small operations that the disk gets at a time, 1 to 128.",
		}, func() float64 { return float64(d.disk.QueueDepth()) }),
	}
}
