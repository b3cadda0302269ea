package replica

import (
	"cmp"
	"time"

	"github.com/kringdb/kring/ring"
)

// A node measures how long it waits for each peer, and for its own disk. The coordinators compare these delays to find slow
// nodes. Nothing in this file influences the protocol.

const (
	sampleApart  = 10 * time.Millisecond // from the start of one sample to the start of the next, at least
	sampleLimit  = time.Second           // of the duration and the weight of one sample
	sampleWeight = time.Millisecond      // unit of weights
)

// gauge measures a delay, with one sample at a time. Each sample stands for the time since the previous one ended. So a pause
// counts by its length, although it yields only one sample.
type gauge struct {
	running      bool
	began, ended Time // of the newest sample
	sum, weight  int64
}

// start begins a sample if one is due, and reports whether it did.
func (g *gauge) start(now Time) bool {
	if g.running || now-g.began < Time(sampleApart) {
		return false
	}
	g.running, g.began = true, now
	return true
}

// stop ends the running sample.
func (g *gauge) stop(now Time) {
	weight := int64(min(now-g.ended, Time(sampleLimit))/Time(sampleWeight)) + 1
	g.sum += weight * max(int64(min(now-g.began, Time(sampleLimit))), 1)
	g.weight += weight
	g.running, g.ended = false, now
}

// take returns the mean of the samples that have ended since the last call; 0: there were none.
func (g *gauge) take() time.Duration {
	mean := time.Duration(g.sum / max(g.weight, 1))
	g.sum, g.weight = 0, 0
	return mean
}

// peerDelays measures one peer.
type peerDelays struct {
	ack    gauge
	p      *partition // of the entry that ack measures
	seq    uint64
	beacon gauge

	shortest Time // round trip of a beacon since the last TakeDelays; 0: none
}

// shorter returns the shorter of two round trips. known is 0 if there was none.
func shorter(known, took Time) Time { return min(took, cmp.Or(known, took)) }

// logged notes that p's newest entry is due to m. The delay of an ordinary joiner says nothing, because its pace may hold it
// back. A sidelined joiner is measured, so that the coordinators see when it is well again.
func (d *peerDelays) logged(now Time, p *partition, m *member) {
	if (m.inSync || m.peer.sidelined && !m.needsSnapshot) && p.role == rolePrimary && d.ack.start(now) {
		d.p, d.seq = p, p.last
	}
}

// acked notes that the peer has p's log up to match.
func (d *peerDelays) acked(now Time, p *partition, match uint64) {
	if d.p == p && match >= d.seq {
		d.p = nil
		d.ack.stop(now)
	}
}

// dropStale drops the sample of an entry that q will not acknowledge to this node, or only after a snapshot.
func (d *peerDelays) dropStale(q *peer) {
	if d.p == nil {
		return
	}
	if m := d.p.member(q); m == nil || m.needsSnapshot || d.p.role != rolePrimary {
		d.p, d.ack.running = nil, false
	}
}

// ownDelay measures this node's disk.
type ownDelay struct {
	gauge
	position uint64 // of the record that is measured
}

// Delay is how long this node has waited for a peer, as a mean. 0: not measured.
type Delay struct {
	Node   ring.NodeID
	Ack    time.Duration // from logging an entry until the peer has acked it
	Beacon time.Duration // round trip of a beacon
	// Shortest is the shortest round trip of a beacon, and no mean.
	Shortest time.Duration
}

// TakeDelays returns the delays since the last call: those of the peers that have answered, and the time until a record is on
// this node's own disk.
func (c *Core) TakeDelays() (peers []Delay, sync time.Duration) {
	for _, q := range c.order {
		q.delays.dropStale(q)
		d := Delay{q.replica.Node, q.delays.ack.take(), q.delays.beacon.take(), time.Duration(q.delays.shortest)}
		q.delays.shortest = 0
		if d.Ack != 0 || d.Beacon != 0 {
			peers = append(peers, d)
		}
	}
	return peers, c.ownDelay.take()
}
