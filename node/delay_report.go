package node

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/internal/stall"
	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// delayReportInterval is the least time between two reports. With the default heartbeats, a node reports once a second.
	delayReportInterval   = 900 * time.Millisecond
	maxPeersInDelayReport = 64
)

// delayReporter makes the reports from which the coordinators find slow nodes. Only the heartbeats use the fields
// after diskProbeNanos.
type delayReporter struct {
	stallMeter     stall.Meter
	networkMeter   flow.Meter   // counts the bytes to and from clients and other nodes
	diskProbeNanos atomic.Int64 // nanoseconds that the newest probe of the disk took; 0: it was reported

	omitsDuplicateReports atomic.Bool // see packetLossMeter

	lastReportAt      time.Time
	cpuAtLastReport   time.Duration // CPU time of the process
	hadBackgroundWork bool          // each report resets it

	minRTTsMu sync.Mutex // held to modify minRTTs, and by other goroutines to read it
	minRTTs   peerRTTs
}

// peerRTTs holds the shortest round trip to each member since this node's start. The coordinators derive the distances between
// zones from it. It outlasts a restart of the member, so that a restart does not turn a slow link into a distance.
type peerRTTs map[ring.NodeID]peerRTT

type peerRTT struct {
	zone   string
	minRTT time.Duration
}

// updated returns the distances after the round trips in peers. It may modify prt. A member in another zone begins again.
func (prt peerRTTs) updated(t *ring.Table, peers []replica.Delay) peerRTTs {
	if t == nil {
		return nil
	}
	if prt == nil {
		prt = peerRTTs{}
	}
	for _, p := range peers {
		m := t.Member(p.Node)
		if m == nil {
			continue
		}
		zone, _ := ring.SplitZone(m.Zone)
		known := prt[p.Node]
		if known.zone != zone {
			known = peerRTT{zone: zone}
		}
		if p.Shortest > 0 {
			known.minRTT = min(p.Shortest, cmp.Or(known.minRTT, p.Shortest))
		}
		prt[p.Node] = known
	}
	if len(prt) > len(t.Members) {
		maps.DeleteFunc(prt, func(id ring.NodeID, _ peerRTT) bool { return t.Member(id) == nil })
	}
	return prt
}

// addToHeartbeat adds the delays to a heartbeat if they are due.
func (d *delayReporter) addToHeartbeat(req *kringv1.HeartbeatRequest, e *engine, moves *budget.Budget, t *ring.Table,
	stats *statsSample, now time.Time) {
	d.hadBackgroundWork = d.hadBackgroundWork || len(req.GetTransfers()) > 0 || req.GetBackingUp() || req.GetLoad().GetChecking() || stats.Compacting
	passed := now.Sub(d.lastReportAt)
	if passed < delayReportInterval {
		return
	}
	e.mu.Lock()
	peers, sync := e.core.TakeDelays()
	e.mu.Unlock()
	sync = cmp.Or(sync, time.Duration(d.diskProbeNanos.Swap(0)))
	losses := e.takePacketLossRates()
	reports, known := kernelReportsDuplicates()
	d.omitsDuplicateReports.Store(known && !reports)
	d.minRTTsMu.Lock()
	d.minRTTs = d.minRTTs.updated(t, peers)
	d.minRTTsMu.Unlock()
	cpu, _ := stall.CPU()
	percent := func(used time.Duration) uint32 { return uint32(100 * used.Seconds() / passed.Seconds() / stats.cores) }
	req.Delays = &kringv1.Delays{
		SyncMicros: micros(sync), StallMicros: micros(d.stallMeter.MeanLag(passed, now)), Chores: d.hadBackgroundWork,
		CpuPercent:      percent(cpu - d.cpuAtLastReport),
		MovesCpuPercent: percent(min(moves.TakeCPUTime(), cpu-d.cpuAtLastReport)),
		Millicores:      uint32(1000 * stats.cores),
	}
	moves.ObserveCPU(stats.cores, unavailableCPU(req.Delays, stats.coreSet))
	bytes := max(d.networkMeter.Sent.Swap(0), d.networkMeter.Received.Swap(0))
	req.Delays.NetworkKilobytes = uint32(float64(bytes)/1000/passed.Seconds()) + 1
	// In a large cluster, the followers of this node's partitions matter most.
	slices.SortStableFunc(peers, func(a, b replica.Delay) int { return cmp.Compare(min(b.Ack, 1), min(a.Ack, 1)) })
	for _, p := range peers[:min(len(peers), maxPeersInDelayReport)] {
		req.Delays.Peers = append(req.Delays.Peers, &kringv1.Delays_Peer{
			NodeId: string(p.Node), AckMicros: micros(p.Ack), BeaconMicros: micros(p.Beacon), LossPerMillion: losses[p.Node],
			ShortestMicros: micros(d.minRTTs[p.Node].minRTT),
		})
	}
	d.lastReportAt, d.cpuAtLastReport, d.hadBackgroundWork = now, cpu, false
}

// unavailableCPU returns the part of the node's CPU quota that its moves could not have used: what other work of the
// node has taken, or what other programs have left it no core for. cores may be nil.
func unavailableCPU(d *kringv1.Delays, cores *kringv1.CoreSet) float64 {
	busy := float64(d.GetCpuPercent()) / 100
	if cores != nil {
		busy = max(busy, 1-1000*float64(cores.GetIdleCores())/float64(max(d.GetMillicores(), 1)))
	}
	return busy - float64(d.GetMovesCpuPercent())/100
}

// schedulingDelay returns for how long this process has lately waited for a processor whenever it was to run.
func (d *delayReporter) schedulingDelay() time.Duration {
	return d.stallMeter.MeanLag(2*delayReportInterval, time.Now())
}

// minRTT returns the shortest round trip to a member; 0: not known.
func (d *delayReporter) minRTT(id ring.NodeID) time.Duration {
	d.minRTTsMu.Lock()
	defer d.minRTTsMu.Unlock()
	return d.minRTTs[id].minRTT
}

// probeDisk times the disk of a sidelined node that gets no writes, until ctx ends. Otherwise a node whose copies were replaced
// would seem well, and get them back.
func (n *Node) probeDisk(ctx context.Context) {
	var syncs uint64
	for backoff.Sleep(ctx, delayReportInterval) {
		if !isSidelined(n.table.Load(), n.cfg.ID) {
			continue
		}
		before := syncs
		syncs = n.cfg.Store.Stats().Syncs
		if syncs != before {
			continue
		}
		began := time.Now()
		done, err := n.cfg.Store.Probe()
		if err != nil {
			n.log.Warn("the disk could not be timed", "error", err)
		}
		if done {
			n.delayReporter.diskProbeNanos.Store(int64(max(time.Since(began), 1)))
		}
	}
}

// micros rounds up, because 0 means that nothing was measured.
func micros(d time.Duration) uint32 {
	return uint32((min(d, time.Hour) + time.Microsecond - 1) / time.Microsecond)
}

// isSidelined reports whether id is a sidelined member of t, which may be nil.
func isSidelined(t *ring.Table, id ring.NodeID) bool {
	if t == nil {
		return false
	}
	m := t.Member(id)
	return m != nil && m.Aside()
}

// movesToReport returns the copies that this node receives. A sidelined node is a joiner of all its partitions, but only a snapshot
// counts as a move there.
func (n *Node) movesToReport() []*kringv1.TransferProgress {
	told := n.moveProgress.report()
	if !isSidelined(n.table.Load(), n.cfg.ID) {
		return told
	}
	return slices.DeleteFunc(told, func(t *kringv1.TransferProgress) bool { return t.GetPhase() != kringv1.TransferProgress_PHASE_SNAPSHOT })
}
