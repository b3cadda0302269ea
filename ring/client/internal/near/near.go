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
	Level
	outcomes
)

const (
	// Patience is how long a read waits for a follower that makes no progress. Progress is that LeastProgress bytes arrive from it.
	Patience      = 100 * time.Millisecond
	LeastProgress = 32 << 10
	// transferRate is in bytes a second. The time that an answer takes at this rate says nothing about its node.
	transferRate = 32 << 20
	// A node loads a whole value before it sends a byte. So for largeFor after a value of largeBytes or more, reads wait longer.
	largeBytes, largeFor = 1 << 20, time.Minute
	// After a failure, a follower gets no reads for leastPause. Then one read tries it. Each further failure doubles the pause.
	leastPause = 250 * time.Millisecond
	mostPause  = 8 * time.Second
	// A follower is too slow if its answers take this much longer than those of primaries in other zones, on average.
	slowerBy = 20 * time.Millisecond
	// meanOver is about how many reads make up such an average.
	meanOver = 16
)

// Chooser chooses for one client. It is safe for concurrent use.
type Chooser struct {
	zone   atomic.Pointer[string]
	beside ring.NodeID
	copies sync.Map                   // *Copy by ring.NodeID; it has only nodes of the zone
	far    mean                       // of reads at primaries in other zones
	large  atomic.Pointer[largeValue] // the largest recent one; nil: none
	counts [outcomes]atomic.Uint64
}

type largeValue struct {
	bytes int
	at    time.Time
}

// Copy is what a Chooser knows about a node in its zone.
type Copy struct {
	took    mean
	failing atomic.Bool // pause is not 0

	mu    sync.Mutex
	pause time.Duration
	until time.Time // no read tries the node before
	began time.Time // of the pause
}

// NewChooser returns a Chooser for a zone. If beside is not empty, Keep adopts the zone of that node.
func NewChooser(zone string, beside ring.NodeID) *Chooser {
	c := &Chooser{beside: beside}
	c.zone.Store(&zone)
	return c
}

// Zone returns the client's zone. While it is empty, the client must not call Choose.
func (c *Chooser) Zone() string { return *c.zone.Load() }

// Choose returns the follower of p that a read should ask. If the read should go to the primary, m is nil, and why is its outcome.
// After the read, the caller must call Answered or Failed with known, unless it has ended for a reason of its own.
//
// Copies in the same zone share the partitions, whichever is the primary. Otherwise a handover would move these reads, and the balance
// could not know where. Only if all copies are in the zone, reads follow the primary.
func (c *Chooser) Choose(t *ring.Table, p *ring.Partition, now time.Time) (m *ring.Member, known *Copy, why Outcome) {
	if c.HasPrimary(t, p) && !c.ReadsStay(t, p) {
		return nil, nil, Primary
	}
	if t.Settings.Level < ring.NearLevel {
		return nil, nil, Level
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
		if known := c.copyOn(m.Node); known.mayTry(now) {
			return m, known, Follower
		}
		why = Avoided
	}
	return nil, nil, why
}

// HasPrimary reports whether the primary of p is in the zone.
func (c *Chooser) HasPrimary(t *ring.Table, p *ring.Partition) bool {
	return c.inZone(t.Member(p.Primary.Node))
}

// ReadsStay reports whether the reads of p stay with their copy in the zone after a handover.
func (c *Chooser) ReadsStay(t *ring.Table, p *ring.Partition) bool {
	return t.Settings.Level >= ring.NearLevel && slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return !c.inZone(t.Member(r.Node)) })
}

func (c *Chooser) inZone(m *ring.Member) bool {
	if m == nil {
		return false
	}
	zone, _ := ring.SplitZone(m.Zone)
	return zone == c.Zone()
}

func (c *Chooser) copyOn(node ring.NodeID) *Copy {
	known, ok := c.copies.Load(node)
	if !ok {
		known, _ = c.copies.LoadOrStore(node, new(Copy))
	}
	return known.(*Copy)
}

// Keep follows the zone of the node beside the client, and forgets the nodes that have left the cluster or the zone.
func (c *Chooser) Keep(t *ring.Table) {
	if m := t.Member(c.beside); m != nil {
		zone, _ := ring.SplitZone(m.Zone)
		c.zone.Store(&zone)
	}
	c.copies.Range(func(node, _ any) bool {
		if !c.inZone(t.Member(node.(ring.NodeID))) {
			c.copies.Delete(node)
		}
		return true
	})
}

// Answered notes that a follower has answered or refused a read that lasted from began to now. bytes have arrived from it meanwhile.
func (c *Chooser) Answered(known *Copy, began, now time.Time, bytes uint64) {
	took := withoutTransfer(now.Sub(began), bytes)
	if !known.failing.Load() {
		took = known.took.add(took)
	}
	switch far := c.far.get(); {
	case far != 0 && took > far+slowerBy:
		known.Failed(began, now)
	case known.failing.Load():
		known.recover(began)
	}
}

// AnsweredFar notes how long a primary in another zone took for a read of so many bytes.
func (c *Chooser) AnsweredFar(took time.Duration, bytes uint64) {
	c.far.add(min(withoutTransfer(took, bytes), Patience))
}

func transferTime(bytes uint64) time.Duration {
	return time.Duration(float64(bytes) / transferRate * float64(time.Second))
}

func withoutTransfer(took time.Duration, bytes uint64) time.Duration {
	return max(took-transferTime(bytes), 1)
}

// NoteValue notes the size of a value that a read has returned.
func (c *Chooser) NoteValue(bytes int) {
	if bytes < largeBytes {
		return
	}
	if now, old := time.Now(), c.large.Load(); old == nil || bytes >= old.bytes || now.Sub(old.at) > largeFor {
		c.large.Store(&largeValue{bytes, now})
	}
}

// FirstWait returns how long a read waits for the first data of a follower.
func (c *Chooser) FirstWait(now time.Time) time.Duration {
	if large := c.large.Load(); large != nil && now.Sub(large.at) <= largeFor {
		return Patience + transferTime(uint64(large.bytes))
	}
	return Patience
}

// Count counts a read.
func (c *Chooser) Count(o Outcome) { c.counts[o].Add(1) }

// Counted returns the number of reads with an outcome.
func (c *Chooser) Counted(o Outcome) uint64 { return c.counts[o].Load() }

// mayTry reports whether a read may ask the node. After a pause, it allows one read at a time.
func (k *Copy) mayTry(now time.Time) bool {
	if !k.failing.Load() {
		return true
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if now.Before(k.until) {
		return false
	}
	k.until = now.Add(2 * Patience)
	return true
}

// Failed notes that a read from began has failed. Reads that were in progress together count as one failure.
func (k *Copy) Failed(began, now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if began.Before(k.began) {
		return
	}
	k.pause = min(max(2*k.pause, leastPause), mostPause)
	k.began, k.until = now, now.Add(k.pause)
	k.failing.Store(true)
}

// recover ends the pause, unless the read is from before it.
func (k *Copy) recover(began time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if began.After(k.began) {
		k.pause, k.until = 0, time.Time{}
		k.took.nanos.Store(0)
		k.failing.Store(false)
	}
}

// mean is a moving average. Concurrent samples may replace each other.
type mean struct{ nanos atomic.Int64 }

// get returns the average; 0: there was no sample.
func (m *mean) get() time.Duration { return time.Duration(m.nanos.Load()) }

func (m *mean) add(sample time.Duration) time.Duration {
	if old := m.get(); old != 0 {
		sample = old + (sample-old)/meanOver
	}
	m.nanos.Store(int64(sample))
	return sample
}
