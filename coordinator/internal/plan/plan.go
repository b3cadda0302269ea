package plan

import (
	"fmt"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The planner computes how the cluster gets from the current partition map to the target placement. The result is the
// changes to decide now, the handovers to request now, and the remaining moves. The planner is pure and keeps no state
// outside the partition map and the stored intents, so a new leader continues where the old one stopped.
//
//   - Make before break: a copy joins, catches up and is in sync before another leaves. A plan never shrinks an in-sync
//     set below Settings.Replicas live copies.
//   - A partition takes part in one move at a time. The plan counts moves in progress as done, so it adds to them
//     instead of choosing again. A sidelined copy counts as a copy, but no other copy leaves while it is behind.
//   - Re-replications come first, starting with the partitions that have the fewest copies. Drains, zones and balance follow.
//     The limits apply to all moves except urgent re-replications: those are for partitions that accept no writes.
//   - A primary whose copy must leave hands over first. The primary moves to its planned node once the copy there is in
//     sync.

// Input holds all data for a plan. None of it may be modified.
type Input struct {
	Table     *ring.Table
	View      View
	Out       map[ring.NodeID]bool // members that have been down or sidelined for so long that their copies are replaced
	Preferred []ring.NodeID        // preferred node of each partition; nil: no preferences
	Rebalance *kringv1.Rebalance   // limits and the pause, with defaults for zero fields
	// Held are the nodes of operations that are paused or must wait. No move from or to them starts, except re-replications.
	Held    map[ring.NodeID]bool
	Growing []ring.NodeID                 // see ring.PlanOptions
	Bytes   func(ring.PartitionID) uint64 // estimated size of one copy; nil: unknown
	// Measured has the sizes of the partitions whose primaries have measured them. Only those can count as small.
	Measured map[ring.PartitionID]uint64
	// SizesAreGuessed says that the nodes have not answered this leader's first survey yet. Bytes may be far too low.
	SizesAreGuessed bool
	Weights         ring.Weights
	// HasClients says that clients send requests, so that fewer moves run at once.
	HasClients bool
	Intents    state.Intents // those of Table
	lagging    laggingCopies
	previous   []partitionTarget // of the last plan for the same members, settings and weights; may be nil
}

// Move is one copy that moves, is re-replicated, or is dropped.
type Move struct {
	Partition ring.PartitionID
	From      ring.Replica // zero: the copy is re-replicated
	To        ring.Replica // zero: the copy is dropped without a replacement
	Reason    ring.Reason
	Bytes     uint64 // estimated; 0: unknown
	UnderWay  bool   // To is joining
	paused    bool   // see partitionDiff.addPaused
	urgent    bool   // the partition accepts no writes until another copy is in sync
	unplaced  bool   // a later plan chooses From and To
}

// touches reports whether the copy moves from or to id.
func (m *Move) touches(id ring.NodeID) bool { return m.From.Node == id || m.To.Node == id }

// PrimaryWish is a planned handover: another in-sync replica should become the primary.
type PrimaryWish struct {
	partition ring.PartitionID
	to        ring.Replica
	required  bool // another replica has a better rank, or the primary's copy must leave, which is possible only after the handover
}

// Plan is the result for an Input.
type Plan struct {
	tableVersion     uint64                            // version of the partition map for which the targets were computed
	changes          []*kringv1.ChangePartitionCommand // the changes to decide now
	desiredPrimaries []PrimaryWish                     // all planned handovers; Handovers chooses the ones to request now
	futureFollowers  map[ring.NodeID][]uint32          // see Planner.FutureFollowers
	moveCounts       Counts
	nodeTargets      []ring.NodeTarget // the final copies of each node, sorted by node
	staleness        staleness         // whether the targets still fit

	settings         ring.Settings
	partitionWeights ring.Weights // the weights for which the targets were computed
	members          []planMember
	byNode           map[ring.NodeID]*planMember
	reachableMembers int     // members that are neither away nor failed
	nodesWithoutRoom nodeSet // more disk space on these nodes may change the targets
	movingPartitions int     // partitions whose target lacks one of their copies
	hasDeferredMoves bool    // it leaves moves to the next plan, because it moves only one copy of a partition
	targets          []partitionTarget
	diffs            []partitionDiff // indexed by partition
	intents          state.Intents
	inputsHash       uint64          // see hashInputs
	heldPartitions   int             // see ring.Target.Held
	forecast         func() forecast // see forecastLaterPlans; only Planner sets it
	membersChanged   bool            // the members have changed since the targets were computed
}

// Counts counts copies, except for droppingPartitions and Ill, which count partitions.
type Counts struct {
	UnderWay           int  // joining
	Begun              int  // start to join with the plan's changes
	Waiting            int  // join later
	Held               int  // join after the end of a pause
	droppingPartitions int  // partitions that drop copies and need no further joiner
	Ill                int  // partitions that lack copies which they can get, or have copies on nodes that are away or failed
	Cramped            bool // a copy does not fit on a node
}

// partitionTarget is the target configuration of one partition.
type partitionTarget struct {
	holders       []ring.Replica
	primary       ring.Replica   // zero: no node has the data
	discounted    []ring.NodeID  // their copies did not count, see discountedCopies
	urgent        bool           // computed from the live copies alone
	bytes         uint64         // the size of a copy for which it was computed
	interim       bool           // several copies are on draining nodes, and only the next plan moves the next one
	deferredMoves int            // copies that later plans move
	group         uint32         // see ring.Placement
	destination   []ring.Replica // see ring.Placement
}

// isSizeOutdated reports whether a partition is clearly larger than when its target was computed. Its copy may then no longer fit.
func (t *partitionTarget) isSizeOutdated(bytes uint64) bool {
	return bytes > t.bytes+t.bytes/8+smallCopyBytes
}

// copyBytesOf returns the size of a copy; 0: unknown.
func (in *Input) copyBytesOf(id ring.PartitionID) uint64 {
	if in.Bytes == nil {
		return 0
	}
	return in.Bytes(id)
}

// staleness says how well a plan's targets still fit the cluster.
type staleness uint8

const (
	targetsFresh    staleness = iota
	targetsOutdated           // the cluster has changed, or a completed plan may need another one: replan when due
	targetsInvalid            // the targets ignore that a partition accepts no writes: replan at once
)

// Make computes the target placement and the next steps towards it.
func Make(in *Input) (*Plan, error) {
	m := &Plan{tableVersion: in.Table.Version, partitionWeights: in.Weights, byNode: make(map[ring.NodeID]*planMember, len(in.Table.Members))}
	m.setMembers(in.Table.Settings, membersOf(in))
	m.intents, m.inputsHash = in.Intents, m.hashInputs()
	if err := m.computeTargets(in); err != nil {
		return nil, err
	}
	m.refresh(in)
	return m, nil
}

// refresh updates the changes, the handovers and the staleness for the current partition map. It is cheap if few
// partitions have changed. If the members have changed, it only re-replicates missing copies until there are new
// targets: the new targets may reverse all other moves.
func (m *Plan) refresh(in *Input) {
	m.staleness = min(m.staleness, targetsOutdated) // outdated targets stay outdated until the next ones
	if members := membersOf(in); !slices.Equal(members, m.members) || m.settings != in.Table.Settings {
		m.staleness, m.membersChanged = targetsOutdated, true
		m.setMembers(in.Table.Settings, members)
	}
	if m.membersChanged || !m.partitionWeights.Equal(&in.Weights) {
		m.staleness = targetsOutdated
	}
	m.intents = in.Intents
	m.refreshDiffs(in)
	m.chooseChanges(in)
	if (m.isIdle() || m.needsNextPlan()) && in.Table.Version != m.tableVersion {
		m.staleness = max(m.staleness, targetsOutdated)
	}
}

// setMembers stores changed members and settings, and discards all diffs. The old targets stay until there are new
// ones. They are then evaluated against the new members.
func (m *Plan) setMembers(settings ring.Settings, members []planMember) {
	m.settings, m.members, m.reachableMembers = settings, members, 0
	clear(m.byNode)
	for i := range members {
		m.byNode[members[i].Node] = &members[i]
		if members[i].standing < ring.StandingAway {
			m.reachableMembers++
		}
	}
	clear(m.diffs)
}

// isComplete reports whether the plan is complete: no copy is joining or about to join or leave, and no handover is planned.
// Copies held by a pause do not count.
func (m *Plan) isComplete() bool {
	return m.isIdle() && len(m.desiredPrimaries) == 0 && m.moveCounts.Waiting == 0 && m.moveCounts.droppingPartitions == 0
}

// isIdle reports whether nothing is in progress or can begin. Steps that are left may wait for ever, so they must not keep
// the next plan from being computed. Among them are the handovers for balance, while a partition is degraded.
func (m *Plan) isIdle() bool {
	canBegin := func(w PrimaryWish) bool { return w.required || m.moveCounts.Ill == 0 }
	return len(m.changes) == 0 && !slices.ContainsFunc(m.desiredPrimaries, canBegin) && m.moveCounts.UnderWay == 0
}

// needsNextPlan reports whether the plan leaves moves to the next one, and half of its own have begun. The next plan then gives
// work to the nodes that would wait for the slowest one. After other plans, it waits: it could cancel a move in progress.
func (m *Plan) needsNextPlan() bool {
	return m.hasDeferredMoves && m.moveCounts.Begun+m.moveCounts.Waiting+m.moveCounts.Held <= m.movingPartitions/2
}

func (m *Plan) computeTargets(in *Input) error {
	t, options := in.Table, m.placementOptions(in)
	planning, urgent := m.planningTable(t, options.Intents)
	addDestinations(in, options.Intents)
	target, err := ring.Plan(planning, options)
	if err != nil {
		return fmt.Errorf("plan: %w", err)
	}
	m.targets = make([]partitionTarget, len(t.Partitions))
	m.diffs = make([]partitionDiff, len(t.Partitions))
	for i := range m.targets {
		placed := &target.Placements[i]
		drops := placed.Drops(&planning.Partitions[i])
		m.targets[i] = partitionTarget{holders: placed.Holders, primary: placed.Lead, deferredMoves: placed.Later,
			group: placed.Group, destination: placed.Destination,
			discounted: options.Intents[ring.PartitionID(i)].Behind,
			urgent:     urgent[ring.PartitionID(i)], bytes: in.copyBytesOf(ring.PartitionID(i)),
			interim: slices.ContainsFunc(placed.Holders, m.isDraining) && slices.ContainsFunc(drops, m.isDraining)}
		m.movingPartitions, m.hasDeferredMoves = m.movingPartitions+min(len(drops), 1), m.hasDeferredMoves || m.targets[i].interim
	}
	m.nodeTargets, m.heldPartitions = target.Nodes, target.Held
	m.hasDeferredMoves = m.hasDeferredMoves || m.movingPartitions > len(m.targets)/2 && slices.ContainsFunc(m.nodeTargets, func(n ring.NodeTarget) bool { return n.Off > 0 })
	m.nodesWithoutRoom = nodeSet{}
	for _, n := range m.nodeTargets {
		if n.Cramped {
			m.nodesWithoutRoom[n.Node] = true
		}
	}
	return m.computeTargetPrimaries(planning, options)
}
