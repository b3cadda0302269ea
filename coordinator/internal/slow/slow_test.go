package slow

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// cluster simulates the reports of nodes, second by second, and decides what the detector proposes.
type cluster struct {
	t        *testing.T
	scribe   *statetest.Scribe
	detector Detector
	second   int
	status   map[ring.NodeID]Status // absent: Present
	// change alters the report of a healthy node, in which every peer answers within 2 ms. nil: nothing.
	change func(by string, d *kringv1.Delays, load *kringv1.Load)
	begun  []*kringv1.Sideline
	moves  map[ring.NodeID][]*kringv1.TransferProgress
}

func newCluster(t *testing.T, nodes int) *cluster {
	s := statetest.New(t)
	s.Must(statetest.MintCommand(60, 3, 2))
	for i := range nodes {
		s.Must(statetest.RegisterCommand("", statetest.Member(i+1)))
	}
	s.Must(statetest.FormCommand(t, s.State.Table))
	s.Must(state.RaiseLevelTo(ring.NewestLevel))
	c := &cluster{t: t, scribe: s, status: map[ring.NodeID]Status{}}
	c.pass(10)
	return c
}

func (c *cluster) table() *ring.Table { return c.scribe.State.Table }

func (c *cluster) now() time.Time { return time.Unix(1e9+int64(c.second), 0) }

func (c *cluster) statusOf(id ring.NodeID) Status {
	if s, ok := c.status[id]; ok {
		return s
	}
	return Reachable
}

func (c *cluster) report(m *ring.Member) {
	d, load := &kringv1.Delays{SyncMicros: 1000, StallMicros: 500, CpuPercent: 5}, &kringv1.Load{WritesPerSecond: 100}
	for _, peer := range c.table().Members {
		if peer.Node != m.Node && c.statusOf(peer.Node) == Reachable {
			d.Peers = append(d.Peers, &kringv1.Delays_Peer{NodeId: string(peer.Node), AckMicros: 2000, BeaconMicros: 1000, LossPerMillion: 1})
		}
	}
	if c.change != nil {
		c.change(string(m.Node), d, load)
	}
	c.detector.RecordHeartbeat(&kringv1.HeartbeatRequest{
		Id: string(m.Node), Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE, BootCount: m.Boot, Delays: d, Load: load,
		Transfers: c.moves[m.Node],
	}, c.now())
}

func (c *cluster) pass(seconds int) {
	for range seconds {
		c.second++
		in := &Input{Now: c.now(), ClusterTime: c.now(), Table: c.table(), Sidelining: c.scribe.State.Sidelining, Status: map[ring.NodeID]Status{}}
		for _, m := range c.table().Members {
			in.Status[m.Node] = c.statusOf(m.Node)
			if in.Status[m.Node] == Reachable {
				c.report(&m)
			}
		}
		if cmd := c.detector.Evaluate(in); cmd != nil {
			c.decide(cmd)
		}
	}
}

func (c *cluster) decide(cmd *kringv1.SidelineCommand) {
	c.scribe.Keeping(&kringv1.CoordinatorCommand{UnixMillis: c.now().UnixMilli(), Command: &kringv1.CoordinatorCommand_Sideline{Sideline: cmd}})
	if cmd.GetBegin() != nil {
		c.begun = append(c.begun, cmd.GetBegin())
	}
}

func (c *cluster) sidelined() (ids []string) {
	for _, s := range ActiveSidelines(c.table(), c.scribe.State.Sidelining).GetNodes() {
		ids = append(ids, s.GetNodeId())
	}
	return ids
}

// until returns the seconds until exactly these nodes are sidelined.
func (c *cluster) until(ids ...string) (seconds int) {
	c.t.Helper()
	for ; fmt.Sprint(c.sidelined()) != fmt.Sprint(ids); seconds++ {
		require.Less(c.t, seconds, 3600, "sidelined are %v", c.sidelined())
		c.pass(1)
	}
	return seconds
}

// delay adds to what a report says about the peers for which add returns milliseconds.
func delay(d *kringv1.Delays, beacons bool, add func(peer string) int) {
	for _, p := range d.GetPeers() {
		micros := uint32(1000 * add(p.GetNodeId()))
		p.AckMicros += micros
		if beacons {
			p.BeaconMicros += micros
		}
	}
}

func only(id string, millis int) func(string) int {
	return func(peer string) int {
		if peer == id {
			return millis
		}
		return 0
	}
}

func all(millis int) func(string) int { return func(string) int { return millis } }

func slowDisk(id string, millis int) func(string, *kringv1.Delays, *kringv1.Load) {
	return func(by string, d *kringv1.Delays, _ *kringv1.Load) {
		delay(d, false, only(id, millis))
		d.SyncMicros += uint32(1000 * only(id, millis)(by))
	}
}

// stalls makes n3 stand still in every nth second.
func (c *cluster) stalls(millis, every int) func(string, *kringv1.Delays, *kringv1.Load) {
	return func(by string, d *kringv1.Delays, _ *kringv1.Load) {
		switch {
		case c.second%every != 0:
		case by == "n3":
			delay(d, true, all(millis))
			d.StallMicros, d.SyncMicros = uint32(1000*millis), uint32(1000*millis)
		default:
			delay(d, true, only("n3", millis))
		}
	}
}

type change = func(by string, d *kringv1.Delays, load *kringv1.Load)

func TestEachIllnessIsFoundAndNamed(t *testing.T) {
	for name, test := range map[string]struct {
		illness func(c *cluster) change
		cause   string
		within  int
	}{
		"slow disk":   {func(*cluster) change { return slowDisk("n3", 100) }, causeDisk, 3},
		"CPU limit":   {func(c *cluster) change { return c.stalls(50, 1) }, causeCPU, 5},
		"pauses":      {func(c *cluster) change { return c.stalls(250, 2) }, causeCPU, 6},
		"rare pauses": {func(c *cluster) change { return c.stalls(250, 5) }, causeCPU, 40},
		"long link, and no writes": {func(*cluster) change {
			return func(by string, d *kringv1.Delays, _ *kringv1.Load) {
				delay(d, true, func(peer string) int { return only("n3", 100)(peer) + only("n3", 100)(by) })
				for _, p := range d.GetPeers() {
					p.AckMicros = 0
				}
			}
		}, causeNetwork, 3},
		"loss of its own packets": {func(*cluster) change {
			return func(by string, d *kringv1.Delays, _ *kringv1.Load) {
				for _, p := range d.GetPeers() {
					p.LossPerMillion += uint32(only("n3", 50_000)(by))
				}
			}
		}, causeNetwork, 5},
		"slow disk of the only busy primary": {func(*cluster) change {
			return func(by string, d *kringv1.Delays, load *kringv1.Load) {
				slowDisk("n3", 100)(by, d, load)
				for _, p := range d.GetPeers() {
					if by != "n3" {
						p.AckMicros = 0
					}
				}
			}
		}, causeDisk, 9},
	} {
		for _, nodes := range []int{3, 5, 20} {
			t.Run(fmt.Sprint(name, ", ", nodes), func(t *testing.T) {
				c := newCluster(t, nodes)
				c.change = test.illness(c)
				require.LessOrEqual(t, c.until("n3"), test.within)
				c.pass(70)
				require.Len(t, c.begun, 1, "it stays sidelined, and no other node is")
				require.Equal(t, []string{"n3"}, c.sidelined())
				require.Equal(t, test.cause, c.begun[0].GetCause(), c.begun[0].GetReason())
			})
		}
	}
}

func TestNoFalseAlarm(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for name, trouble := range map[string]func(c *cluster, by string, d *kringv1.Delays, load *kringv1.Load){
		"all are slow": func(_ *cluster, _ string, d *kringv1.Delays, _ *kringv1.Load) { delay(d, true, all(300)) },
		"one zone is 2 ms away": func(_ *cluster, by string, d *kringv1.Delays, _ *kringv1.Load) {
			delay(d, true, func(peer string) int { return only("n3", 4)(peer) + only("n3", 4)(by) })
		},
		"one link is slow": func(_ *cluster, by string, d *kringv1.Delays, _ *kringv1.Load) {
			delay(d, true, only(map[string]string{"n1": "n3", "n3": "n1"}[by], 100))
		},
		"one long pause in a minute": func(c *cluster, by string, d *kringv1.Delays, load *kringv1.Load) { c.stalls(1000, 60)(by, d, load) },
		"a busy machine stops each node now and then": func(c *cluster, _ string, d *kringv1.Delays, _ *kringv1.Load) {
			delay(d, true, func(string) int { return 10 + int(random.ExpFloat64()*40) })
		},
		"it receives copies or compacts": func(_ *cluster, by string, d *kringv1.Delays, load *kringv1.Load) {
			slowDisk("n3", 60)(by, d, load)
			d.Chores = by == "n3"
		},
		"acks wait behind the copies that it receives": func(c *cluster, _ string, d *kringv1.Delays, _ *kringv1.Load) {
			c.moves = map[ring.NodeID][]*kringv1.TransferProgress{"n3": {{}}}
			delay(d, true, only("n3", 500))
		},
		"it catches up after a restart": func(c *cluster, by string, d *kringv1.Delays, load *kringv1.Load) {
			if c.second == 11 && by == "n3" {
				c.table().Member("n3").Boot++
			}
			c.moves = nil
			if c.second < 19 {
				c.moves, d.Chores = map[ring.NodeID][]*kringv1.TransferProgress{"n3": {{}}}, by == "n3"
				slowDisk("n3", 50)(by, d, load)
				delay(d, true, only("n3", 500))
			}
		},
		"it has a hot key, and its cores are busy": func(c *cluster, by string, d *kringv1.Delays, load *kringv1.Load) {
			c.stalls(200, 1)(by, d, load)
			if by == "n3" {
				d.CpuPercent, load.ReadsPerSecond = 100, 50_000
			}
		},
		"load begins after a node has failed": func(c *cluster, _ string, d *kringv1.Delays, _ *kringv1.Load) {
			c.status["n2"] = Failed
			if c.second > 14 {
				delay(d, true, all(100))
			}
		},
	} {
		for _, nodes := range []int{3, 5} {
			t.Run(fmt.Sprint(name, ", ", nodes), func(t *testing.T) {
				c := newCluster(t, nodes)
				c.change = func(by string, d *kringv1.Delays, load *kringv1.Load) { trouble(c, by, d, load) }
				c.pass(600)
				require.Empty(t, c.begun)
			})
		}
	}
}

func TestMoreWeightRaisesTheBar(t *testing.T) {
	c := newCluster(t, 9)
	table := *c.table()
	table.Partitions = make([]ring.Partition, 80)
	for i := range table.Partitions { // n1 has four times the copies of the others
		m := table.Members
		table.Partitions[i].InSync = []ring.Replica{m[0].Replica(), m[1+i%4].Replica(), m[5+i%4].Replica()}
	}
	table.Version--
	c.scribe.State.Table = &table
	c.change = slowDisk("n1", 60)
	c.pass(100)
	require.Empty(t, c.begun)
	c.change = slowDisk("n1", 100)
	require.LessOrEqual(t, c.until("n1"), 5)
}

func TestHoldDoublesAtEachRelapse(t *testing.T) {
	c := newCluster(t, 3)
	relapse := func() time.Duration {
		c.change = slowDisk("n3", 100)
		c.until("n3")
		c.change = nil
		return time.Duration(c.until()) * time.Second
	}
	for hold := minHoldDuration; hold <= 2*maxHoldDuration; hold *= 2 {
		require.InDelta(t, min(hold, maxHoldDuration), relapse(), float64(latestReports*time.Second))
	}
	c.pass(int(relapseWindow.Seconds()))
	require.InDelta(t, minHoldDuration, relapse(), float64(latestReports*time.Second), "a long time without trouble is a new start")
}

func TestSlowDiskWithoutWritesStaysSidelined(t *testing.T) {
	c := newCluster(t, 4)
	c.change = slowDisk("n3", 100)
	c.until("n3")
	probe := 100
	c.change = func(by string, d *kringv1.Delays, _ *kringv1.Load) {
		d.SyncMicros = uint32(1000 * only("n3", probe)(by))
		for _, p := range d.GetPeers() {
			p.AckMicros = 0
		}
	}
	c.pass(100)
	require.Equal(t, []string{"n3"}, c.sidelined())
	probe = 20
	require.LessOrEqual(t, c.until(), 20)
}

func TestFailuresCount(t *testing.T) {
	fail := func(c *cluster, id ring.NodeID, how Status, restarts bool, then int) {
		c.status[id] = how
		c.pass(2)
		if m := *c.table().Member(id); restarts {
			m.Boot++
			c.scribe.State.Table = c.table().WithMember(c.table().Version, m)
		}
		delete(c.status, id)
		c.pass(then)
	}
	for name, test := range map[string]struct {
		nodes    []ring.NodeID
		how      Status
		restarts bool
		apart    int
		want     bool
	}{
		"two pauses":           {[]ring.NodeID{"n3", "n3"}, Failed, false, 5, true},
		"two pauses far apart": {[]ring.NodeID{"n3", "n3"}, Failed, false, 30, false},
		"two crashes":          {[]ring.NodeID{"n3", "n3"}, Failed, true, 5, false},
		"three crashes":        {[]ring.NodeID{"n3", "n3", "n3"}, Failed, true, 30, true},
		"clean stops":          {[]ring.NodeID{"n3", "n3", "n3", "n3"}, Stopping, true, 2, false},
		"other nodes fail too": {[]ring.NodeID{"n1", "n3", "n3", "n2", "n1", "n3"}, Failed, false, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3)
			for _, id := range test.nodes {
				fail(c, id, test.how, test.restarts, test.apart)
			}
			require.Equal(t, test.want, len(c.begun) > 0)
			for i := 0; test.want && i < 10; i++ {
				fail(c, "n3", test.how, test.restarts, test.apart)
				require.Equal(t, []string{"n3"}, c.sidelined())
				require.Len(t, c.begun, 1, "it does not return between two failures")
			}
			c.until()
		})
	}
}

func TestWellNodeMakesRoomForASlowOne(t *testing.T) {
	c := newCluster(t, 3)
	c.change = slowDisk("n3", 100)
	c.until("n3")
	c.pass(20)
	c.change = nil
	c.pass(recentReports)
	c.change = slowDisk("n1", 100)
	require.LessOrEqual(t, c.until("n1"), 6)
}

func TestOperatorsDecide(t *testing.T) {
	c := newCluster(t, 3)
	c.change = slowDisk("n3", 100)
	c.until("n3")
	c.decide(&kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_Off{Off: true}})
	c.pass(30)
	require.Empty(t, c.sidelined())
	require.Contains(t, c.detector.SlowNodes()["n3"], "its disk takes 101 ms", "the status still says why")

	c.change = nil
	c.decide(&kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_Begin{Begin: &kringv1.Sideline{NodeId: "n2", Cause: CauseOperator}}})
	c.pass(100)
	c.scribe.ThroughSnapshot()
	require.Equal(t, []string{"n2"}, c.sidelined())
	require.Empty(t, c.detector.SlowNodes())
	c.decide(&kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_End{End: "n2"}, ByOperator: true})
	require.Equal(t, []string{"n2 is no longer sidelined: an operator took it back"}, c.scribe.Said(1))
}

func TestOverdue(t *testing.T) {
	c := newCluster(t, 3)
	c.change = slowDisk("n3", 100)
	c.until("n3")
	c.pass(59)
	require.Empty(t, SidelinedTooLong(c.table(), c.scribe.State.Sidelining, time.Minute, c.now()))
	c.pass(1)
	require.Equal(t, []ring.NodeID{"n3"}, SidelinedTooLong(c.table(), c.scribe.State.Sidelining, time.Minute, c.now()))
}

func TestRoom(t *testing.T) {
	table := &ring.Table{}
	for i, zone := range []string{"a", "a", "b", "b", "c"} {
		table.Members = append(table.Members, ring.Member{Node: ring.NodeID(fmt.Sprint("n", i)), Zone: zone, Sidelined: i == 0})
	}
	require.True(t, CanSideline(table, &table.Members[1]))
	require.False(t, CanSideline(table, &table.Members[2]))
}

func TestReturnWithoutAnObserver(t *testing.T) {
	for _, test := range []struct {
		cause   string
		nodes   int
		returns bool
	}{{causeFailures, 3, true}, {causeNetwork, 2, true}, {causeNetwork, 3, false}} {
		c := newCluster(t, 3)
		c.change = func(_ string, d *kringv1.Delays, _ *kringv1.Load) { d.Peers = nil }
		c.pass(maxReports)
		c.decide(&kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_Begin{Begin: &kringv1.Sideline{NodeId: "n1", Cause: test.cause, HoldMillis: 1000}}})
		table, later := *c.table(), c.now().Add(time.Second)
		table.Members = table.Members[:test.nodes]
		cmd := c.detector.Evaluate(&Input{Now: later, ClusterTime: later, Table: &table, Sidelining: c.scribe.State.Sidelining, Status: map[ring.NodeID]Status{"n1": Reachable}})
		require.Equal(t, test.returns, cmd.GetEnd() == "n1", "%+v", test)
	}
}
