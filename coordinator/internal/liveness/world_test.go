package liveness

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/slow"
	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

const (
	stepTakes = 500 * time.Millisecond
	outAfter  = 10 * time.Second
	// A world rests if nothing has changed for restsFor, which is longer than every timer of the coordinators and of the model.
	restsFor   = 35 * time.Second
	restWithin = 20 * time.Minute
	quietAfter = 5 * time.Second // from then on, a step takes a second longer, which saves half of the time of a test
)

// shape is the size and the settings of a cluster.
type shape struct {
	nodes, replicas, minInSync int
	zones                      []string // assigned to the nodes in turns; nil: none
}

func (s shape) String() string {
	return fmt.Sprintf("%d nodes,%d of %d copies,zones %s", s.nodes, s.minInSync, s.replicas, strings.Join(s.zones, ""))
}

// world is a cluster with one leading coordinator. The seed determines all events.
type world struct {
	shape
	random *rand.Rand
	now    time.Time
	steps  int
	tick   time.Duration // the time between two steps
	nodes  []*node

	state        *state.State
	index        uint64
	view         plan.View
	planner      plan.Planner
	handovers    *plan.Handovers
	held, wasOut map[ring.NodeID]bool // as in plan.Input

	asked         []*kringv1.ChangePartitionCommand // requested by nodes, and not decided yet
	handoverSteps int                               // the steps that a primary waits before a requested handover
	handing       map[ring.PartitionID]int          // steps that it has waited
	capacity      *capacity                         // nil: nodes have all the time they need, and a joiner catches up after a random delay

	// Ablations replace the planner's clock, and change its input or its output.
	clock  func() time.Time
	tamper func(*plan.Input)
	ruin   func([]*kringv1.ChangePartitionCommand, *[]plan.PrimaryWish)

	sizes   []int64                         // indexed by partition
	load    func(id int) float64            // requests a second at this moment; nil: the leader weighs nothing
	near    map[string]func(id int) float64 // reads a second of the applications in each zone
	weigher weigh.Weigher
	sampled time.Time

	left        map[moveKey]bool // replicas that have left a partition since the last event
	began, back int              // copies that have started to join, and those of them that were in left
	atLastEvent *ring.Table
	handedOver  int
	moved       int64 // bytes

	active time.Time // when data last moved
	wrong  []string
	log    []string
}

type moveKey struct {
	partition ring.PartitionID
	replica   ring.Replica
}

// newWorld returns a world with few and large partitions, so that single copies fill a disk.
func newWorld(s shape, seed uint64) *world {
	return formWorld(s, slices.Repeat([]int64{copyBytes}, partitions), seed)
}

// newFineWorld returns a world with count small partitions, so that shares and limits matter. Its steps are short, so the leader often
// acts on an outdated plan, or during a handover.
func newFineWorld(s shape, count int, seed uint64) *world {
	w := formWorld(s, slices.Repeat([]int64{4 << 10}, count), seed)
	w.tick, w.handoverSteps = 200*time.Millisecond, 1
	return w
}

func formWorld(s shape, sizes []int64, seed uint64) *world {
	w := &world{
		shape: s, sizes: sizes, random: rand.New(rand.NewPCG(seed, 63)), now: time.Unix(1e9, 0), tick: stepTakes,
		state: state.New(), handovers: plan.NewHandovers(), handing: map[ring.PartitionID]int{}, left: map[moveKey]bool{},
	}
	w.clock = func() time.Time { return w.now }
	w.must(statetest.MintCommand(uint32(len(sizes)), uint32(s.replicas), uint32(s.minInSync)))
	w.must(state.RaiseLevelTo(ring.NewestLevel))
	for range s.nodes {
		w.addNode()
	}
	layout, err := ring.Initial(w.table().Settings, w.table().Members)
	if err != nil {
		panic(err)
	}
	form := &kringv1.FormClusterCommand{}
	for i := range layout {
		form.Partitions = append(form.Partitions, ringpb.FromPartition(&layout[i]))
		for _, r := range layout[i].InSync {
			w.node(r.Node).copies[i] = diskCopy{stored: true, current: true}
		}
	}
	w.must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Form{Form: form}})
	w.atLastEvent = w.table()
	return w
}

func (w *world) table() *ring.Table { return w.state.Published() }

func (w *world) note(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%6.1f ", w.now.Sub(time.Unix(1e9, 0)).Seconds())+fmt.Sprintf(format, args...))
}

// happened notes an event. A copy that returns after an event is no oscillation.
func (w *world) happened(format string, args ...any) {
	clear(w.left)
	w.atLastEvent = w.table()
	w.note(format, args...)
}

func (w *world) bad(format string, args ...any) {
	w.note("WRONG "+format, args...)
	w.wrong = append(w.wrong, fmt.Sprintf(format, args...))
}

func (w *world) apply(cmd *kringv1.CoordinatorCommand) state.Result {
	w.index++
	cmd.UnixMillis = w.now.UnixMilli()
	r, known := w.state.Apply(w.index, cmd)
	if !known {
		panic(fmt.Sprint("unknown command ", cmd))
	}
	return r
}

func (w *world) must(cmd *kringv1.CoordinatorCommand) {
	if err := w.apply(cmd).Err; err != nil {
		w.bad("refused: %v", err)
	}
}

// decide applies changes of partitions. The rules of the partition map must allow each.
func (w *world) decide(changes ...*kringv1.ChangePartitionCommand) {
	if len(changes) == 0 {
		return
	}
	for i, c := range w.apply(statetest.ChangesCommand(changes...)).Changes {
		if c.Err != nil {
			w.bad("refused: %s: %v", changes[i].GetReason(), c.Err)
		} else if *verbose {
			w.note("%s: %s", describe(&c.Partition), changes[i].GetReason())
		}
	}
}

func describe(p *ring.Partition) string {
	return fmt.Sprintf("partition %d (primary %s, in sync %s, joining %s)", p.ID, p.Primary.Node, state.NodesOf(p.InSync), state.NodesOf(p.Joining))
}

// step runs one round of the leader, and the nodes until the next round.
func (w *world) step() {
	w.now, w.steps = w.now.Add(w.tick), w.steps+1
	w.view = w.listen()
	w.decide(plan.Failover(w.table(), w.view, preferredOf(w.table()))...)
	if changes := plan.StateChanges(w.table(), w.view); len(changes) > 0 {
		w.must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetMemberStates{
			SetMemberStates: &kringv1.SetMemberStatesCommand{Changes: changes},
		}})
	}
	w.sidelineSlow()
	w.weigh()
	if cmd := state.Regroup(w.table()); cmd != nil {
		w.must(cmd)
	}
	w.planMoves()
	w.endOperations()
	w.runNodes()
}

// sidelineSlow stands for the detector of package slow, which has its own tests.
func (w *world) sidelineSlow() {
	for _, n := range w.nodes {
		m, cmd := w.table().Member(n.id), &kringv1.SidelineCommand{}
		switch {
		case m == nil || !n.runs:
			continue
		case n.slow && !m.Sidelined && slow.CanSideline(w.table(), m):
			cmd.Change = &kringv1.SidelineCommand_Begin{Begin: &kringv1.Sideline{NodeId: string(n.id), Cause: "cpu"}}
		case !n.slow && m.Sidelined:
			cmd.Change = &kringv1.SidelineCommand_End{End: string(n.id)}
		default:
			continue
		}
		w.must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Sideline{Sideline: cmd}})
	}
}

func (w *world) planMoves() {
	t := w.table()
	in := &plan.Input{
		Table: t, View: w.view, Out: w.out(), Preferred: preferredOf(t), Rebalance: weigh.EffectiveLimits(w.state.Control().Rebalance, w.state.Control().Open),
		Bytes: func(id ring.PartitionID) uint64 { return uint64(w.sizes[id]) }, Weights: weigh.ForPlan(w.state.Weights, w.now), Held: w.held,
		Intents: w.state.Intents, Growing: plan.Growing(w.state.Control().Open),
	}
	if !maps.Equal(in.Out, w.wasOut) {
		w.wasOut = in.Out
		w.happened("out: %v", in.Out)
	}
	if w.capacity != nil {
		w.capacity.addTo(in)
	}
	if w.tamper != nil {
		w.tamper(in)
	}
	if _, err := w.planner.Refresh(in, w.clock); err != nil {
		w.bad("no plan: %v", err)
		return
	}
	changes, desiredPrimaries, counts := w.planner.Steps()
	if w.ruin != nil {
		w.ruin(changes, &desiredPrimaries)
	}
	w.handovers.RemoveFinished(t, w.now)
	w.handovers.Ask(t, desiredPrimaries, counts.Ill == 0, w.now)
	w.checkChanges(changes)
	w.decide(changes...)
}

// idle reports whether the plan has no move and no handover left.
func (w *world) idle() bool {
	changes, desiredPrimaries, counts := w.planner.Steps()
	return len(changes)+len(desiredPrimaries)+counts.UnderWay+counts.Waiting == 0
}

func (w *world) remaining() *plan.Remaining {
	l := &plan.Remaining{Control: w.state.Control(), Table: w.table(), Now: w.now}
	w.planner.Tell(l)
	return l
}

func (w *world) endOperations() {
	if len(w.state.Control().Open) == 0 {
		return
	}
	left := w.remaining()
	for _, op := range left.Control.Open {
		switch m := left.Table.Member(ring.NodeID(op.GetNodeId())); {
		case !left.Done(op):
		case m != nil && state.Removes(op):
			w.must(statetest.RemoveCommand(string(m.Node), uint64(m.Store), op.GetId()))
			w.nodes = slices.DeleteFunc(w.nodes, func(n *node) bool { return n.id == m.Node })
		default:
			w.must(statetest.OpChangeCommand(op.GetId(), state.OpDone, ""))
		}
	}
}

// newLeader drops what only a leader knows.
func (w *world) newLeader() {
	w.planner.Forget()
	w.handovers.Forget()
	w.weigher = weigh.Weigher{}
}

// until runs the world until done returns true, or until it rests. It returns the last result of done.
func (w *world) until(done func() bool) bool {
	began := w.now
	w.active = began
	for len(w.wrong) == 0 {
		before := w.index
		if w.now.Sub(w.active) > quietAfter {
			w.now = w.now.Add(2 * stepTakes)
		}
		w.step()
		if w.index != before {
			w.active = w.now
		}
		switch {
		case done():
			return true
		case w.now.Sub(w.active) >= restsFor:
			return false
		case w.now.Sub(began) >= restWithin:
			w.bad("it does not rest")
		}
	}
	return false
}

// pass runs every step of a time.
func (w *world) pass(d time.Duration) {
	for range d / w.tick {
		w.step()
	}
}

func (w *world) rest() { w.until(func() bool { return false }) }

// owners caches the preferred nodes for all worlds, because they cost more than all the rest.
var owners sync.Map

func preferredOf(t *ring.Table) []ring.NodeID {
	var key strings.Builder
	key.WriteString(strconv.Itoa(len(t.Partitions)))
	for i := range t.Members {
		if t.Members[i].State != ring.MemberDraining {
			key.WriteString(string(t.Members[i].Node))
		}
	}
	if known, ok := owners.Load(key.String()); ok {
		return known.([]ring.NodeID)
	}
	preferred, err := t.PreferredOwners()
	if err != nil {
		return nil // all nodes drain
	}
	owners.Store(key.String(), preferred)
	return preferred
}
