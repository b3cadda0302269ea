package coordinator

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// scaleVariable is the environment variable that enables the campaign behind "Scale" in bench/results/scale.md: `make
// scale`. Without it, the same tests run on a cluster so small that they take seconds.
const scaleVariable = "KRING_TEST_SCALE"

// scaleNodes is the environment variable for the number of nodes in the campaign, for a machine that cannot run the
// default of 1,000.
const scaleNodes = "KRING_TEST_SCALE_NODES"

// With scaleRelaxedOption in the value of scaleVariable, the coordinators use these longer times, for a machine that is busy
// with other things. Failovers then take longer too. Heartbeats are less frequent, so their measured cost has to be
// multiplied.
const (
	scaleRelaxedOption       = "patient"
	relaxedRaftTimeout       = 5 * time.Second
	relaxedSilentAfter       = 15 * time.Second
	relaxedHeartbeatInterval = 2 * time.Second
)

// scaleCoordinators, in the value of scaleVariable, limits the campaign to a cluster at rest and the deaths of leaders and
// of one node.
const scaleCoordinators = "coordinators"

// scaleGoal is how long one plan may take at full size, in processor time.
const scaleGoal = time.Second

// scaleSize describes a simulated cluster.
type scaleSize struct {
	nodes, partitions, zones int
	full                     bool // the campaign: its goals apply, and all times are the defaults
	relaxedTimeouts          bool // like full, but with longer times
	failoverOnly             bool // only the parts about coordinators
	runs                     int  // number of runs, of which the fastest counts
	rest, beat               time.Duration
}

func sizeOfScale() scaleSize {
	if v := os.Getenv(scaleVariable); v != "" {
		s := scaleSize{
			nodes: 1000, partitions: 16384, zones: 10, full: true, relaxedTimeouts: strings.Contains(v, scaleRelaxedOption),
			failoverOnly: strings.Contains(v, scaleCoordinators) || strings.Contains(v, "masters"), // its earlier name
			runs:         5, rest: 20 * time.Second,
			beat: DefaultHeartbeatEvery,
		}
		if s.relaxedTimeouts {
			s.beat = relaxedHeartbeatInterval
		}
		if n, err := strconv.Atoi(os.Getenv(scaleNodes)); err == nil {
			s.nodes = n
		}
		return s
	}
	return scaleSize{nodes: 50, partitions: 1024, zones: 5, runs: 1, rest: 2 * time.Second, beat: DefaultHeartbeatEvery}
}

func (s scaleSize) settings() ring.Settings {
	return ring.Settings{
		ClusterID: "k", Partitions: uint32(s.partitions), Replicas: 3, MinInSync: 2, Level: ring.NewestLevel,
	}
}

func (s scaleSize) node(i int) ring.Member {
	return ring.Member{
		Node: ring.NodeID(fmt.Sprintf("n%04d", i)), Store: ring.StoreID(1000 + i), Boot: 1, Address: fmt.Sprintf("10.0.%d.%d:7200", i/256, i%256),
		Zone: fmt.Sprintf("z%d", i%s.zones), Weight: ring.DefaultWeight, State: ring.MemberUp,
	}
}

// table returns the partition map of a cluster that has just formed.
func (s scaleSize) table(t testing.TB) *ring.Table {
	table := &ring.Table{Version: 1, Settings: s.settings()}
	for i := range s.nodes {
		table.Members = append(table.Members, s.node(i))
	}
	partitions, err := ring.Initial(table.Settings, table.Members)
	require.NoError(t, err)
	table.Partitions = partitions
	return table
}

// lose returns the input for a plan after nodes have been down for so long that they are out. Their failover is
// decided.
func lose(t testing.TB, table *ring.Table, which func(*ring.Member) bool) *plan.Input {
	var lost []ring.NodeID
	for i := range table.Members {
		if m := table.Members[i]; which(&m) {
			m.State = ring.MemberDown
			table = table.WithMember(table.Version+1, m)
			lost = append(lost, m.Node)
		}
	}
	in := scaleInput(t, table)
	in.View, in.Out = viewOf(table, plan.Failed, lost...), map[ring.NodeID]bool{}
	for _, id := range lost {
		in.Out[id] = true
	}
	in.Table = decideAll(t, table, plan.Failover(table, in.View, in.Preferred))
	return in
}

// scaleInput returns the input for a plan with healthy members only.
func scaleInput(t testing.TB, table *ring.Table) *plan.Input {
	preferred, err := table.PreferredOwners()
	require.NoError(t, err)
	return &plan.Input{Table: table, View: viewOf(table, plan.Healthy), Preferred: preferred, Rebalance: state.WithDefaults(nil)}
}

// decideAll applies many changes to a large partition map at once.
func decideAll(t testing.TB, table *ring.Table, changes []*kringv1.ChangePartitionCommand) *ring.Table {
	decided := make([]ring.Partition, len(changes))
	for i, c := range changes {
		var err error
		decided[i], err = table.Change(ring.Epoch(c.GetExpectedEpoch()), ringpb.ToPartition(c.GetDesired()))
		require.NoError(t, err, c.GetReason())
	}
	return table.WithPartitions(table.Version+1, decided...)
}

func tenth(m *ring.Member) bool { return m.Node >= "n0010" && m.Node < "n0020" }

// drainTen returns table with ten draining nodes.
func drainTen(table *ring.Table) *ring.Table {
	for i := range table.Members {
		if m := &table.Members[i]; tenth(m) {
			drained := *m
			drained.State = ring.MemberDraining
			table = table.WithMember(table.Version+1, drained)
		}
	}
	return table
}

// TestScalePlans measures new plans, and checks how many copies each one moves.
func TestScalePlans(t *testing.T) {
	s := sizeOfScale()
	table := s.table(t)
	perNode := 3 * s.partitions / s.nodes
	t.Logf("| %d nodes, %d partitions: plan after | ms | ms of CPU | allocations | MiB allocated | copies to make |", s.nodes, s.partitions)
	form := fastestOfRuns(s.runs, func() { _, err := ring.Initial(table.Settings, table.Members); require.NoError(t, err) })
	form.record(t, "the first layout", "")
	preferred := fastestOfRuns(s.runs, func() { _, err := table.PreferredOwners(); require.NoError(t, err) })
	preferred.record(t, "the hash ring, once for each change of members", "")
	for _, c := range []struct {
		name        string
		in          *plan.Input
		least, most int // copies
	}{
		{"no change", scaleInput(t, table), 0, 0},
		{"one node joins", scaleInput(t, table.WithMember(2, s.node(s.nodes))), perNode * 8 / 10, perNode + 1},
		{"one node is out", lose(t, table, func(m *ring.Member) bool { return m.Node == "n0003" }), perNode * 8 / 10, perNode * 12 / 10},
		{"ten nodes are out", lose(t, table, tenth), perNode * 8, perNode * 12},
		{"a zone is out", lose(t, table, func(m *ring.Member) bool { return m.Zone == "z0" }), 0, s.partitions * 3 / s.zones * 12 / 10},
		{"ten nodes drain", scaleInput(t, drainTen(table)), perNode * 8, perNode * 12},
	} {
		var next *plan.Plan
		cost := fastestOfRuns(s.runs, func() {
			var err error
			next, err = plan.Make(c.in)
			require.NoError(t, err)
		})
		copies := 0
		for _, m := range next.List(c.in) {
			if !m.To.IsZero() {
				copies++
			}
		}
		cost.record(t, c.name, fmt.Sprint(copies))
		require.GreaterOrEqual(t, copies, c.least, c.name)
		require.LessOrEqual(t, copies, c.most, c.name)
		if s.full {
			require.Less(t, cost.cpu, scaleGoal, "%s: a plan takes too long", c.name)
		}
	}
}

// TestScalePlanAfterMany measures the plan of a newly elected leader. Many nodes have come back empty, and many others
// are not seen yet, so they get no copies. In this state, a slow search for room could take half a minute in every
// round.
func TestScalePlanAfterMany(t *testing.T) {
	slowtest.Mark(t)
	s := scaleSize{nodes: 700, partitions: 16384, zones: 10}
	table := s.table(t)
	for i := s.nodes; i < 1000; i++ {
		table = table.WithMember(table.Version+1, s.node(i))
	}
	preferred, err := table.PreferredOwners()
	require.NoError(t, err)
	options := ring.PlanOptions{Preferred: preferred}
	for i := range 300 {
		options.Closed = append(options.Closed, s.node(i*7%1000).Node)
	}
	var target *ring.Target
	cost := fastestOfRuns(1, func() { target, err = ring.Plan(table, options) })
	require.NoError(t, err)
	copies, most := 0, 0
	for i := range target.Nodes {
		copies += target.Nodes[i].Copies
		if target.Nodes[i].Node >= s.node(s.nodes).Node {
			most = max(most, target.Nodes[i].Copies)
		}
	}
	require.Equal(t, 3*s.partitions, copies)
	require.Positive(t, most, "nothing for those that came back")
	cost.record(t, "300 nodes return empty, and 300 are unreachable", "")
	require.Less(t, cost.cpu, 5*scaleGoal*raceFactor)
}

// cost is the time and the memory that something took.
type cost struct {
	wall, cpu      time.Duration
	mallocs, bytes uint64
}

// fastestOfRuns runs f several times and returns the lowest value of each cost, because other processes use the machine too.
func fastestOfRuns(runs int, f func()) cost {
	var least cost
	for i := range runs {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		started, used := time.Now(), ownCPU()
		f()
		now := cost{wall: time.Since(started), cpu: ownCPU() - used}
		runtime.ReadMemStats(&after)
		now.mallocs, now.bytes = after.Mallocs-before.Mallocs, after.TotalAlloc-before.TotalAlloc
		if i == 0 {
			least = now
		}
		least = cost{min(least.wall, now.wall), min(least.cpu, now.cpu), min(least.mallocs, now.mallocs), min(least.bytes, now.bytes)}
	}
	return least
}

// record adds a row to the table of plans in bench/results/scale.md.
func (c cost) record(t *testing.T, name, copies string) {
	t.Helper()
	met := "-" // the first layout happens once
	if copies != "" {
		met = sheet.SingleRunCell(c.cpu < scaleGoal)
	}
	sheet.New("scale", "plan after", "ms", "ms of CPU", "allocations", "MiB allocated", "copies to make", "goal met").Row(t, name,
		fmt.Sprintf("%.1f", c.wall.Seconds()*1e3), fmt.Sprintf("%.1f", c.cpu.Seconds()*1e3), fmt.Sprint(c.mallocs),
		fmt.Sprintf("%.1f", float64(c.bytes)/(1<<20)), copies, met)
}
