// Package near chooses the follower in a client's zone that a read asks before the primary. It avoids followers that are slow or
// fail, and counts how the reads end. It only chooses: the follower itself decides whether it may answer.
package near

import (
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
	// Patience is how long a read waits for a follower.
	Patience = 100 * time.Millisecond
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
	zone   string
	copies sync.Map // *Copy by ring.NodeID; it has only nodes of the zone
	far    mean     // of reads at primaries in other zones
	counts [outcomes]atomic.Uint64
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

// NewChooser returns a Chooser for a zone, which must not be empty.
func NewChooser(zone string) *Chooser { return &Chooser{zone: zone} }

// Choose returns the follower of p that a read should ask. If the read should go to the primary, m is nil, and why is its outcome.
// After the read, the caller must call Answered or Failed with known, unless it has ended for a reason of its own.
func (c *Chooser) Choose(t *ring.Table, p *ring.Partition, now time.Time) (m *ring.Member, known *Copy, why Outcome) {
	switch {
	case c.inZone(t.Member(p.Primary.Node)):
		return nil, nil, Primary
	case t.Settings.Level < ring.NearLevel:
		return nil, nil, Level
	}
	why = NoCopy
	for i := range p.InSync {
		r := p.InSync[(i+int(p.ID))%len(p.InSync)] // two followers in one zone share the partitions
		m := t.Member(r.Node)
		if !c.inZone(m) || m.Store != r.Store || m.State == ring.MemberDown || m.Aside() {
			continue
		}
		if known := c.copyOn(m.Node); known.mayTry(now) {
			return m, known, Follower
		}
		why = Avoided
	}
	return nil, nil, why
}

func (c *Chooser) inZone(m *ring.Member) bool {
	if m == nil {
		return false
	}
	zone, _ := ring.SplitZone(m.Zone)
	return zone == c.zone
}

func (c *Chooser) copyOn(node ring.NodeID) *Copy {
	known, ok := c.copies.Load(node)
	if !ok {
		known, _ = c.copies.LoadOrStore(node, new(Copy))
	}
	return known.(*Copy)
}

// Keep forgets the nodes that have left the cluster or the zone.
func (c *Chooser) Keep(t *ring.Table) {
	c.copies.Range(func(node, _ any) bool {
		if !c.inZone(t.Member(node.(ring.NodeID))) {
			c.copies.Delete(node)
		}
		return true
	})
}

// Answered notes that a follower has answered or refused a read that lasted from began to now.
func (c *Chooser) Answered(known *Copy, began, now time.Time) {
	took := now.Sub(began)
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

// AnsweredFar notes how long a primary in another zone took for a read.
func (c *Chooser) AnsweredFar(took time.Duration) { c.far.add(min(took, Patience)) }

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
