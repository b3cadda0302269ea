package plan

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Computing targets takes milliseconds, and about a second in very large clusters. The leader does it after changes in
// the cluster, but rarely enough to have time for its other work.
const (
	minReplanInterval   = time.Second
	replanBackoffFactor = 10 // times the duration of the last computation
	// Free disk space changes all the time, so it causes no new targets. If a copy did not fit, the leader tries again this often.
	lowDiskReplanInterval = 10 * time.Second
)

// Planner holds the leader's plan and the input of its last refresh. The leader drops both when it loses leadership.
type Planner struct {
	mu              sync.Mutex
	input           *Input
	plan            *Plan     // nil: no plan yet
	computedAt      time.Time // when its targets were computed
	computeDuration time.Duration
	lag             *lagTracker
	peaks           *progressPeaks
}

// Forget drops the plan, because this coordinator is no longer the leader.
func (p *Planner) Forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.input, p.plan, p.computedAt, p.computeDuration = nil, nil, time.Time{}, 0
	p.lag, p.peaks = nil, nil
}

// Steps returns the next steps of the plan: the changes to decide and the handovers to request. There must be a plan.
func (p *Planner) Steps() ([]*kringv1.ChangePartitionCommand, []PrimaryWish, Counts) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.plan.changes, p.plan.desiredPrimaries, p.plan.moveCounts
}

// FutureFollowers returns the partitions that each node will join without becoming their primary. It need not cache
// their values. There must be a plan, and the result must not be modified.
func (p *Planner) FutureFollowers() map[ring.NodeID][]uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.plan.futureFollowers
}

// Targets returns what the plan leaves each node with, sorted by node; nil: there is no plan. The result must not be modified.
func (p *Planner) Targets() []ring.NodeTarget {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.plan == nil {
		return nil
	}
	return p.plan.nodeTargets
}

// HeldPartitions returns the number of partitions whose moves for balance are held, because they would return a copy.
func (p *Planner) HeldPartitions() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.plan == nil {
		return 0
	}
	return p.plan.heldPartitions
}

// Tell adds the remaining steps of the plan to l. It adds nothing if there is no plan: on other coordinators and on a
// new leader.
func (p *Planner) Tell(l *Remaining) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.peaks = cmp.Or(p.peaks, &progressPeaks{byOperation: map[uint64]account{}})
	l.peaks = p.peaks
	if p.plan != nil {
		l.Moves, l.nodeTargets, l.Bytes, l.View = p.plan.List(p.input), p.plan.nodeTargets, p.input.Bytes, p.input.View
		l.sizesAreGuessed = p.input.SizesAreGuessed
		l.planIsCurrent = p.input.Table == l.Table && p.plan.staleness == targetsFresh
		l.planVersion, l.nodesToReplace, l.hasStepsLeft = p.plan.tableVersion, p.input.Out, !p.plan.isComplete()
		l.deferredMoves, l.forecast = p.plan.deferredMoves(p.input), p.plan.forecast
		l.skipReasons, l.receiveBlockers = p.plan.skipsByPartition(), p.plan.receiveBlockers()
	}
}

// Refresh updates the plan for in. If new targets are due, it computes them and returns how long that took.
func (p *Planner) Refresh(in *Input, clock func() time.Time) (took time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, observed := clock(), *in
	p.lag, observed.lagging = p.lag.observe(in, now)
	in = &observed
	if p.plan != nil {
		if !p.plan.isInputUnchanged(p.input, in) {
			p.plan.refresh(in)
		}
		p.input = in
		due := now.Sub(p.computedAt) >= max(minReplanInterval, replanBackoffFactor*p.computeDuration)
		retries := len(p.plan.nodesWithoutRoom) > 0 && p.plan.isIdle() && now.Sub(p.computedAt) >= lowDiskReplanInterval
		if p.plan.staleness != targetsInvalid && (!due || p.plan.staleness == targetsFresh && !retries) {
			return 0, nil
		}
		if !p.plan.membersChanged && p.plan.partitionWeights.Equal(&in.Weights) {
			observed.previous = p.plan.targets
		}
	}
	plan, err := Make(in)
	p.computedAt, p.computeDuration = now, clock().Sub(now)
	if err != nil {
		return 0, err
	}
	p.input, p.plan, plan.forecast = in, plan, plan.forecastLaterPlans(in)
	return p.computeDuration, nil
}

// isInputUnchanged reports whether another refresh would have the same result.
func (m *Plan) isInputUnchanged(before, in *Input) bool {
	return before.Table == in.Table && before.HasClients == in.HasClients &&
		proto.Equal(before.Rebalance, in.Rebalance) &&
		sameNodes(before.Held, in.Held) && before.Weights.Equal(&in.Weights) && slices.Equal(m.members, membersOf(in)) &&
		!slices.ContainsFunc(m.members, func(c planMember) bool {
			was, is := before.View[c.Node], in.View[c.Node]
			return was.Follows != is.Follows || was.Opening != is.Opening
		})
}

func sameNodes(a, b map[ring.NodeID]bool) bool {
	if len(a) != len(b) {
		return false
	}
	for id, is := range a {
		if b[id] != is {
			return false
		}
	}
	return true
}
