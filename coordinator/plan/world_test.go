package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// world simulates a cluster without a network, disks or a clock. The partition map and the leader's planner are real.
// The nodes do only what these two need. The seed determines all events.
type world struct {
	t         *testing.T
	random    *rand.Rand
	table     *ring.Table
	view      View
	out       map[ring.NodeID]bool
	downFor   map[ring.NodeID]int
	rebalance *kringv1.Rebalance
	held      map[ring.NodeID]bool

	planner   Planner
	preferred PreferredCache
	handovers *Handovers
	catching  map[moveKey]int // looks until the joiner has caught up
	handing   map[ring.PartitionID]int
	looks     int
	names     int
	zones     []string
	capacity  *capacity // nil: nodes have all the time they need, and a joiner catches up after a random delay

	// tamper changes the planner's input, and ruin its output, to test that the checks find broken rules.
	tamper func(in *Input)
	ruin   func(m *Plan)

	left  map[moveKey]bool // replicas that have left a partition since the last event
	began int              // copies that have started to join
	back  int              // those of them that had left without an event since
	wrong []string         // violations of the rules
	log   []string
}

type moveKey struct {
	partition ring.PartitionID
	replica   ring.Replica
}

const (
	outAfterLooks = 60
	maxWrong      = 5
	quietLooks    = 45 // longer than the delays for new targets and handovers
)

func newWorld(t *testing.T, seed uint64, settings ring.Settings, zones []string, nodes int) *world {
	w := &world{
		t: t, random: rand.New(rand.NewPCG(seed, 4)), view: View{}, out: map[ring.NodeID]bool{}, downFor: map[ring.NodeID]int{},
		rebalance: state.WithDefaults(nil), handovers: NewHandovers(), catching: map[moveKey]int{}, handing: map[ring.PartitionID]int{},
		left: map[moveKey]bool{}, zones: zones,
	}
	table := &ring.Table{Version: 1, Settings: settings}
	for range nodes {
		m := w.newMember()
		table = table.WithMember(1, m)
	}
	partitions, err := ring.Initial(settings, table.Members)
	require.NoError(t, err)
	table.Partitions = partitions
	w.table = table
	return w
}

func (w *world) newMember() ring.Member {
	w.names++
	m := ring.Member{
		Node: ring.NodeID(fmt.Sprintf("n%02d", w.names)), Store: 100, Boot: 1, Address: "x", Zone: w.zones[w.random.IntN(len(w.zones))],
		Weight: 100, State: ring.MemberUp,
	}
	w.view[m.Node] = Condition{}
	return m
}

// happened records an event. A copy that returns after an event is no oscillation.
func (w *world) happened(format string, args ...any) {
	clear(w.left)
	w.note(format, args...)
}

func (w *world) note(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%5d ", w.looks)+fmt.Sprintf(format, args...))
}

func (w *world) bad(format string, args ...any) {
	w.note("WRONG "+format, args...)
	w.wrong = append(w.wrong, fmt.Sprintf(format, args...))
}

func (w *world) set(m ring.Member) { w.table = w.table.WithMember(w.table.Version+1, m) }

const lookEvery = 100 * time.Millisecond // like the real leader

func (w *world) now() time.Time { return epochStart.Add(time.Duration(w.looks) * lookEvery) }

// input returns the leader's input for a plan.
func (w *world) input() *Input {
	preferred, err := w.preferred.All(w.table)
	if err != nil {
		preferred = nil
	}
	in := &Input{Table: w.table, View: w.view, Out: w.out, Preferred: preferred, Rebalance: w.rebalance, Held: w.held}
	if w.capacity != nil {
		w.capacity.addTo(in)
	}
	if w.tamper != nil {
		w.tamper(in)
	}
	return in
}

// lookAround runs one look of the leader, and the nodes until the next look.
func (w *world) lookAround() (idle bool) {
	w.looks++
	w.markMembers()
	preferred, err := w.preferred.All(w.table)
	if err != nil {
		preferred = nil
	}
	before := w.table
	for _, c := range Failover(w.table, w.view, preferred) {
		w.decide(c)
	}
	_, err = w.planner.Refresh(w.input(), w.now)
	require.NoError(w.t, err)
	m := w.planner.plan
	if w.ruin != nil {
		w.ruin(m)
	}
	for _, c := range m.changes {
		if w.capacity == nil { // the check knows no batches of small copies
			w.check(c)
		}
		w.decide(c)
	}
	w.handovers.RemoveFinished(w.table, w.now())
	w.handovers.Ask(w.table, m.wishes, m.state.Ill == 0, w.now())
	w.handOver()
	if w.capacity != nil {
		w.capacity.run()
		return w.table == before && len(w.capacity.transfers) == 0 && len(w.handovers.asked) == 0
	}
	w.catchUp()
	return w.table == before && len(w.catching) == 0 && len(w.handovers.asked) == 0
}

// markMembers simulates OutOf and applies StateChanges.
func (w *world) markMembers() {
	for _, c := range StateChanges(w.table, w.view) {
		m := *w.table.Member(ring.NodeID(c.GetNodeId()))
		m.State = ring.MemberState(c.GetState())
		w.set(m)
	}
	out := map[ring.NodeID]bool{}
	for i := range w.table.Members {
		m := &w.table.Members[i]
		if w.view[m.Node].Health != Failed {
			w.downFor[m.Node] = 0
			continue
		}
		w.downFor[m.Node]++
		if w.downFor[m.Node] > outAfterLooks && m.State == ring.MemberDown {
			out[m.Node] = true
			if !w.out[m.Node] {
				w.happened("%s is out", m.Node)
			}
		}
	}
	w.out = out
}

// decide applies a change with the compare-and-set of the coordinators.
func (w *world) decide(c *kringv1.ChangePartitionCommand) {
	desired := ringpb.ToPartition(c.GetDesired())
	next, err := w.table.Change(ring.Epoch(c.GetExpectedEpoch()), desired)
	if err != nil {
		w.bad("refused: %s: %v", c.GetReason(), err)
		return
	}
	w.table = w.table.WithPartition(w.table.Version+1, next)
}

// handOver lets primaries execute the requested handovers after a delay. Failed nodes do not.
func (w *world) handOver() {
	for id, a := range w.handovers.asked {
		p := w.table.Partitions[id].Clone()
		if p.Epoch != a.epoch || w.view[p.Primary.Node].Health == Failed || w.view[a.to.Node].Health == Failed {
			continue
		}
		w.handing[id]++
		if w.handing[id] < 2 {
			continue
		}
		delete(w.handing, id)
		p.Primary, p.Released = a.to, true
		next, err := w.table.Change(p.Epoch, p)
		require.NoError(w.t, err)
		w.table = w.table.WithPartition(w.table.Version+1, next)
	}
}

// catchUp advances the joiners. Live primaries add those that have caught up.
func (w *world) catchUp() {
	for i := range w.table.Partitions {
		p := &w.table.Partitions[i]
		for _, r := range p.Joining {
			k := moveKey{p.ID, r}
			if w.view.lost(w.table, r) || w.view.lost(w.table, p.Primary) || w.table.Member(r.Node).Sidelined {
				continue
			}
			if _, known := w.catching[k]; !known {
				w.catching[k] = 1 + w.random.IntN(12)
			}
			w.catching[k]--
			if w.catching[k] <= 0 {
				w.takeIn(p, r)
				break // the epoch of p has changed
			}
		}
	}
	for k := range w.catching {
		if p := &w.table.Partitions[k.partition]; !p.IsJoining(k.replica) || w.view.lost(w.table, k.replica) {
			delete(w.catching, k)
		}
	}
}

// takeIn applies the change that a primary requests when r has caught up.
func (w *world) takeIn(p *ring.Partition, r ring.Replica) {
	next := p.Clone()
	next.Joining = slices.Clone(Without(next.Joining, r))
	next.InSync = append(slices.Clone(Filter(next.InSync, func(old ring.Replica) bool { return old.Node != r.Node })), r)
	decided, err := w.table.Change(p.Epoch, next)
	require.NoError(w.t, err)
	delete(w.catching, moveKey{p.ID, r})
	w.table = w.table.WithPartition(w.table.Version+1, decided)
}

// settle runs looks until nothing changes, and returns their number.
func (w *world) settle(most int) int {
	return w.settleTo(most, func(m *Plan) bool { return m.stale == fresh && len(m.wishes) == 0 })
}

// quieten is settle for a cluster with failures, where some steps may wait forever.
func (w *world) quieten(most int) { w.settleTo(most, func(*Plan) bool { return true }) }

func (w *world) settleTo(most int, rests func(m *Plan) bool) int {
	w.t.Helper()
	start, idle := w.looks, 0
	for idle < quietLooks {
		idles := w.lookAround()
		if m := w.planner.plan; idles && rests(m) {
			idle++
		} else {
			idle = 0
		}
		if w.looks-start > most {
			w.bad("does not come to rest in %d looks", most)
			break
		}
		if len(w.wrong) >= maxWrong {
			break
		}
	}
	return w.looks - start
}

// verify fails the test if there were violations, and logs the last events.
func (w *world) verify() {
	w.t.Helper()
	if len(w.wrong) == 0 {
		return
	}
	for _, line := range w.log[max(0, len(w.log)-60):] {
		w.t.Log(line)
	}
	require.Empty(w.t, w.wrong)
}
