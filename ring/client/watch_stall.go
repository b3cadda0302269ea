package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// A silent feed does not prove that nothing has changed: its node may have lost its partitions without knowing it. So the
// client regularly asks each node to confirm that it is still the primary, under the rules of a read. A watch gets
// positions only while all its partitions are confirmed.

// Stall says why a watch gets no changes from some of its partitions.
type Stall struct {
	Partitions []ring.PartitionID
	// Offline is true if the partitions serve no client at all. Otherwise the fault may be in this client's connections,
	// and another client or gateway may get the changes.
	Offline bool
	Partial bool   // the changes of the watch's other partitions still arrive
	Reason  string // one sentence for people
}

const (
	confirmInterval     = 2 * time.Second
	confirmLeaseTimeout = time.Second     // time that a node may wait for a lease
	confirmTimeout      = 5 * time.Second // limits the whole call

	// These count ticks since the last confirmation.
	suspectAfterTicks = 5  // positions are withheld
	stallAfterTicks   = 10 // longer than any failover
)

// confirmation is what the hub knows about the health of a watched partition.
type confirmation struct {
	unconfirmedTicks  int  // ticks since its primary confirmed it while its feed was open
	primaryRefused    bool // its primary's last answer was a refusal
	offlineGraceTicks int  // ticks for which it still counts as offline, so that its feed has time to open when it returns
	sourceSilentTicks int  // ticks for which the follower that must supply old entries has not answered
}

// hasDownReplica reports whether the partition map shows an in-sync replica on a failed node. The coordinators remove such a replica
// at once, unless the partition needs it.
func hasDownReplica(t *ring.Table, id ring.PartitionID) bool {
	return slices.ContainsFunc(t.Partitions[id].InSync, func(r ring.Replica) bool {
		m := t.Member(r.Node)
		return m != nil && m.State == ring.MemberDown
	})
}

// newStall describes partitions, of which there is at least one.
func newStall(t *ring.Table, partitions []ring.PartitionID, watched int, offline bool) *Stall {
	s := &Stall{Partitions: partitions, Offline: offline, Partial: len(partitions) < watched}
	first := partitions[0]
	which := fmt.Sprintf("partition %d", first)
	if len(partitions) > 1 {
		which += fmt.Sprintf(" and %d more", len(partitions)-1)
	}
	why := fmt.Sprintf("the primary %s does not answer this client or gateway", t.Partitions[first].Primary.Node)
	if offline {
		why = "too few replicas are up; 'kring status' says what is missing"
	}
	s.Reason = "no changes arrive from " + which + ": " + why
	return s
}

// confirmRequestPool has requests whose answers have arrived. New ones would be a quarter of a watching client's garbage.
var confirmRequestPool = sync.Pool{New: func() any {
	return &kringv1.ScanRequest{Positions: true, TimeoutMillis: uint32(confirmLeaseTimeout.Milliseconds())}
}}

// buildConfirmRequest returns the request with which the node of f confirms its partitions; nil: it has none.
func (h *watchHub) buildConfirmRequest(f *feed) *kringv1.ScanRequest {
	req, count := confirmRequestPool.Get().(*kringv1.ScanRequest), 0
	for id := range h.partitions {
		if h.partitions[id].feed != f {
			continue
		}
		if count == len(req.Partitions) {
			req.Partitions = append(req.Partitions, new(kringv1.ScanRequest_Partition))
		}
		req.Partitions[count].Id, req.Partitions[count].Epoch = uint32(id), uint64(h.table.Partitions[id].Epoch)
		count++
	}
	req.Partitions, req.From, req.To = req.Partitions[:count], nil, nil
	if len(req.Partitions) == 0 {
		return nil
	}
	for filter := range h.filters.All() { // the node reads no key, but it checks the range against the token
		req.From, req.To = []byte(filter.Key), []byte(filter.Key+"\x00")
		break
	}
	return req
}

// handleConfirmation applies the answer to a confirmation request.
func (h *watchHub) handleConfirmation(f *feed, req *kringv1.ScanRequest, resp *kringv1.ScanResponse) {
	refused := set[uint32]{}
	for _, r := range resp.GetRefused() {
		refused[r.GetPartition()] = struct{}{}
	}
	for _, asked := range req.GetPartitions() {
		p := &h.partitions[asked.GetId()]
		if p.feed != f {
			continue
		}
		_, p.primaryRefused = refused[asked.GetId()]
		if p.primaryRefused || !f.responded {
			continue
		}
		p.unconfirmedTicks = 0
		for g, l := range p.cursors {
			if l.seq == unknownSeq { // these watches began while the partition was offline
				h.resetGroup(g)
			}
		}
	}
}

// handleConfirmFailure records that a request to the node of f has failed. Its earlier refusals no longer explain a
// stall.
func (h *watchHub) handleConfirmFailure(f *feed) {
	for id := range h.partitions {
		if p := &h.partitions[id]; p.feed == f {
			p.primaryRefused = false
		}
	}
}

// tickPartitions counts a tick for each watched partition, and returns those whose changes may be delayed.
func (h *watchHub) tickPartitions() (doubtful []ring.PartitionID) {
	for i := range h.partitions {
		id, p := ring.PartitionID(i), &h.partitions[i]
		if p.feed == nil {
			continue
		}
		p.unconfirmedTicks++
		p.sourceSilentTicks++
		if len(p.nodesMissingEntries) == 0 || h.getOrCreateFeed(h.catchUpSource(id)).responded {
			p.sourceSilentTicks = 0
		}
		p.offlineGraceTicks = max(p.offlineGraceTicks-1, 0)
		if p.primaryRefused || p.isSuspect() && hasDownReplica(h.table, id) {
			p.offlineGraceTicks = stallAfterTicks
		}
		if p.isSuspect() || len(p.cursors) > 0 {
			doubtful = append(doubtful, id)
		}
	}
	return doubtful
}

func (p *watchedPartition) isSuspect() bool {
	return p.primaryRefused || !p.feed.responded || p.unconfirmedTicks > suspectAfterTicks
}

// watchHealth says whether a watch may get a position.
type watchHealth struct {
	suspect bool
	stall   *Stall // nil: no partition has been suspect for long enough
}

// evaluateHealth returns the health of a watch, given the result of tickPartitions.
func (h *watchHub) evaluateHealth(w *watch, doubtful []ring.PartitionID) (v watchHealth) {
	if w.scope.partitionCount == 1 {
		i, found := slices.BinarySearch(doubtful, w.scope.firstPartition)
		if !found {
			return v
		}
		doubtful = doubtful[i : i+1]
	}
	var stalled []ring.PartitionID
	offline := h.mapIsCurrent
	for _, id := range doubtful {
		p := &h.partitions[id]
		l, lags := p.cursors[w.group]
		v.suspect = v.suspect || p.isSuspect() || lags && p.sourceSilentTicks > 0
		if p.unconfirmedTicks >= stallAfterTicks || lags && p.sourceSilentTicks >= stallAfterTicks {
			stalled, offline = append(stalled, id), offline && p.offlineGraceTicks > 0
		} else if lags && l.seq == unknownSeq {
			stalled, v.suspect = append(stalled, id), true
		}
	}
	if len(stalled) > 0 {
		v.stall = newStall(h.table, stalled, w.scope.partitionCount, offline)
	}
	return v
}

// reportPositions queues the positions that are due. A stalled watch gets ChangeStalled in their place.
func (h *watchHub) reportPositions() {
	doubtful, ofGroups := h.tickPartitions(), map[*catchUpGroup]watchHealth{}
	for w := range h.watches {
		v, known := ofGroups[w.group]
		if w.scope.partitionCount == 1 {
			v = h.evaluateHealth(w, doubtful)
		} else if !known {
			v = h.evaluateHealth(w, doubtful)
			ofGroups[w.group] = v
		}
		w.ticksSincePosition++
		due := w.changedSincePosition || w.ticksSincePosition >= positionIntervalTicks
		switch {
		case v.stall != nil && (due || !v.stall.sameKind(w.stall)):
			h.pushPosition(w, Change{Kind: ChangeStalled, Stall: v.stall})
		case !v.suspect && (due || w.stall != nil):
			h.pushPosition(w, Change{Kind: ChangePosition})
		}
	}
}

// sameKind reports whether two stalls call for the same reaction. other may be nil.
func (s *Stall) sameKind(other *Stall) bool {
	return other != nil && s.Offline == other.Offline && s.Partial == other.Partial
}

// removeWatchesOfFeed ends the watches that need a partition of f.
func (h *watchHub) removeWatchesOfFeed(f *feed, why error) {
	for w := range h.watches {
		if w.scope.partitionCount > 1 && f.partitionCount > 0 || h.partitions[w.scope.firstPartition].feed == f {
			h.removeWatch(w, why)
		}
	}
}

// confirmLoop asks the node of f for confirmations until ctx ends.
//
// A confirmation costs the node work for each partition. Clients often begin together, for example after a restart of the
// node. Their requests would then always arrive together, and delay the changes of that moment.
func (fs *feedManager) confirmLoop(ctx context.Context, f *feed) {
	for pause := backoff.RandomOffset(confirmInterval); backoff.Sleep(ctx, pause); pause = confirmInterval {
		var req *kringv1.ScanRequest
		fs.withHub(func(h *watchHub) { req = h.buildConfirmRequest(f) })
		if req == nil {
			continue
		}
		resp, err := fs.requestConfirmation(ctx, f.node, req)
		if err != nil {
			fs.client.cfg.Logger.Debug("a node does not confirm its watched partitions", "node", f.node, "error", err)
			fs.withHub(func(h *watchHub) { h.handleConfirmFailure(f) })
			continue
		}
		for _, r := range resp.GetRefused() { // a client without coordinators learns the new primary here
			fs.client.applyConfiguration(r.GetAnswer().GetConfiguration())
		}
		fs.withHub(func(h *watchHub) { h.handleConfirmation(f, req, resp) })
		confirmRequestPool.Put(req)
	}
}

func (fs *feedManager) requestConfirmation(ctx context.Context, id ring.NodeID, req *kringv1.ScanRequest) (*kringv1.ScanResponse, error) {
	m := fs.client.cachedRing.Table().Member(id)
	if m == nil {
		return nil, kverr.Newf(kverr.Unavailable, "the address of node %s is not known yet", id)
	}
	n, failure := fs.client.pool.node(m)
	if failure != nil {
		return nil, failure
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	return n.client.Scan(ctx, req)
}
