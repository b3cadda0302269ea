package node

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/replica"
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
	protocolReaders = 32 // of the log and of locks
	// A node is disk-bound while so many reads of requests wait on average, over about boundSamples heartbeats.
	boundReads, boundSamples = 4, 16
	// Reads and background work explain slower syncs if they wait for the device for so much of the time.
	choresPercent = 10
)

// errNotInMemory means that a read would have to wait for the disk.
var errNotInMemory = errors.New("node: the key is not in memory")

// coldStore is a store that knows which reads may wait for its disk.
type coldStore interface {
	Disk() *cold.Disk
	// InMemory is Get or Head without a read of a file. If known is false, the other results mean nothing.
	InMemory(p ring.PartitionID, key []byte, withValue bool) (v store.Value, size int, found, known bool)
	// GetUpTo is Get for a value of up to most bytes, and Head for a longer one.
	GetUpTo(p ring.PartitionID, key []byte, most int) (v store.Value, size int, found bool, err error)
}

// diskReads runs the reads that may wait for the disk.
type diskReads struct {
	store    coldStore // nil: the disk is never cold
	disk     *cold.Disk
	requests *cold.Pool // admit and the protocol bound its queue
	protocol *cold.Pool // so that applies and replication never queue behind clients
	refused  atomic.Uint64

	// Only heartbeats use these.
	meanWaiting float64
	use         cold.Use // at the last report of delays
	usedAt      time.Time
}

func newDiskReads(s coldStore, p *pacer.Pacer) *diskReads {
	d := &diskReads{disk: cold.New(p), protocol: cold.NewPool(func() int { return protocolReaders })}
	if s != nil {
		d.store, d.disk = s, s.Disk()
	}
	d.requests = cold.NewPool(d.disk.Readers)
	d.use, d.usedAt = d.disk.Use(), time.Now()
	return d
}

func (d *diskReads) close() {
	d.requests.Close()
	d.protocol.Close()
}

// waiting returns the number of reads of requests that wait for the disk.
func (d *diskReads) waiting() int {
	if !d.disk.Cold() {
		return 0
	}
	reads, _ := d.requests.Load()
	return reads
}

// inUse reports whether the next requests are likely to wait for the disk.
func (d *diskReads) inUse() bool { return d.disk.Cold() && d.requests.UsedWithin(100*time.Millisecond) }

// refusal returns Busy for a request that would spend more than half its time in the queue.
func (d *diskReads) refusal(req *kringv1.Request) *kverr.Error {
	_, waited := d.requests.Load()
	if waited <= min(time.Duration(deadline(req, 0))/2, longestBacklog) || req.Reservation != 0 {
		return nil
	}
	return d.refuse()
}

func (d *diskReads) refuse() *kverr.Error {
	d.refused.Add(1)
	return kverr.Retry(kverr.Busy, longestBacklog/2,
		"this node's disk cannot keep up with the reads: send fewer requests, or give the node more memory")
}

// readLater answers a read whose key is not in memory. It has arrived at the given time.
func (d *diskReads) readLater(n *Node, r *request, arrived replica.Time) {
	req, to := r.asked, r.sink
	if refusal := d.refusal(req); refusal != nil {
		r.refuse(refusal)
		return
	}
	r.late = true
	d.requests.Go(func() {
		defer to.wakeWriter()
		at, until := n.cfg.Clock(), deadline(req, arrived)
		if at >= until {
			r.refuse(d.refuse())
			return
		}
		claim := d.disk.Claim(replica.MaxReadBytes)
		n.read(n.disk().within(claim), r, req)
		claim.Release() // the value now counts as in flight
		n.ask(&frameWork{reads: []replica.Read{r.readEvent(req, at, until)}})
	})
}

// startLoads passes the protocol's new loads to the pools. mu must be held.
func (e *engine) startLoads() {
	out := &e.core.Out
	for _, l := range out.Loads {
		pool := e.reader.reads.protocol
		if l.OfKeys {
			pool = e.reader.reads.requests
		}
		pool.Go(func() {
			claim := e.reader.reads.disk.Claim(replica.MaxReadBytes)
			defer claim.Release() // the protocol then counts the values
			l.Run(new(e.reader.within(claim)))
			e.step(l)
		})
	}
	clear(out.Loads)
	out.Loads = out.Loads[:0]
}

// within returns a reader that adds all its values to a claim.
func (d diskReader) within(claim *cold.Claim) diskReader {
	if d.reads.store != nil {
		d.store = claimingStore{d.store, d.reads.store, claim}
	}
	return d
}

// claimingStore claims the memory of a large value before it reads that value.
type claimingStore struct {
	store.Store
	sized coldStore
	claim *cold.Claim
}

func (s claimingStore) Get(p ring.PartitionID, key []byte) (store.Value, bool, error) {
	if !s.sized.Disk().Cold() { // the request reads one value after the other
		return s.Store.Get(p, key)
	}
	for claimed := 0; ; { // a third attempt needs a write that has made the value longer
		most := max(claimed, cold.FreeBytes)
		v, size, found, err := s.sized.GetUpTo(p, key, most)
		if size > claimed && !s.claim.Add(size-claimed) {
			return store.Value{}, false, replica.ErrReadTooLarge
		}
		if size <= most {
			return v, found, err
		}
		claimed = size
	}
}

// withoutWaits returns a reader that fails with errNotInMemory where it would probably wait for the disk.
func (d diskReader) withoutWaits() diskReader {
	d.onlyMemory = d.reads.disk.Cold()
	return d
}

// get is Store.Get or Store.Head.
func (d diskReader) get(p ring.PartitionID, key []byte, withValue bool) (store.Value, int, bool, error) {
	switch {
	case d.onlyMemory:
		if v, size, found, known := d.reads.store.InMemory(p, key, withValue); known {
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
	if !d.reads.disk.Cold() {
		return d.reads.disk.Each(count, read)
	}
	return d.reads.requests.Each(count, read)
}

// report tells the coordinators if the node is disk-bound. It adds the device's work to a report of delays.
func (d *diskReads) report(req *kringv1.HeartbeatRequest) {
	waiting := d.waiting()
	d.meanWaiting += (float64(min(waiting, 4*boundReads)) - d.meanWaiting) / boundSamples // one burst is not enough
	if d.meanWaiting >= boundReads {
		req.Concerns = append(req.Concerns, concern.New(concern.DiskBound,
			"if the latency is too high, give the node more memory or a faster disk, or add nodes",
			"waits for its disk: many requests need keys that are not in memory"))
	}
	passed := time.Since(d.usedAt)
	if req.Delays == nil || passed <= 0 {
		return
	}
	use := d.disk.Use()
	req.Delays.Disk = &kringv1.Delays_Disk{
		Operations:    uint32(float64(use.Operations-d.use.Operations) / passed.Seconds()),
		Kibibytes:     uint32(float64((use.Bytes-d.use.Bytes)>>10) / passed.Seconds()),
		BusyPercent:   uint32(100 * (use.Busy - d.use.Busy) / passed),
		QueuedPercent: uint32(100 * (use.Queued - d.use.Queued) / passed),
	}
	req.Delays.Chores = req.Delays.Chores || req.Delays.Disk.QueuedPercent >= choresPercent
	d.use, d.usedAt = use, d.usedAt.Add(passed)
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
			return float64(d.refused.Load())
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "kring_node_disk_waiting_reads", Help: "Reads of requests that wait for the disk.",
		}, func() float64 { return float64(d.waiting()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "kring_node_disk_queue_depth", Help: "Limit on the small operations that the disk gets at a time, 1 to 128.",
		}, func() float64 { return float64(d.disk.Depth()) }),
	}
}
