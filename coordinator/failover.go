package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// This file has the two halves of a failover: healthView decides which nodes have failed, and failOver replaces them.

// healthView classifies every member. It returns nil if this coordinator does not lead.
//
// A node has failed in any of these cases:
//
//   - It sent no heartbeat for silentAfter, and gossip reports it dead or another node cannot reach it.
//   - It sent no heartbeat for hungAfter, whatever gossip says. A hung process continues to gossip.
//   - It is down in the partition map and has not come back.
//   - Its disk has completed no sync for hungAfter while records waited.
//   - It is cut off; see isolationReason.
//
// A node is suspect if it may fail soon, or if this leader has not heard from it yet. Gossip alone, or the report of
// one other node alone, never makes a node fail.
//
// While CPU time is short, a node gets more time, unless its process has ended: see leader_starvation.go.
func (h *heartbeatTracker) healthView(t *ring.Table, gossipAlive func(ring.NodeID) bool, now time.Time) plan.View {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.listeningSince.IsZero() {
		return nil
	}
	reporters := h.unreachableReports(t, now)
	usual := h.medianClockSkew(t)
	grace, ended := h.starvationGrace(t, now), h.exitedNodes(t, now)
	h.compareClocks(t, now)
	v := make(plan.View, len(t.Members))
	for i := range t.Members {
		m := &t.Members[i]
		if h.isRegistering(m, now) {
			v[m.Node] = plan.Condition{Health: plan.Suspect, Why: "not seen yet", Unheard: true, MayRun: true}
			continue
		}
		b := h.nodes[m.Node]
		if b.bootCount != m.Boot {
			b = nodeHeartbeat{}
		}
		c := plan.Condition{Silence: h.silenceDuration(m, now), Leaving: b.leaving, Reporters: len(reporters[m.Node])}
		silence := c.Silence
		if silence > h.silentAfter/2 && !ended[m.Node] && m.State != ring.MemberDown {
			silence = h.adjustedSilence(m, silence, grace, now)
		}
		c.Health, c.Why = h.classifyNode(t, m, &b, silence, gossipAlive(m.Node), reporters[m.Node], now)
		c.Unheard = c.Health == plan.Suspect && silence <= h.silentAfter/2
		c.MayRun = !ended[m.Node] && (grace > 0 || gossipAlive(m.Node))
		c.Skewed = h.isClockSkewed(&b, usual)
		c.Damaged = b.isDamaged()
		b.disk.Judge(&c, m)
		v[m.Node] = c
	}
	maps.DeleteFunc(h.readdedByPrimary, func(id ring.NodeID, _ bool) bool { return v[id].Health != plan.Failed })
	h.recordSidelinedCopies(t, v)
	h.recordOpeningNodes(t, v)
	return v
}

// maxClockSkew is how much a node's clock may differ from the others if the node is to be a primary. An expiry is final, so
// a primary whose clock is ahead would remove keys too early.
const maxClockSkew = time.Second

// medianClockSkew returns the median difference between the members' clocks and this leader's clock. The leader's own clock
// may be the wrong one.
func (h *heartbeatTracker) medianClockSkew(t *ring.Table) time.Duration {
	var skews []time.Duration
	for i := range t.Members {
		if b := h.nodes[t.Members[i].Node]; b.bootCount == t.Members[i].Boot && b.hasClock {
			skews = append(skews, b.clockSkew)
		}
	}
	if len(skews) == 0 {
		return 0
	}
	slices.Sort(skews)
	return skews[len(skews)/2]
}

// classifyNode returns the health of one member and the reason.
func (h *heartbeatTracker) classifyNode(
	t *ring.Table, m *ring.Member, b *nodeHeartbeat, silence time.Duration, gossips bool, reporters []unreachableReport, now time.Time,
) (plan.Health, string) {
	stuck := time.Duration(0)
	if !b.diskStuckSince.IsZero() {
		stuck = now.Sub(b.diskStuckSince)
	}
	// Skip the text for healthy nodes, which are most: formatting takes longer than all the rest.
	silent := ""
	if silence > h.silentAfter/2 {
		silent = "silent for " + silence.Round(time.Millisecond).String()
	}
	switch {
	case silence > h.hungAfter:
		return plan.Failed, silent
	case silence > h.silentAfter && !gossips:
		return plan.Failed, silent + ", dead by gossip"
	case silence > h.silentAfter && len(reporters) > 0:
		return plan.Failed, silent + ", unreachable for " + reporterNames(reporters)
	case silence > h.silentAfter && m.State == ring.MemberDown:
		return plan.Failed, silent + ", down before"
	case stuck >= h.hungAfter:
		return plan.Failed, "no sync of its disk for " + stuck.Round(time.Millisecond).String()
	}
	if away := h.isolationReason(t, m, reporters, now); away != "" {
		return plan.Failed, away
	}
	switch {
	case silence > h.suspectAfter(), silence > h.silentAfter/2 && (!gossips || len(reporters) > 0):
		return plan.Suspect, silent
	case !h.heardWithin(m, h.silentAfter, now):
		return plan.Suspect, "not seen yet"
	}
	return plan.Healthy, ""
}

// suspectAfter returns the silence after which a node is suspect: two and a half heartbeats with the default settings.
func (h *heartbeatTracker) suspectAfter() time.Duration { return h.silentAfter * 2 / 3 }

// unreachableReport says that a node gets no answer from another one.
type unreachableReport struct {
	reporter ring.NodeID
	since    time.Time
}

// unreachableReports lists, for each node, the members that report it as silent now, sorted. Only members that were heard within
// silentAfter count. Reports about an earlier start of a node do not count against the present one: its peers may need a
// moment to reach it again.
func (h *heartbeatTracker) unreachableReports(t *ring.Table, now time.Time) map[ring.NodeID][]unreachableReport {
	var out map[ring.NodeID][]unreachableReport
	for i := range t.Members {
		m := &t.Members[i]
		b, ok := h.nodes[m.Node]
		if !ok || len(b.unreachablePeers) == 0 || !h.heardWithin(m, h.silentAfter, now) {
			continue
		}
		if out == nil {
			out = map[ring.NodeID][]unreachableReport{}
		}
		for id, since := range b.unreachablePeers {
			if began := h.nodes[id].registeredAt; began.After(since) {
				since = began
			}
			if id != m.Node {
				out[id] = append(out[id], unreachableReport{m.Node, since})
			}
		}
	}
	return out
}

// isolationReason returns a reason if m is cut off from other nodes although its heartbeats arrive. For that, most of the nodes
// that share partitions with m, and at least two, must have reported m for hungAfter without a break. A single reporter
// may itself be cut off. In that case m, as a primary, has the reporter removed from the in-sync set.
func (h *heartbeatTracker) isolationReason(t *ring.Table, m *ring.Member, reporters []unreachableReport, now time.Time) string {
	lasting := slices.DeleteFunc(slices.Clone(reporters), func(r unreachableReport) bool { return now.Sub(r.since) <= h.hungAfter })
	if len(lasting) < 2 {
		return ""
	}
	sharing := nodesSharingPartitions(t, m.Replica())
	lasting = slices.DeleteFunc(lasting, func(r unreachableReport) bool { return !sharing[r.reporter] })
	alive := 0
	for id := range sharing {
		if other := t.Member(id); other != nil && h.heardWithin(other, h.silentAfter, now) {
			alive++
		}
	}
	if len(lasting) < 2 || 2*len(lasting) <= alive {
		return ""
	}
	return fmt.Sprintf("unreachable for %s, who are most of the %d nodes that share its partitions", reporterNames(lasting), alive)
}

// nodesSharingPartitions returns the nodes that hold a copy of any partition of which r holds one.
func nodesSharingPartitions(t *ring.Table, r ring.Replica) map[ring.NodeID]bool {
	out := map[ring.NodeID]bool{}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if !p.IsInSync(r) && !p.IsJoining(r) {
			continue
		}
		for _, set := range [][]ring.Replica{p.InSync, p.Joining} {
			for _, other := range set {
				out[other.Node] = true
			}
		}
	}
	delete(out, r.Node)
	return out
}

func reporterNames(reporters []unreachableReport) string {
	ids := make([]string, len(reporters))
	for i, r := range reporters {
		ids[i] = string(r.reporter)
	}
	return strings.Join(ids, ", ")
}

// recordInSyncAdditions records the nodes that a primary adds to an in-sync set. Such a node answers and syncs, even if it counts as failed: its
// next heartbeat is on its way, or it is cut off from the coordinators only. If a failover removed it again, the primary would add it
// again, as fast as raft decides. So for the rest of this failure, its primaries alone remove it, as they do any silent follower.
func (h *heartbeatTracker) recordInSyncAdditions(before, desired *ring.Partition) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range desired.InSync {
		if !before.IsInSync(r) {
			h.readdedByPrimary[r.Node] = true
		}
	}
}

// dropRemovalsOfReadded drops the changes of a failover that only remove followers which a primary has reached.
func (h *heartbeatTracker) dropRemovalsOfReadded(t *ring.Table, changes []*kringv1.ChangePartitionCommand) []*kringv1.ChangePartitionCommand {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(changes, func(change *kringv1.ChangePartitionCommand) bool {
		next := ringpb.ToPartition(change.GetDesired())
		p := t.Partition(next.ID)
		needed := func(r ring.Replica) bool {
			leavesInSync := p.IsInSync(r) && !next.IsInSync(r)
			return !t.Holds(r) || leavesInSync && !h.readdedByPrimary[r.Node]
		}
		return next.Primary == p.Primary && !slices.ContainsFunc(p.InSync, needed) && !slices.ContainsFunc(p.Joining, needed)
	})
}

const rollbackLogInterval = time.Minute

// failOver and updateMemberStates are the leader's steps that keep partitions available. Each reads the newest partition map
// and proposes what the pure functions plan.Failover and plan.StateChanges return.

// failOver gives the roles of lost replicas to others.
func (l *leader) failOver(now time.Time) error {
	t := l.mapFeed.table()
	v := l.heartbeats.healthView(t, l.gossipLiveness(), now)
	if !t.Formed() || v == nil {
		return nil
	}
	if stillWell := t.Version == l.healthyTableVersion && !v.AnyFailed(); stillWell {
		return nil
	}
	changes := l.heartbeats.dropRemovalsOfReadded(t, plan.Failover(t, v, l.preferredOwners(t)))
	if len(changes) == 0 {
		if !v.AnyFailed() {
			l.healthyTableVersion = t.Version
		}
		return nil
	}
	for i := range t.Members {
		if m := &t.Members[i]; v[m.Node].Health == plan.Failed && m.State == ring.MemberUp {
			l.metrics.failovers.Inc()
			l.metrics.failureDetectionTime.Observe(v[m.Node].Silence.Seconds())
			l.cfg.Logger.Warn("a node has failed", "node", m.Node, "why", v[m.Node].Why)
		}
	}
	_, err := l.proposeChanges(sourceFailover, changes)
	return err
}

// updateMemberStates decides which members are up, down, reluctant or full, if that has changed.
func (l *leader) updateMemberStates(now time.Time) error {
	t := l.mapFeed.table()
	v := l.heartbeats.healthView(t, l.gossipLiveness(), now)
	changes := plan.StateChanges(t, v)
	if len(changes) == 0 {
		return nil
	}
	for _, change := range changes {
		l.cfg.Logger.Info("a member changed its state", "node", change.GetNodeId(), "state", ring.MemberState(change.GetState()),
			"standing", v.Standing(t.Member(ring.NodeID(change.GetNodeId()))), "full", change.GetFull(),
			"why", v[ring.NodeID(change.GetNodeId())].Why)
	}
	_, err := l.propose("set_member_states", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetMemberStates{
		SetMemberStates: &kringv1.SetMemberStatesCommand{Changes: changes},
	}})
	return err
}

// reportRollback logs an error, at most every rollbackLogInterval, if nodes know decisions that these coordinators lack.
func (l *leader) reportRollback(now time.Time) error {
	nodes, copies := l.heartbeats.nodesAheadOfTable(l.mapFeed.table(), now)
	l.metrics.copiesAhead.Set(float64(copies))
	if copies == 0 || now.Sub(l.lastRollbackLog) < rollbackLogInterval {
		return nil
	}
	l.lastRollbackLog = now
	l.cfg.Logger.Error("nodes follow configurations that these coordinators never decided: has their state been restored from a "+
		"backup? Those copies refuse to go back and serve nothing; restore the newest state of the coordinators",
		"nodes", nodes, "copies", copies)
	return nil
}

// preferredOwners returns the preferred owners. If all nodes are draining, there are none: it returns nil, and the caller
// continues without them.
func (l *leader) preferredOwners(t *ring.Table) []ring.NodeID {
	preferred, err := l.preferredNodes.All(t)
	if err != nil {
		l.cfg.Logger.Debug("continues without preferred nodes", "error", err)
	}
	return preferred
}
