package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/wallclock"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// lastHeartbeat contains the values of the previous heartbeat that the next one is compared with.
type lastHeartbeat struct {
	at               time.Time
	reads, writes    uint64
	failures         uint64
	pauseRefusals    uint64
	appendedPosition store.Position
	latencyWindow    *latencyWindow
	work             workTotals // at the last report of delays
}

// heartbeatLoop regularly tells the coordinators that this node is alive and how loaded it is. It continues if no
// coordinator answers.
func (n *Node) heartbeatLoop(ctx context.Context) {
	ticks := time.NewTimer(n.cfg.Phase.Until(n.cfg.HeartbeatEvery))
	defer ticks.Stop()
	last := lastHeartbeat{at: time.Now()}
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks.C:
			ticks.Reset(n.cfg.Phase.Until(n.cfg.HeartbeatEvery))
		case <-n.heartbeatNow: // a heartbeat is due at once
		}
		n.Ready() // records the moment even if nothing asks at /readyz
		n.sendHeartbeat(ctx, n.buildHeartbeat(&last))
	}
}

// buildHeartbeat collects the figures of a heartbeat. Work that decides something or may wait for Pebble is in
// statsSampler.
func (n *Node) buildHeartbeat(last *lastHeartbeat) *kringv1.HeartbeatRequest {
	stats := n.statsSampler.currentStats()
	next := lastHeartbeat{at: time.Now(), reads: n.readCount.Load(), writes: n.writeCount.Load(), failures: n.failureCount.Load(), appendedPosition: stats.Appended,
		latencyWindow: cmp.Or(last.latencyWindow, new(latencyWindow)), pauseRefusals: n.pauseRefusalCount.Load()}
	failures, stalls := next.failures-last.failures, n.stalledPartitions()
	if len(stalls) > 0 { // after a short pause, the client's retry succeeds
		failures += next.pauseRefusals - last.pauseRefusals
	}
	load := n.loadReport(stats.Stats)
	if seconds := next.at.Sub(last.at).Seconds(); seconds > 0 {
		load.ReadsPerSecond = float64(next.reads-last.reads) / seconds
		load.WritesPerSecond = float64(next.writes-last.writes) / seconds
		load.ErrorsPerSecond = float64(failures) / seconds
	}
	load.P50Micros, load.P99Micros = next.latencyWindow.quantiles(&n.latencies, next.at)
	identity := n.cfg.Store.Identity()
	req := &kringv1.HeartbeatRequest{
		ClusterId:    n.clusterID(),
		Id:           string(n.cfg.ID),
		Role:         kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE,
		StoreId:      uint64(identity.Store),
		BootCount:    identity.Boot,
		Load:         load,
		DiskProgress: stats.Syncs,
		DiskWaiting:  stats.Synced < last.appendedPosition, // records from before the last heartbeat are still not on disk
		UnixNanos:    wallclock.UnixNano(time.Now()),
		SilentPeers:  n.silentPeers(),
		Leaving:      n.leaving.Load(),

		Latency:               n.directClientLatencies.takeCounts(next.at.Sub(last.at)),
		ClientCalls:           n.clientCalls.counter.Take(next.at.Sub(last.at)),
		Transfers:             n.movesToReport(),
		TransferBytesSent:     n.moveBytesSent.Load(),
		TransferBytesReceived: n.moveBytesReceived.Load(),
		MoveTimes:             n.moveBudget.Times(),
		MoveAccounts:          n.moveAccounts.Report(),
		ClientLoad:            n.partitionLoad.Load(),
		NewestLevel:           ring.NewestLevel,
		BackingUp:             n.backups.WasActive(),
		Concerns:              n.cfg.Concerns.Get(),
		Stalls:                stalls,
		Standbys:              n.sidelinedCopies(),
		RefusingPeers:         n.refusingPeers(),
		CopySizes:             n.surveyor.Report(),
		Decision:              n.lineage.LatestDecision(),
		Fence:                 ringpb.FromFence(n.fence.CurrentFence()),
	}
	req.KeptUnixNanos, req.AccessVersion = n.engine.clusterUnixNanos(), n.accessList.Load().Version()
	if t := n.table.Load(); t != nil {
		req.TableVersion, req.PartitionsAhead = t.Version, uint32(n.engine.countPartitionsAhead(t))
	}
	req.Concerns = slices.Concat(req.Concerns, lockConcerns(n.engine.transactionStats().Locks), settingsConcerns(n.coordinatorsBehind.Load()))
	req.Concerns = append(req.Concerns, n.overload.concerns(time.Now(), &n.traffic.Meter)...)
	n.checker.Report(req)
	n.delayReporter.addToHeartbeat(req, n.engine, n.moveBudget, n.table.Load(), &stats, next.at)
	n.diskReads.addToHeartbeat(req)
	next.work = last.work
	if req.Delays != nil {
		n.diskReads.disk.SetSchedulingDelay(n.delayReporter.schedulingDelay())
		next.work = readWorkTotals(n, &stats, next.at)
		req.Delays.Work = next.work.since(&last.work, stats.coreSet, n.cfg.DiskID)
	}
	n.repairer.Report(req, stats.Stats)
	*last = next
	return req
}

func (n *Node) sendHeartbeat(ctx context.Context, req *kringv1.HeartbeatRequest) {
	timeout, cancel := context.WithTimeout(ctx, max(n.cfg.HeartbeatEvery, time.Second))
	defer cancel()
	sent := n.engine.now()
	resp, err := n.coordinators.Heartbeat(timeout, req)
	if err != nil {
		if ctx.Err() == nil {
			n.metrics.heartbeatFailures.Inc()
			n.log.Debug("heartbeat not taken", "error", err)
		}
		return
	}
	n.lineage.ObserveHeartbeat(resp)
	n.updateAccessList(resp)
	n.syncClock(sent, n.engine.now(), resp.GetClocks())
	n.lastHeartbeatResponse.Store(&heartbeatResponse{receivedAt: time.Now(), tableVersion: resp.GetTableVersion(), laggingNodes: resp.GetBehind()})
	if req.GetLeaving() && resp.GetNobodyStays() {
		wake(n.allNodesStopping)
	}
	if n.moveBudget.SetLimits(resp.GetTransferLimits()) {
		wake(n.snapshotReceiver.wakeup) // there may be more slots for snapshots
	}
	if resp.GetEmptyStorePermitted() {
		n.repairer.OnEmptyStorePermitted()
	}
	n.surveyor.Request(resp.GetSurvey(), resp.GetSurveyIsRoutine())
	n.handOver(resp.GetHandovers())
}

// handOver hands over the partitions that the coordinators name. A repeated request has no effect, nor has one for a
// partition of which this node is no longer the primary.
func (n *Node) handOver(handovers []*kringv1.Handover) {
	if len(handovers) == 0 {
		return
	}
	n.engine.withCore(func(t replica.Time, core *replica.Core) {
		for _, h := range handovers {
			core.Step(t, &replica.Release{
				Partition: ring.PartitionID(h.GetPartition()), Epoch: ring.Epoch(h.GetEpoch()), To: ringpb.ToReplica(h.GetTo()),
			})
		}
	})
}

// silentPeers returns the IDs of the nodes that share partitions with this one and do not answer it. A node is listed
// after SilentAfter, or at once if its address refuses connections.
func (n *Node) silentPeers() []string {
	silent, e := n.refusingPeers(), n.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range e.core.Silent() {
		silent = append(silent, string(id))
	}
	slices.Sort(silent)
	return slices.Compact(silent)
}

// refusingPeers returns the IDs of the nodes whose address refuses connections.
func (n *Node) refusingPeers() (refusing []string) {
	n.engine.mu.Lock()
	defer n.engine.mu.Unlock()
	for _, l := range n.engine.links.byPeer {
		if l.connRefused {
			refusing = append(refusing, string(l.peer.Node))
		}
	}
	return refusing
}

// stalledPartitions returns the partitions that take no writes here, grouped by cause.
func (n *Node) stalledPartitions() []*kringv1.Stall {
	n.engine.mu.Lock()
	all := n.engine.core.Stalls()
	n.engine.mu.Unlock()
	var out []*kringv1.Stall
	groups := map[replica.Stall]*kringv1.Stall{}
	for _, s := range all {
		cause := replica.Stall{Cause: s.Cause, Node: s.Node}
		if groups[cause] == nil {
			groups[cause] = &kringv1.Stall{Cause: kringv1.Stall_Cause(s.Cause), NodeId: string(s.Node)}
			out = append(out, groups[cause])
		}
		groups[cause].Partitions = append(groups[cause].Partitions, uint32(s.Partition))
	}
	return out
}

// sidelinedCopies returns the sidelined copies that follow this node's logs closely.
func (n *Node) sidelinedCopies() (out []*kringv1.Standby) {
	n.engine.mu.Lock()
	following := n.engine.core.Standbys()
	n.engine.mu.Unlock()
	for id, partitions := range following {
		s := &kringv1.Standby{NodeId: string(id)}
		for _, p := range partitions {
			s.Partitions = append(s.Partitions, uint32(p))
		}
		out = append(out, s)
	}
	return out
}

func (n *Node) loadReport(stats store.Stats) *kringv1.Load {
	primaries, held := n.partitionCounts()
	return &kringv1.Load{
		BytesOnDisk:       stats.LogBytes + stats.DataBytes,
		LogBytes:          stats.LogBytes,
		InFlight:          uint32(max(n.inFlight.Load(), 0)),
		PartitionsPrimary: uint32(primaries),
		PartitionsHeld:    uint32(held),
		SyncP99Millis:     stats.SyncP99,
		DiskFreeBytes:     stats.FreeBytes,
		DiskFull:          n.cfg.Store.Full(),
		ExpiredKeys:       n.engine.expiredKeys.Load(),
	}
}

func (n *Node) partitionCounts() (primaries, held int) {
	n.engine.mu.Lock()
	defer n.engine.mu.Unlock()
	return n.engine.core.Counts()
}
