package slow

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// maxReports is how many reports of a node are remembered. A node sends one each second.
	maxReports = 60
	// maxReportAge is how long a report describes the present.
	maxReportAge = 2500 * time.Millisecond
	// maxPeers bounds the peers that are remembered for one node.
	maxPeers = 128
)

// signal is something that a node measures about a peer.
type signal int

const (
	// Lost packets per million; thresholds apply to them as to microseconds, so 15 ms stand for 1.5%.
	signalPacketLoss  signal = iota
	signalAckDelay           // covers disk, CPU and network, but only while there are writes
	signalBeaconDelay        // covers CPU and network
	numSignals
)

// series holds one figure of the last reports, the newest first. Times are in microseconds. 0: not measured.
type series [maxReports]uint32

func (s *series) push(value uint32) {
	copy(s[1:], s[:maxReports-1])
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

// countAtLeast counts the values in the last n reports that reach limit.
func (s *series) countAtLeast(n int, limit float64) (count int) {
	for _, v := range s[:n] {
		if float64(v) >= limit {
			count++
		}
	}
	return count
}

// linkStats is what a node has reported about one peer.
type linkStats struct {
	bySignal  [numSignals]series
	minRTT    uint32  // the shortest round trip since the node's start; 0: not known
	zoneDelay float64 // the part of each delay that the zones of the two nodes explain; see updateZoneDelays
}

// expectedDelay returns the part of a signal that the distance explains.
func (l *linkStats) expectedDelay(s signal) float64 {
	if s == signalPacketLoss {
		return 0
	}
	return l.zoneDelay
}

// nodeReports is what one start of a node has reported.
type nodeReports struct {
	bootCount  uint64
	lastReport time.Time
	peers      map[ring.NodeID]*linkStats

	syncLatency, timerLag, cpu series
	requestRate                series // requests a second as a primary
	// 1 for each report during which the node had background jobs, or received copies.
	backgroundJobs, incomingMoves series
	// The loss of its own packets to each peer, by the newest report.
	packetLoss map[ring.NodeID]uint32

	disk        diskStats
	networkRate series // kB a second on its link
}

// add stores a report of a node. Only the sender of a packet sees its loss, so the worse direction counts for a link.
func (n reportsByNode) add(id ring.NodeID, req *kringv1.HeartbeatRequest, now time.Time) {
	w := n[id]
	w.add(req, now)
	for peer := range w.packetLoss {
		if other := n[peer]; other != nil && now.Sub(other.lastReport) <= maxReportAge {
			w.peers[peer].bySignal[signalPacketLoss][0] = max(w.packetLoss[peer], other.packetLoss[id])
		}
	}
}

func (r *nodeReports) add(req *kringv1.HeartbeatRequest, now time.Time) {
	d, load := req.GetDelays(), req.GetLoad()
	r.lastReport, r.packetLoss = now, map[ring.NodeID]uint32{}
	one := map[bool]uint32{true: 1}
	r.backgroundJobs.push(one[d.GetChores()])
	r.incomingMoves.push(one[len(req.GetTransfers()) > 0])
	r.disk.add(d.GetDisk())
	r.networkRate.push(d.GetNetworkKilobytes())
	r.syncLatency.push(d.GetSyncMicros())
	r.timerLag.push(max(d.GetStallMicros(), 1))
	r.cpu.push(max(d.GetCpuPercent(), 1))
	r.requestRate.push(uint32(min(max(load.GetReadsPerSecond()+load.GetWritesPerSecond(), 1), 1e9)))
	for id, p := range r.peers {
		for s := range p.bySignal {
			p.bySignal[s].push(0)
		}
		if p.bySignal == ([numSignals]series{}) {
			delete(r.peers, id)
		}
	}
	for _, reported := range d.GetPeers() {
		id := ring.NodeID(reported.GetNodeId())
		if r.peers[id] == nil && len(r.peers) < maxPeers {
			r.peers[id] = &linkStats{}
		}
		if p := r.peers[id]; p != nil {
			p.bySignal[signalAckDelay][0], p.bySignal[signalBeaconDelay][0], p.bySignal[signalPacketLoss][0] = reported.GetAckMicros(), reported.GetBeaconMicros(), reported.GetLossPerMillion()
			p.minRTT, r.packetLoss[id] = reported.GetShortestMicros(), reported.GetLossPerMillion()
		}
	}
}

type reportsByNode map[ring.NodeID]*nodeReports

// dropReportsAbout drops what the nodes have measured about one of them.
func (n reportsByNode) dropReportsAbout(id ring.NodeID) {
	for _, w := range n {
		delete(w.peers, id)
		delete(w.packetLoss, id)
	}
}
