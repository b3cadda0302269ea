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

// signal is something that a node measures about a peer.
type signal int

const (
	losses  signal = iota // of packets, per million; bars apply to them as to microseconds, so 15 ms stand for 1.5%
	acks                  // covers disk, CPU and network, but only while there are writes
	beacons               // covers CPU and network
	signals
)

// series holds one figure of the last reports, the newest first. Times are in microseconds. 0: not measured.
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

// link is what a node has reported about one peer.
type link struct {
	of       [signals]series
	shortest uint32  // round trip since the node's start; 0: not known
	distance float64 // the part of each delay that the zones of the two nodes explain; see measureDistances
}

// explained returns the part of a signal that the distance explains.
func (l *link) explained(s signal) float64 {
	if s == losses {
		return 0
	}
	return l.distance
}

// witness is what one start of a node has reported.
type witness struct {
	boot  uint64
	at    time.Time // of the newest report
	peers map[ring.NodeID]*link

	sync, stall, cpu series
	work             series                 // requests a second as a primary
	chores, moves    series                 // 1 for each report during which the node had chores, or received copies
	lost             map[ring.NodeID]uint32 // of its own packets to each peer, by the newest report

	disk    disk
	network series // kB a second on its link
}

// add stores a report of a node. Only the sender of a packet sees its loss, so the worse direction counts for a link.
func (e evidence) add(id ring.NodeID, req *kringv1.HeartbeatRequest, now time.Time) {
	w := e[id]
	w.add(req, now)
	for peer := range w.lost {
		if other := e[peer]; other != nil && now.Sub(other.at) <= fresh {
			w.peers[peer].of[losses][0] = max(w.lost[peer], other.lost[id])
		}
	}
}

func (w *witness) add(req *kringv1.HeartbeatRequest, now time.Time) {
	d, load := req.GetDelays(), req.GetLoad()
	w.at, w.lost = now, map[ring.NodeID]uint32{}
	one := map[bool]uint32{true: 1}
	w.chores.push(one[d.GetChores()])
	w.moves.push(one[len(req.GetTransfers()) > 0])
	w.disk.add(d.GetDisk())
	w.network.push(d.GetNetworkKilobytes())
	w.sync.push(d.GetSyncMicros())
	w.stall.push(max(d.GetStallMicros(), 1))
	w.cpu.push(max(d.GetCpuPercent(), 1))
	w.work.push(uint32(min(max(load.GetReadsPerSecond()+load.GetWritesPerSecond(), 1), 1e9)))
	for id, p := range w.peers {
		for s := range p.of {
			p.of[s].push(0)
		}
		if p.of == ([signals]series{}) {
			delete(w.peers, id)
		}
	}
	for _, told := range d.GetPeers() {
		id := ring.NodeID(told.GetNodeId())
		if w.peers[id] == nil && len(w.peers) < maxPeers {
			w.peers[id] = &link{}
		}
		if p := w.peers[id]; p != nil {
			p.of[acks][0], p.of[beacons][0], p.of[losses][0] = told.GetAckMicros(), told.GetBeaconMicros(), told.GetLossPerMillion()
			p.shortest, w.lost[id] = told.GetShortestMicros(), told.GetLossPerMillion()
		}
	}
}

// evidence holds the reports of all nodes.
type evidence map[ring.NodeID]*witness

// forget drops what the nodes have measured about one of them.
func (e evidence) forget(id ring.NodeID) {
	for _, w := range e {
		delete(w.peers, id)
		delete(w.lost, id)
	}
}
