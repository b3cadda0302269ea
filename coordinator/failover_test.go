package coordinator

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// listener returns the heartbeats of a leader that has listened since epochStart, with the default settings.
func listener() *heartbeatTracker {
	h := newHeartbeatTracker(DefaultSilentAfter, DefaultHungAfter, DefaultMinDiskFree)
	h.startListening(epochStart)
	return h
}

// beats sends a heartbeat of each node every 200 ms, including both ends of the period.
func beats(t *testing.T, h *heartbeatTracker, from, to int, change func(*kringv1.HeartbeatRequest), nodes ...int) {
	t.Helper()
	for at := from; at <= to; at += 200 {
		for _, n := range nodes {
			req := beatOf(n, 1)
			if change != nil {
				change(req)
			}
			require.NoError(t, h.recordHeartbeat(req, after(at)))
		}
	}
}

func silentPeers(ids ...string) func(*kringv1.HeartbeatRequest) {
	return func(r *kringv1.HeartbeatRequest) { r.SilentPeers = ids }
}

// nodesThatAre lists the nodes with health h.
func nodesThatAre(h plan.Health, v plan.View) []string {
	out := []string{}
	for id, c := range v {
		if c.Health == h {
			out = append(out, string(id))
		}
	}
	slices.Sort(out)
	return out
}

// TestHealth classifies n1, one of four nodes.
func TestHealth(t *testing.T) {
	none := []string{}
	n1 := []string{"n1"}
	for name, test := range map[string]struct {
		happens func(t *testing.T, h *heartbeatTracker)
		gossip  func(ring.NodeID) bool
		down    bool // its state in the partition map
		at      int
		failed  []string
		suspect []string
	}{
		"all are heard": {
			happens: func(t *testing.T, h *heartbeatTracker) { beats(t, h, 0, 10000, nil, 1, 2, 3, 4) },
			at:      10000, failed: none, suspect: none,
		},
		"gossip alone": {
			happens: func(t *testing.T, h *heartbeatTracker) { beats(t, h, 0, 10000, nil, 1, 2, 3, 4) },
			gossip:  gossipDead, at: 10000, failed: none, suspect: none,
		},
		"a new leader has heard no node yet": {
			gossip: gossipDead, at: 0, failed: none, suspect: []string{"n1", "n2", "n3", "n4"},
		},
		"a new leader counts from its own beginning": {
			happens: func(t *testing.T, h *heartbeatTracker) { beats(t, h, 0, 600, nil, 2, 3, 4) },
			gossip:  gossipDead, at: 740, failed: none, suspect: n1,
		},
		"a new leader after a full timeout": {
			happens: func(t *testing.T, h *heartbeatTracker) { beats(t, h, 0, 600, nil, 2, 3, 4) },
			gossip:  gossipDead, at: 760, failed: n1, suspect: none,
		},
		"silent, gossip vouches for it": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 2, 3, 4)
				beats(t, h, 0, 7200, nil, 1)
			},
			at: 10000, failed: none, suspect: n1,
		},
		"silent for a moment, dead by gossip": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 2, 3, 4)
				beats(t, h, 0, 9600, nil, 1)
			},
			gossip: func(id ring.NodeID) bool { return id != "n1" }, at: 10000, failed: none, suspect: n1,
		},
		"silent and dead by gossip": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 2, 3, 4)
				beats(t, h, 0, 9200, nil, 1)
			},
			gossip: func(id ring.NodeID) bool { return id != "n1" }, at: 10000, failed: n1, suspect: none,
		},
		"silent and unreachable for one other": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 9200, nil, 1, 2, 3, 4)
				beats(t, h, 9400, 10000, nil, 2, 3)
				beats(t, h, 9400, 10000, silentPeers("n1"), 4)
			},
			at: 10000, failed: n1, suspect: none,
		},
		"the word of one that is silent itself": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 9200, nil, 1, 2, 3)
				beats(t, h, 0, 9000, silentPeers("n1"), 4)
				beats(t, h, 9400, 10000, nil, 2, 3)
			},
			at: 10000, failed: none, suspect: []string{"n1", "n4"},
		},
		"unreachable for one other, a moment's silence": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 9400, nil, 1, 2, 3, 4)
				beats(t, h, 9600, 10000, silentPeers("n1"), 4)
				beats(t, h, 9600, 10000, nil, 2, 3)
			},
			at: 10000, failed: none, suspect: n1,
		},
		"hung, and gossips on": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 2, 3, 4)
				beats(t, h, 0, 6800, nil, 1)
			},
			at: 10000, failed: n1, suspect: none,
		},
		"heard, and one other cannot reach it": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 1, 2, 3)
				beats(t, h, 0, 10000, silentPeers("n1"), 4)
			},
			at: 10000, failed: none, suspect: none,
		},
		"heard, and two of three others cannot reach it, not for long": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 1, 2)
				beats(t, h, 0, 7000, nil, 3, 4)
				beats(t, h, 7200, 10000, silentPeers("n1"), 3, 4)
			},
			at: 10000, failed: none, suspect: none,
		},
		"heard, and two of three others have not reached it for long": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 1, 2)
				beats(t, h, 0, 10000, silentPeers("n1"), 3, 4)
			},
			at: 10000, failed: n1, suspect: none,
		},
		"it says the same of them": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, silentPeers("n2", "n3", "n4"), 1)
				beats(t, h, 0, 10000, silentPeers("n1"), 2, 3, 4)
			},
			at: 10000, failed: n1, suspect: none,
		},
		"reports with a break": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 1, 2)
				beats(t, h, 0, 10000, func(r *kringv1.HeartbeatRequest) { r.SilentPeers = []string{"n1"} }, 3, 4)
				beats(t, h, 10200, 10200, nil, 3, 4)
				beats(t, h, 10400, 12000, silentPeers("n1"), 3, 4)
				beats(t, h, 10200, 12000, nil, 1, 2)
			},
			at: 12000, failed: none, suspect: none,
		},
		"the disk hangs": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 2, 3, 4)
				beats(t, h, 0, 10000, func(r *kringv1.HeartbeatRequest) { r.DiskProgress, r.DiskWaiting = 7, true }, 1)
			},
			at: 10000, failed: n1, suspect: none,
		},
		"the disk is slow": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 2, 3, 4)
				progress := uint64(0)
				beats(t, h, 0, 10000, func(r *kringv1.HeartbeatRequest) { progress++; r.DiskProgress, r.DiskWaiting = progress/12, true }, 1)
			},
			at: 10000, failed: none, suspect: none,
		},
		"the disk has nothing to do": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 2, 3, 4)
				beats(t, h, 0, 10000, func(r *kringv1.HeartbeatRequest) { r.DiskProgress = 7 }, 1)
			},
			at: 10000, failed: none, suspect: none,
		},
		"down by the table, under a new leader": {
			happens: func(t *testing.T, h *heartbeatTracker) { beats(t, h, 0, 600, nil, 2, 3, 4) },
			down:    true, at: 740, failed: none, suspect: n1,
		},
		"down by the table and still silent": {
			happens: func(t *testing.T, h *heartbeatTracker) { beats(t, h, 0, 800, nil, 2, 3, 4) },
			down:    true, at: 800, failed: n1, suspect: none,
		},
		"down by the table and heard again": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 10000, nil, 2, 3, 4)
				beats(t, h, 10000, 10000, nil, 1)
			},
			down: true, at: 10000, failed: none, suspect: none,
		},
		"the leader itself was stopped for a while": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 2000, nil, 1, 2, 3, 4)
				h.recordLoopGap(after(2100), after(10000))
			},
			gossip: gossipDead, at: 10400, failed: none, suspect: []string{"n1", "n2", "n3", "n4"},
		},
		"the leader was kept from listening for a moment": {
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 2000, nil, 1, 2, 3, 4)
				h.recordLoopGap(after(2100), after(2600))
			},
			gossip: gossipDead, at: 2700, failed: none, suspect: none,
		},
		"the leader is kept from listening again and again": { // a dead node must be found anyway
			happens: func(t *testing.T, h *heartbeatTracker) {
				beats(t, h, 0, 0, nil, 1)
				for at := 0; at < 4000; at += 800 {
					beats(t, h, at, at+200, nil, 2, 3, 4)
					h.recordLoopGap(after(at+200), after(at+600))
				}
				beats(t, h, 4000, 4000, nil, 2, 3, 4)
			},
			gossip: gossipDead, at: 4000, failed: n1, suspect: none,
		},
	} {
		t.Run(name, func(t *testing.T) {
			table := statetest.Formed(t).State.Table
			if test.down {
				m := table.Members[0]
				m.State = ring.MemberDown
				table = table.WithMember(table.Version+1, m)
			}
			h := listener()
			if test.happens != nil {
				test.happens(t, h)
			}
			if test.gossip == nil {
				test.gossip = gossipAlive
			}
			v := h.healthView(table, test.gossip, after(test.at))
			require.Equal(t, test.failed, nodesThatAre(plan.Failed, v), "failed")
			require.Equal(t, test.suspect, nodesThatAre(plan.Suspect, v), "suspect")
			for id, c := range v {
				require.Equal(t, c.Health == plan.Healthy, c.Why == "", "%s: %q", id, c.Why)
			}
		})
	}
}

// TestALoneReporterBringsNobodyDown: two nodes report each other, and nothing shows which one is cut off.
func TestALoneReporterBringsNobodyDown(t *testing.T) {
	s := statetest.New(t)
	require.NoError(t, s.Apply(statetest.MintCommand(16, 2, 1)))
	for i := range 2 {
		require.NoError(t, s.Apply(statetest.RegisterCommand("", statetest.Member(i+1))))
	}
	require.NoError(t, s.Apply(statetest.FormCommand(t, s.State.Table)))
	h := listener()
	beats(t, h, 0, 10000, silentPeers("n2"), 1)
	beats(t, h, 0, 10000, silentPeers("n1"), 2)
	require.Empty(t, nodesThatAre(plan.Failed, h.healthView(s.State.Table, gossipAlive, after(10000))))
}

// TestReportsAboutAnEarlierStart: n1 was dead for long and starts again. Its peers need a moment to reach it, and report
// it until then.
func TestReportsAboutAnEarlierStart(t *testing.T) {
	s := statetest.Formed(t)
	h := listener()
	beats(t, h, 0, 12000, silentPeers("n1"), 2, 3, 4)
	again := statetest.Member(1)
	again.BootCount = 2
	require.NoError(t, s.Apply(statetest.RegisterCommand(s.State.Table.Settings.ClusterID, again)))
	h.recordRegistration(&kringv1.RegisterRequest{Member: again}, after(12000))
	serves := func(from, to int) {
		for at := from; at <= to; at += 200 {
			req := beatOf(1, 2)
			require.NoError(t, h.recordHeartbeat(req, after(at)))
		}
		beats(t, h, from, to, silentPeers("n1"), 2, 3, 4)
	}
	serves(12200, 13000)
	require.Empty(t, nodesThatAre(plan.Failed, h.healthView(s.State.Table, gossipAlive, after(13000))))
	serves(13200, 23000)
	require.Equal(t, []string{"n1"}, nodesThatAre(plan.Failed, h.healthView(s.State.Table, gossipAlive, after(23000))), "still cut off")
}

func TestFollowerClassifiesNoNodes(t *testing.T) {
	table := statetest.Formed(t).State.Table
	h := newHeartbeatTracker(DefaultSilentAfter, DefaultHungAfter, 0)
	require.Nil(t, h.healthView(table, gossipDead, after(100000)))
	h.startListening(epochStart)
	beats(t, h, 0, 0, nil, 1, 2, 3, 4)
	h.stopListening()
	require.Nil(t, h.healthView(table, gossipDead, after(100000)))
	require.Empty(t, plan.StateChanges(table, nil))
}

func TestNewRolesAreForThoseThatCanTakeThem(t *testing.T) {
	table := statetest.Formed(t).State.Table
	h := listener()
	beats(t, h, 0, 0, func(r *kringv1.HeartbeatRequest) { r.Leaving = true }, 1)
	beats(t, h, 0, 0, func(r *kringv1.HeartbeatRequest) { r.Load = &kringv1.Load{DiskFreeBytes: DefaultMinDiskFree - 1} }, 2)
	beats(t, h, 0, 0, func(r *kringv1.HeartbeatRequest) { r.Load = &kringv1.Load{DiskFull: true, DiskFreeBytes: 1 << 40} }, 3)
	beats(t, h, 0, 0, func(r *kringv1.HeartbeatRequest) { r.Load = &kringv1.Load{DiskFreeBytes: 1 << 40} }, 4)
	v := h.healthView(table, gossipAlive, after(10))
	may := func(f func(*ring.Member) bool) (out []bool) {
		for i := range table.Members {
			out = append(out, f(&table.Members[i]))
		}
		return out
	}
	require.Equal(t, []bool{false, false, false, true}, may(v.MayBePrimary))
	require.False(t, v[table.Members[0].Node].Full, "not known is not full")

	// A restart is a new process: what the previous one reported no longer counts.
	m := statetest.Member(1)
	m.BootCount = 2
	h.recordRegistration(&kringv1.RegisterRequest{Member: m}, after(20))
	restarted := table.Members[0]
	restarted.Boot = 2
	v = h.healthView(table.WithMember(table.Version+1, restarted), gossipAlive, after(30))
	require.True(t, v.MayBePrimary(&restarted))
}

func TestCoordinatorsThatWereSetBack(t *testing.T) {
	table := statetest.Formed(t).State.Table
	h := listener()
	ahead := func(r *kringv1.HeartbeatRequest) { r.PartitionsAhead, r.TableVersion = 3, table.Version }
	beats(t, h, 0, 2800, ahead, 1, 2)
	beats(t, h, 0, 2800, nil, 3, 4)
	none, copies := h.nodesAheadOfTable(table, after(2900))
	require.Empty(t, none, "a node may learn of a decision before it has the table")
	require.Zero(t, copies)
	beats(t, h, 3000, 3000, nil, 2)
	beats(t, h, 3000, 6400, ahead, 1)
	beats(t, h, 3200, 6400, ahead, 2)
	nodes, copies := h.nodesAheadOfTable(table, after(6000))
	require.Equal(t, []string{"n1"}, nodes, "without a break")
	require.Equal(t, 3, copies)
	nodes, _ = h.nodesAheadOfTable(table, after(10_000))
	require.Empty(t, nodes, "who is silent says nothing")
}

// During a join, decisions follow each other so fast that a node always knows some that its partition map lacks.
func TestANodeThatLacksTheNewestMapProvesNoSetBack(t *testing.T) {
	table := statetest.Formed(t).State.Table
	for behind, want := range map[uint64]int{0: 3, 1: 0} {
		h := listener()
		beats(t, h, 0, 6000, func(r *kringv1.HeartbeatRequest) {
			r.PartitionsAhead, r.TableVersion, r.Load = 3, table.Version-behind, &kringv1.Load{}
		}, 1)
		_, copies := h.nodesAheadOfTable(table, after(6000))
		require.Equal(t, want, copies, "the log and the metric, %d versions behind", behind)
		reports, _ := h.healthReports(table, 0, 0, after(6000))
		require.Equal(t, want, reports["n1"].SetBack, "the status, %d versions behind", behind)
	}
}

// TestFailoverUndoesNoAddition: n3 sends no heartbeats, but a primary reaches it.
func TestFailoverUndoesNoAddition(t *testing.T) {
	h, table := listener(), statetest.Formed(t).State.Table
	failover := func(at int) (followers, primaries int) {
		v := h.healthView(table, func(ring.NodeID) bool { return true }, after(at))
		for _, change := range h.dropRemovalsOfReadded(table, plan.Failover(table, v, nil)) {
			if table.Partitions[change.GetDesired().GetId()].Primary.Node == "n3" {
				primaries++
			} else {
				followers++
			}
		}
		return followers, primaries
	}
	beats(t, h, 0, 4000, nil, 1, 2, 4)
	followers, primaries := failover(4000)
	require.NotZero(t, followers)
	require.NotZero(t, primaries)

	h.recordInSyncAdditions(&ring.Partition{}, &ring.Partition{InSync: []ring.Replica{table.Member("n3").Replica()}})
	stillFollowers, stillPrimaries := failover(4000)
	require.Zero(t, stillFollowers, "the primaries would add it again")
	require.Equal(t, primaries, stillPrimaries, "a failed primary is replaced")

	beats(t, h, 4200, 4200, nil, 1, 2, 3, 4)
	failover(4200)
	beats(t, h, 4400, 8000, nil, 1, 2, 4)
	stillFollowers, _ = failover(8000)
	require.Equal(t, followers, stillFollowers, "this is another failure")
}
