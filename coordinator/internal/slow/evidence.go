package slow

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// kept is how many reports of a node are remembered. A node sends one each second.
	kept = 60
	// fresh is how long a report describes the present.
	fresh = 2500 * time.Millisecond
	// maxPeers bounds the peers that are remembered for one node.
	maxPeers = 128
)

// signal is a kind of delay.
type signal int

const (
	acks    signal = iota // covers disk, CPU and network, but only while there are writes
	beacons               // covers CPU and network
	signals
)

// series holds one figure of the last reports, the newest first. The unit is microseconds, except for CPU use and work. 0: not
// measured.
type series [kept]uint32

func (s *series) push(value uint32) {
	copy(s[1:], s[:kept-1])
	s[0] = value
}

// mean returns the mean of the values that were measured in the last n reports; 0: there are none. With trim, it omits the
// highest one, so that a single pause proves nothing.
func (s *series) mean(n int, trim bool) float64 {
	var sum, count, highest float64
	for _, v := range s[:n] {
		if v != 0 {
			sum, count, highest = sum+float64(v), count+1, max(highest, float64(v))
		}
	}
	if trim {
		sum, count = sum-highest, count-1
	}
	if count <= 0 {
		return 0
	}
	return sum / count
}

// above counts the values in the last n reports that reach limit.
func (s *series) above(n int, limit float64) (count int) {
	for _, v := range s[:n] {
		if float64(v) >= limit {
			count++
		}
	}
	return count
}

// witness is what one start of a node has reported.
type witness struct {
	boot     uint64
	at       time.Time // of the newest report
	choresAt time.Time // of the newest report with chores
	peers    map[ring.NodeID]*[signals]series

	sync, stall, cpu series
	work             series // requests a second as a primary
}

func (w *witness) add(d *kringv1.Delays, load *kringv1.Load, now time.Time) {
	w.at = now
	if d.GetChores() {
		w.choresAt = now
	}
	w.sync.push(d.GetSyncMicros())
	w.stall.push(max(d.GetStallMicros(), 1))
	w.cpu.push(max(d.GetCpuPercent(), 1))
	w.work.push(uint32(min(max(load.GetReadsPerSecond()+load.GetWritesPerSecond(), 1), 1e9)))
	for id, p := range w.peers {
		p[acks].push(0)
		p[beacons].push(0)
		if *p == ([signals]series{}) {
			delete(w.peers, id)
		}
	}
	for _, told := range d.GetPeers() {
		id := ring.NodeID(told.GetNodeId())
		if w.peers[id] == nil && len(w.peers) < maxPeers {
			w.peers[id] = &[signals]series{}
		}
		if p := w.peers[id]; p != nil {
			p[acks][0], p[beacons][0] = told.GetAckMicros(), told.GetBeaconMicros()
		}
	}
}

// evidence holds the reports of all nodes.
type evidence map[ring.NodeID]*witness

// forget drops what the nodes have measured about one of them.
func (e evidence) forget(id ring.NodeID) {
	for _, w := range e {
		delete(w.peers, id)
	}
}
