// Package near chooses the follower in a client's zone that a read asks before the primary. It avoids followers that are slow or
// fail, and counts how the reads end. It only chooses: the follower itself decides whether it may answer.
package near

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/ring"
)

// Outcome says where a read was answered, or why it left the zone.
type Outcome uint8

// The outcomes. client.ZoneReads explains them.
const (
	Follower Outcome = iota
	Primary
	NoCopy
	NoLease
	Written
	Expired
	Failed
	Avoided
	outcomeCount
)

const (
	// StallTimeout is how long a read waits for a follower that makes no progress. Progress is that MinProgressBytes bytes arrive from it.
	StallTimeout     = 100 * time.Millisecond
	MinProgressBytes = 32 << 10
	// transferRate is in bytes a second. The time that an answer takes at this rate says nothing about its node.
	transferRate = 32 << 20
	// A node loads a whole value before it sends a byte. So for largeValueWindow after a value of largeValueBytes or more, reads wait longer.
	largeValueBytes, largeValueWindow = 1 << 20, time.Minute
	// After a failure, a follower gets no reads for minBackoff. Then one read tries it. Each further failure doubles the pause.
	minBackoff = 250 * time.Millisecond
	maxBackoff = 8 * time.Second
	// A follower is too slow if its answers take this much longer than those of primaries in other zones, on average.
	maxExtraLatency = 20 * time.Millisecond
	// averageWindow is about how many reads make up such an average.
	averageWindow = 16
)

// Chooser chooses for one client. It is safe for concurrent use.
type Chooser struct {
	zone               atomic.Pointer[string]
	colocatedNode      ring.NodeID
	healthByNode       sync.Map                   // *NodeHealth by ring.NodeID; it has only nodes of the zone
	remoteLatency      movingAverage              // latency of reads at primaries in other zones
	largestRecentValue atomic.Pointer[largeValue] // nil: none
	counts             [outcomeCount]atomic.Uint64
}

type largeValue struct {
	bytes int
	at    time.Time
}

// NodeHealth is what a Chooser knows about a node in its zone.
type NodeHealth struct {
	latency movingAverage
	failing atomic.Bool // backoff is not 0

	mu           sync.Mutex
	backoff      time.Duration
	retryAt      time.Time // no read tries the node earlier
	backoffStart time.Time
}

// NewChooser returns a Chooser for a zone. If beside is not empty, ApplyMap adopts the zone of that node.
func NewChooser(zone string, beside ring.NodeID) *Chooser {
	c := &Chooser{colocatedNode: beside}
	c.zone.Store(&zone)
	return c
}

// Zone returns the client's zone. While it is empty, the client must not call Choose.
func (c *Chooser) Zone() string { return *c.zone.Load() }

// Choose returns the follower of p that a read should ask. If the read should go to the primary, m is nil, and why is its outcome.
// After the read, the caller must call RecordAnswer or RecordFailure with health, unless it has ended for a reason of
// its own.
//
// Copies in the same zone share the partitions, whichever is the primary. Otherwise a handover would move these reads, and the balance
// could not know where. Only if all copies are in the zone, reads follow the primary.
func (c *Chooser) Choose(t *ring.Table, p *ring.Partition, now time.Time) (m *ring.Member, health *NodeHealth, why Outcome) {
	if c.PrimaryInZone(t, p) && !c.ReadsPinnedToCopy(t, p) {
		return nil, nil, Primary
	}
	copies := make([]*ring.Member, 0, ring.MaxCopies)
	for _, r := range p.InSync {
		if m := t.Member(r.Node); c.inZone(m) && (r == p.Primary || m.Store == r.Store && m.State != ring.MemberDown && !m.Aside()) {
			copies = append(copies, m)
		}
	}
	why = NoCopy
	for i := range copies {
		m := copies[(i+int(p.ID))%len(copies)]
		if m.Node == p.Primary.Node {
			return nil, nil, Primary
		}
		if health := c.healthOf(m.Node); health.mayTry(now) {
			return m, health, Follower
		}
		why = Avoided
	}
	return nil, nil, why
}

// PrimaryInZone reports whether the primary of p is in the zone.
func (c *Chooser) PrimaryInZone(t *ring.Table, p *ring.Partition) bool {
	return c.inZone(t.Member(p.Primary.Node))
}

// ReadsPinnedToCopy reports whether the reads of p stay with their copy in the zone after a handover.
func (c *Chooser) ReadsPinnedToCopy(t *ring.Table, p *ring.Partition) bool {
	return slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return !c.inZone(t.Member(r.Node)) })
}

func (c *Chooser) inZone(m *ring.Member) bool {
	if m == nil {
		return false
	}
	zone, _ := ring.SplitZone(m.Zone)
	return zone == c.Zone()
}

func (c *Chooser) healthOf(node ring.NodeID) *NodeHealth {
	health, ok := c.healthByNode.Load(node)
	if !ok {
		health, _ = c.healthByNode.LoadOrStore(node, new(NodeHealth))
	}
	return health.(*NodeHealth)
}

// ApplyMap follows the zone of colocatedNode, and forgets the nodes that have left the cluster or the zone.
func (c *Chooser) ApplyMap(t *ring.Table) {
	if m := t.Member(c.colocatedNode); m != nil {
		zone, _ := ring.SplitZone(m.Zone)
		c.zone.Store(&zone)
	}
	c.healthByNode.Range(func(node, _ any) bool {
		if !c.inZone(t.Member(node.(ring.NodeID))) {
			c.healthByNode.Delete(node)
		}
		return true
	})
}

// RecordAnswer records that a follower has answered or refused a read that lasted from began to now. bytes have
// arrived from it meanwhile.
func (c *Chooser) RecordAnswer(health *NodeHealth, began, now time.Time, bytes uint64) {
	took := withoutTransfer(now.Sub(began), bytes)
	if !health.failing.Load() {
		took = health.latency.add(took)
	}
	switch far := c.remoteLatency.get(); {
	case far != 0 && took > far+maxExtraLatency:
		health.RecordFailure(began, now)
	case health.failing.Load():
		health.endBackoff(began)
	}
}

// RecordRemoteAnswer records how long a primary in another zone took for a read of so many bytes.
func (c *Chooser) RecordRemoteAnswer(took time.Duration, bytes uint64) {
	c.remoteLatency.add(min(withoutTransfer(took, bytes), StallTimeout))
}

func transferTime(bytes uint64) time.Duration {
	return time.Duration(float64(bytes) / transferRate * float64(time.Second))
}

func withoutTransfer(took time.Duration, bytes uint64) time.Duration {
	return max(took-transferTime(bytes), 1)
}

// RecordValueSize records the size of a value that a read has returned.
func (c *Chooser) RecordValueSize(bytes int) {
	if bytes < largeValueBytes {
		return
	}
	if now, old := time.Now(), c.largestRecentValue.Load(); old == nil || bytes >= old.bytes || now.Sub(old.at) > largeValueWindow {
		c.largestRecentValue.Store(&largeValue{bytes, now})
	}
}

// FirstByteTimeout returns how long a read waits for the first data of a follower.
func (c *Chooser) FirstByteTimeout(now time.Time) time.Duration {
	if large := c.largestRecentValue.Load(); large != nil && now.Sub(large.at) <= largeValueWindow {
		return StallTimeout + transferTime(uint64(large.bytes))
	}
	return StallTimeout
}

func (c *Chooser) RecordOutcome(o Outcome) { c.counts[o].Add(1) }

func (c *Chooser) OutcomeCount(o Outcome) uint64 { return c.counts[o].Load() }

// mayTry reports whether a read may ask the node. After a pause, it allows one read at a time.
func (h *NodeHealth) mayTry(now time.Time) bool {
	if !h.failing.Load() {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Before(h.retryAt) {
		return false
	}
	h.retryAt = now.Add(2 * StallTimeout)
	return true
}

// RecordFailure records that a read from began has failed. Reads that were in progress together count as one failure.
func (h *NodeHealth) RecordFailure(began, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if began.Before(h.backoffStart) {
		return
	}
	h.backoff = min(max(2*h.backoff, minBackoff), maxBackoff)
	h.backoffStart, h.retryAt = now, now.Add(h.backoff)
	h.failing.Store(true)
}

// endBackoff ends the pause, unless the read is from before it.
func (h *NodeHealth) endBackoff(began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if began.After(h.backoffStart) {
		h.backoff, h.retryAt = 0, time.Time{}
		h.latency.nanos.Store(0)
		h.failing.Store(false)
	}
}

// movingAverage takes no lock, so concurrent samples may replace each other.
type movingAverage struct{ nanos atomic.Int64 }

// get returns the average; 0: there was no sample.
func (m *movingAverage) get() time.Duration { return time.Duration(m.nanos.Load()) }

func (m *movingAverage) add(sample time.Duration) time.Duration {
	if old := m.get(); old != 0 {
		sample = old + (sample-old)/averageWindow
	}
	m.nanos.Store(int64(sample))
	return sample
}
