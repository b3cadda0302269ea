package coordinator

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/internal/capacity"
	"github.com/kringdb/kring/coordinator/internal/health"
	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/machine"
	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// This file gathers what package health evaluates, and stores the resulting events.

const (
	concernsInterval = 500 * time.Millisecond
	// maxPropagationLag is how long a member may lack a decision.
	maxPropagationLag = 5 * time.Second
	// gatewayReportTTL is how long the report of a gateway counts. A stopped gateway stays in the list for longer.
	gatewayReportTTL = 3 * time.Second
)

// concernTracker is the leader's memory of concerns.
type concernTracker struct {
	mu           sync.Mutex
	journal      health.Journal
	tableVersion delayedCounter

	capacity capacityCache // has a lock of its own
}

func (c *concernTracker) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.journal, c.tableVersion = health.Journal{}, delayedCounter{}
}

// delayedCounter follows a rising number with a delay of one to two times maxPropagationLag.
type delayedCounter struct {
	delayed, pending uint64
	advancedAt       time.Time
}

func (c *delayedCounter) observe(value uint64, now time.Time) {
	if now.Sub(c.advancedAt) >= maxPropagationLag {
		c.delayed, c.pending, c.advancedAt = c.pending, value, now
	}
}

// healthReport is the health of the cluster at one moment.
type healthReport struct {
	problems []*kringv1.PartitionProblem
	waits    []*kringv1.Wait
	concerns []*kringv1.Concern
	balance  *kringv1.Balance
	capacity capacityReport
}

// evaluateHealth returns the health of the cluster. Only the leader knows of concerns.
func (c *Coordinator) evaluateHealth(s *state.State, now time.Time) (v healthReport) {
	in := &health.Input{Now: now, State: s, View: c.heartbeats.healthView(s.Table, c.gossipLiveness(), now)}
	if in.View == nil || s.Restored != nil {
		v.problems, v.waits = health.Partitions(in)
		return v
	}
	c.concerns.mu.Lock()
	oldVersion := c.concerns.tableVersion.delayed
	c.concerns.mu.Unlock()
	offset := c.heartbeats.clusterTime(s.Table, now).Sub(wallNow(now))
	in.Nodes, in.Gateways = c.heartbeats.healthReports(s.Table, oldVersion, offset, now)
	in.Slow, in.HeldPartitions = c.slowDetector.SlowNodes(), c.planner.HeldPartitions()
	if sample := c.copySizes.lastSample(); sample != nil {
		v.balance = weigh.Balance(s.Table, s.Weights, sample, c.planner.Targets())
		in.Balance, in.BusiestKeys, in.LargestKeys = v.balance, sample.BusiestKeys, sample.LargestKeys
	}
	if s.Table.Formed() {
		v.capacity = c.concerns.capacity.get(s.Table, now, func() *capacity.Model {
			return c.heartbeats.capacityModel(s.Table, c.copySizes.lastSample(), now)
		})
	}
	if c.started.Load() {
		in.Coordinators, in.Clashes, in.Level = c.coordinatorReports(offset), duplicateIDsToProto(c.cfg.Gossip.Clashes()), c.levelStatus(s.Table, now)
	}
	v.problems, v.waits = health.Partitions(in)
	v.concerns = slices.Concat(
		rollbackConcerns(c.rollbackDetector.Result()), health.Concerns(in, v.waits), concernsOfMoves(c.moves, now),
		v.capacity.warnings)
	c.concerns.mu.Lock()
	defer c.concerns.mu.Unlock()
	c.concerns.journal.Stamp(v.concerns, now)
	return v
}

// recordConcerns logs the concerns that have begun or ended, and stores them as events.
func (l *leader) recordConcerns(now time.Time) error {
	if now.Sub(l.lastConcernsCheck) < concernsInterval {
		return nil
	}
	l.lastConcernsCheck = now
	s := l.fsm.cloneState()
	due := l.concerns.pendingEvents(s, l.evaluateHealth(s, now).concerns, now)
	for _, e := range due {
		if e.GetType() == kringv1.Event_TYPE_CONCERN {
			l.cfg.Logger.Warn(e.GetText(), "concern", e.GetConcern())
		} else {
			l.cfg.Logger.Info(e.GetText(), "concern", e.GetConcern())
		}
	}
	if len(due) == 0 {
		return nil
	}
	_, err := l.propose("note_events", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteEvents{
		NoteEvents: &kringv1.NoteEventsCommand{Events: due},
	}})
	return err
}

// pendingEvents returns the events that are due.
func (c *concernTracker) pendingEvents(s *state.State, present []*kringv1.Concern, now time.Time) []*kringv1.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tableVersion.observe(s.Table.Version, now)
	return c.journal.Look(present, s.Events, now)
}

// healthReports returns what nodes and gateways have reported. Every node should have the partition map of oldVersion. offset
// is how far the cluster's clock is ahead of this coordinator's.
func (h *heartbeatTracker) healthReports(t *ring.Table, oldVersion uint64, offset time.Duration, now time.Time) (map[ring.NodeID]health.Node, []health.Member) {
	h.mu.Lock()
	defer h.mu.Unlock()
	nodes := make(map[ring.NodeID]health.Node, len(t.Members))
	for i := range t.Members {
		m := &t.Members[i]
		if b, ok := h.nodes[m.Node]; ok && b.bootCount == m.Boot && b.load != nil {
			nodes[m.Node] = h.nodeHealthReport(&b, t, oldVersion, offset, now)
		}
	}
	var gateways []health.Member
	for _, id := range slices.Sorted(maps.Keys(h.gateways)) {
		if g := h.gateways[id]; now.Sub(g.receivedAt) <= gatewayReportTTL {
			gateways = append(gateways, health.Member{ID: id, Concerns: g.concerns, Ahead: g.clock.skewFromCluster(offset)})
		}
	}
	return nodes, gateways
}

func (h *heartbeatTracker) nodeHealthReport(b *nodeHeartbeat, t *ring.Table, oldVersion uint64, offset time.Duration, now time.Time) health.Node {
	n := health.Node{
		Member: health.Member{Concerns: b.concerns, Ahead: clockReading{b.clockSkew, b.hasClock}.skewFromCluster(offset)},
		Load:   b.load, Stalls: b.partitionStalls, StalledSince: b.stalledSince,
		StaleMap: b.tableVersion < oldVersion && now.Sub(b.registeredAt) >= maxPropagationLag,
		Kernel:   machine.KernelOf(b.work.CoreSetID()),
		SetBack:  h.copiesAheadOfTable(b, t, now),
	}
	if b.expiryClockNanos != 0 { // this difference excludes the delay of the heartbeat
		n.Ahead = time.Duration(b.wallNanos - b.expiryClockNanos)
	}
	for id, since := range b.unreachablePeers {
		if now.Sub(since) > h.hungAfter && now.Sub(h.nodes[id].registeredAt) > h.hungAfter {
			n.Unreachable = append(n.Unreachable, id)
		}
	}
	slices.Sort(n.Unreachable)
	return n
}

// clockReading compares a member's wall clock with this coordinator's.
type clockReading struct {
	skew  time.Duration // theirs minus ours
	known bool
}

func readClock(unixNanos int64, now time.Time) clockReading {
	return clockReading{time.Unix(0, unixNanos).Sub(wallNow(now)), unixNanos != 0}
}

// skewFromCluster returns how far the member's clock is ahead of a clock that is offset ahead of this coordinator's.
func (r clockReading) skewFromCluster(offset time.Duration) time.Duration {
	if !r.known {
		return 0
	}
	return r.skew - offset
}

// wallNow returns this machine's time of day at now.
func wallNow(now time.Time) time.Time { return time.Unix(0, wallclock.UnixNano(now)) }
