package replica

import (
	"cmp"
	"time"

	"github.com/kringdb/kring/ring"
)

// A node measures how long it waits for each peer, and for its own disk. The coordinators compare these delays to find slow
// nodes. Nothing in this file influences the protocol.

const (
	minSampleInterval = 10 * time.Millisecond // measured between the starts of two samples
	maxSampleDuration = time.Second           // limits the duration and the weight of one sample
	sampleWeightUnit  = time.Millisecond
)

// gauge measures a delay, with one sample at a time. Each sample stands for the time since the previous one ended. So a pause
// counts by its length, although it yields only one sample.
type gauge struct {
	running            bool
	startedAt, endedAt Time // times of the newest sample
	sum, weight        int64
}

// startSample begins a sample if one is due, and reports whether it did.
func (g *gauge) startSample(now Time) bool {
	if g.running || now-g.startedAt < Time(minSampleInterval) {
		return false
	}
	g.running, g.startedAt = true, now
	return true
}

func (g *gauge) stopSample(now Time) {
	weight := int64(min(now-g.endedAt, Time(maxSampleDuration))/Time(sampleWeightUnit)) + 1
	g.sum += weight * max(int64(min(now-g.startedAt, Time(maxSampleDuration))), 1)
	g.weight += weight
	g.running, g.endedAt = false, now
}

// takeMean returns the mean of the samples that have ended since the last call; 0: there were none.
func (g *gauge) takeMean() time.Duration {
	mean := time.Duration(g.sum / max(g.weight, 1))
	g.sum, g.weight = 0, 0
	return mean
}

// peerDelays measures one peer.
type peerDelays struct {
	ack              gauge
	sampledPartition *partition // has the entry that ack measures
	sampledSeq       uint64
	beacon           gauge

	minRTT Time // round trip of a beacon since the last TakeDelays; 0: none
}

// shorterRTT returns the shorter of two round trips. known is 0 if there was none.
func shorterRTT(known, took Time) Time { return min(took, cmp.Or(known, took)) }

// recordLogged records that p's newest entry is due to m. The delay of an ordinary joiner says nothing, because its
// pace may hold it back. A sidelined joiner is measured, so that the coordinators see when it is well again.
func (d *peerDelays) recordLogged(now Time, p *partition, m *member) {
	if (m.inSync || m.peer.sidelined && !m.needsSnapshot) && p.role == rolePrimary && d.ack.startSample(now) {
		d.sampledPartition, d.sampledSeq = p, p.lastSeq
	}
}

// recordAcked records that the peer has p's log up to match.
func (d *peerDelays) recordAcked(now Time, p *partition, match uint64) {
	if d.sampledPartition == p && match >= d.sampledSeq {
		d.sampledPartition = nil
		d.ack.stopSample(now)
	}
}

// dropStale drops the sample of an entry that q will not acknowledge to this node, or only after a snapshot.
func (d *peerDelays) dropStale(q *peer) {
	if d.sampledPartition == nil {
		return
	}
	if m := d.sampledPartition.member(q); m == nil || m.needsSnapshot || d.sampledPartition.role != rolePrimary {
		d.sampledPartition, d.ack.running = nil, false
	}
}

// syncDelay measures this node's disk.
type syncDelay struct {
	gauge
	position uint64 // the record that is measured
}

// Delay is how long this node has waited for a peer, as a mean. 0: not measured.
type Delay struct {
	Node   ring.NodeID
	Ack    time.Duration // time from logging an entry until the peer has acked it
	Beacon time.Duration // round trip of a beacon
	// Shortest is the shortest round trip of a beacon, and no mean.
	Shortest time.Duration
}

// TakeDelays returns the delays since the last call: those of the peers that have answered, and the time until a record is on
// this node's own disk.
func (c *Core) TakeDelays() (peers []Delay, sync time.Duration) {
	for _, q := range c.peerList {
		q.delays.dropStale(q)
		d := Delay{q.replica.Node, q.delays.ack.takeMean(), q.delays.beacon.takeMean(), time.Duration(q.delays.minRTT)}
		q.delays.minRTT = 0
		if d.Ack != 0 || d.Beacon != 0 {
			peers = append(peers, d)
		}
	}
	return peers, c.syncDelay.takeMean()
}
