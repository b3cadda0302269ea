package coordinator

import (
	"context"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/consensus"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func voter(id string) raft.Server {
	return raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id + ":1"), Suffrage: raft.Voter}
}

func nonvoter(id string) raft.Server {
	s := voter(id)
	s.Suffrage = raft.Nonvoter
	return s
}

// seen are live coordinators with used disks.
func seen(ids ...string) map[string]gossip.Member {
	out := map[string]gossip.Member{}
	for _, id := range ids {
		out[id] = gossip.Member{ID: id, Alive: true, Disk: gossip.DiskUsed, RaftAddress: id + ":1", GRPCAddress: id + ":2"}
	}
	return out
}

func TestNextVoterStep(t *testing.T) {
	three := []raft.Server{voter("c1"), voter("c2"), voter("c3")}
	four := append(three[:3:3], nonvoter("c4"))
	all := seen("c1", "c2", "c3", "c4")
	with := func(change func(*gossip.Member)) map[string]gossip.Member {
		out := seen("c1", "c2", "c3", "c4")
		m := out["c4"]
		change(&m)
		out["c4"] = m
		return out
	}
	for name, test := range map[string]struct {
		servers  []raft.Server
		leavers  map[string]state.Leaving
		seen     map[string]gossip.Member
		what     voterStepKind
		expected string
	}{
		"nothing to do":                     {three, nil, all, voterNothing, ""},
		"caught up":                         {four, nil, all, voterPromote, "c4"},
		"does not hold everything yet":      {four, nil, with(func(m *gossip.Member) { m.Disk = gossip.DiskCatchingUp }), voterNothing, ""},
		"dead":                              {four, nil, with(func(m *gossip.Member) { m.Alive = false }), voterNothing, ""},
		"elsewhere":                         {four, nil, with(func(m *gossip.Member) { m.RaftAddress = "c5:1" }), voterNothing, ""},
		"removed before it votes":           {four, map[string]state.Leaving{"c4": {}}, all, voterRemove, "c4"},
		"removed":                           {three, map[string]state.Leaving{"c2": {}}, all, voterRemove, "c2"},
		"removed long ago":                  {three, map[string]state.Leaving{"c9": {}}, all, voterNothing, ""},
		"replaced, the new one votes first": {four, map[string]state.Leaving{"c1": {After: "c4"}}, all, voterPromote, "c4"},
		"replaced, the new one is not there": {three, map[string]state.Leaving{"c1": {After: "c4"}}, all, voterNothing,
			""},
		"replaced": {append(three[:3:3], voter("c4")), map[string]state.Leaving{"c1": {After: "c4"}}, all, voterConfirmRemoval, "c1"},
	} {
		got := nextVoterStep(test.servers, test.leavers, test.seen)
		require.Equal(t, test.what, got.kind, name)
		require.EqualValues(t, test.expected, got.server.ID, name)
	}
}

func TestNoMajorityIsGivenAway(t *testing.T) {
	three := []raft.Server{voter("c1"), voter("c2"), voter("c3")}
	for name, test := range map[string]struct {
		servers  []raft.Server
		leavers  map[string]state.Leaving
		alive    []string
		id       string
		force    bool
		expected string
	}{
		"one of three":             {servers: three, alive: []string{"c1", "c2", "c3"}, id: "c3"},
		"the dead one":             {servers: three, alive: []string{"c1", "c2"}, id: "c3"},
		"a living one beside it":   {servers: three, alive: []string{"c1", "c2"}, id: "c2", expected: "of which 1 are alive and 2 must be"},
		"which is forced":          {servers: three, alive: []string{"c1", "c2"}, id: "c2", force: true},
		"the last":                 {servers: three[:1], alive: []string{"c1"}, id: "c1", force: true, expected: "the last coordinator"},
		"of two, both alive":       {servers: three[:2], alive: []string{"c1", "c2"}, id: "c1"},
		"without a vote":           {servers: append(three[:1:1], nonvoter("c2")), alive: []string{"c1"}, id: "c2"},
		"all others are leaving":   {servers: three, leavers: map[string]state.Leaving{"c2": {}, "c3": {}}, alive: []string{"c1", "c2", "c3"}, id: "c1", expected: "the last coordinator"},
		"another is leaving, dead": {servers: three, leavers: map[string]state.Leaving{"c2": {}}, alive: []string{"c1"}, id: "c3"},
	} {
		err := checkQuorumWithout(test.servers, test.leavers, seen(test.alive...), test.id, test.force)
		if test.expected == "" {
			require.NoError(t, err, name)
			continue
		}
		require.ErrorContains(t, err, test.expected, name)
		require.Equal(t, kverr.Conflict, kverr.CodeOf(err), name)
	}
}

func TestWhoMayBeAdded(t *testing.T) {
	servers := []raft.Server{voter("c1"), nonvoter("c2")}
	fresh := func(change func(*gossip.Member)) map[string]gossip.Member {
		m := gossip.Member{ID: "c4", Alive: true, Disk: gossip.DiskFresh, RaftAddress: "c4:1"}
		change(&m)
		return map[string]gossip.Member{"c4": m}
	}
	got, err := checkNewCoordinator("c4", servers, nil, fresh(func(*gossip.Member) {}))
	require.NoError(t, err)
	require.Equal(t, "c4", got.ID)
	got, err = checkNewCoordinator("c2", servers, nil, nil)
	require.NoError(t, err, "it is in")
	require.Empty(t, got.ID)
	many := make([]raft.Server, maxCoordinators)
	for name, test := range map[string]struct {
		servers  []raft.Server
		change   func(*gossip.Member)
		leavers  map[string]state.Leaving
		expected string
	}{
		"not there":      {servers, func(m *gossip.Member) { m.Alive = false }, nil, "no coordinator c4 is reachable"},
		"used":           {servers, func(m *gossip.Member) { m.Disk = gossip.DiskUsed }, nil, "used before"},
		"opening":        {servers, func(m *gossip.Member) { m.Disk = gossip.DiskUnknown }, nil, "does not yet say"},
		"twice":          {servers, func(m *gossip.Member) { m.Rivals = 1 }, nil, "seen twice"},
		"same address":   {servers, func(m *gossip.Member) { m.RaftAddress = "c1:1" }, nil, "of coordinator c1"},
		"was removed":    {servers, func(*gossip.Member) {}, map[string]state.Leaving{"c4": {}}, "ids are not used again"},
		"enough of them": {many, func(*gossip.Member) {}, nil, "are enough"},
	} {
		_, err := checkNewCoordinator("c4", test.servers, test.leavers, fresh(test.change))
		require.ErrorContains(t, err, test.expected, name)
	}
}

// join starts a coordinator with an empty disk that was not part of the bootstrap.
func (c *cluster) join(id string) *process {
	c.t.Helper()
	p := &process{t: c.t, id: id, dir: c.t.TempDir(), grpc: reserve(c.t), raft: reserve(c.t), gossip: reserve(c.t)}
	change := c.processes[0].change
	p.change = func(cfg *Config) { change(cfg); cfg.BootstrapCoordinators = 0 }
	for _, other := range c.processes {
		p.join = append(p.join, other.gossip)
	}
	p.start()
	for _, other := range c.processes {
		await.Until(c.t, other.id+" hears of "+id, func() bool {
			return !other.running() || other.coordinator.gossipCoordinators()[id].Disk == gossip.DiskFresh
		})
	}
	c.processes = append(c.processes, p)
	return p
}

// ended waits until a coordinator has stopped by its own decision, and returns the reason.
func (p *process) ended() error {
	p.t.Helper()
	var err error
	select {
	case err = <-p.done:
	case <-timeout(p.t).Done():
		require.FailNow(p.t, "it did not end: "+p.id)
	}
	require.NoError(p.t, p.talk.Close())
	p.cancel()
	<-p.talkDone
	p.cancel = nil
	return err
}

func (p *process) coordinatorsClient() kringv1.CoordinatorsServiceClient {
	return kringv1.NewCoordinatorsServiceClient(p.conn)
}

// repeat asks until the answer is final.
func repeat[R any](t *testing.T, call func(context.Context) (R, error)) (R, error) {
	t.Helper()
	var resp R
	var final error
	await.Until(t, "a final answer", func() bool {
		var err error
		resp, err = call(timeout(t))
		final = kverr.FromGRPC(err)
		return final == nil || !kverr.Retryable(kverr.CodeOf(final))
	})
	return resp, final
}

func (c *cluster) add(through *process, id string) (*kringv1.AddCoordinatorResponse, error) {
	return repeat(c.t, func(ctx context.Context) (*kringv1.AddCoordinatorResponse, error) {
		return through.coordinatorsClient().AddCoordinator(ctx, &kringv1.AddCoordinatorRequest{Id: id})
	})
}

func (c *cluster) remove(through *process, id string) (*kringv1.RemoveCoordinatorResponse, error) {
	return repeat(c.t, func(ctx context.Context) (*kringv1.RemoveCoordinatorResponse, error) {
		return through.coordinatorsClient().RemoveCoordinator(ctx, &kringv1.RemoveCoordinatorRequest{Id: id})
	})
}

// allVote waits until every running coordinator has its vote. Until then, there may be no leader if another one is
// unreachable.
func (c *cluster) allVote() {
	c.t.Helper()
	await.Until(c.t, "all have their votes", func() bool {
		for _, p := range c.processes {
			if p.running() && !p.coordinator.consensus.HasVote() {
				return false
			}
		}
		return true
	})
}

// voters waits until exactly these coordinators vote, according to the leader.
func (c *cluster) voters(ids ...string) {
	c.t.Helper()
	var got []string
	await.Until(c.t, "the voters", func() bool {
		resp, err := c.leader().coordinatorsClient().ListCoordinators(timeout(c.t), &kringv1.ListCoordinatorsRequest{})
		if err != nil {
			return false
		}
		got = nil
		for _, s := range resp.GetCoordinators() {
			if s.GetVoter() {
				got = append(got, s.GetId())
			}
		}
		return len(got) == len(ids) && func() bool {
			for i := range ids {
				if got[i] != ids[i] {
					return false
				}
			}
			return true
		}()
	})
}

// TestCoordinatorsAreAdded extends one coordinator to three without a stop. New ones vote only once they hold all
// decisions.
func TestCoordinatorsAreAdded(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 2)
		c.form(2)
		c2 := c.join("c2")
		_, err := c.add(c.processes[0], "c9")
		require.Equal(t, kverr.NotFound, kverr.CodeOf(err))
		await.Until(t, "c2 is seen", func() bool {
			resp, err := c.processes[0].coordinatorsClient().ListCoordinators(timeout(t), &kringv1.ListCoordinatorsRequest{})
			require.NoError(t, err)
			all := resp.GetCoordinators()
			return len(all) == 2 && all[1].GetId() == "c2" && !all[1].GetMember() && all[1].GetAlive()
		})
		require.NoError(t, c2.talk.SetDisk(gossip.DiskUsed))
		await.Until(t, "c1 believes that the directory of c2 was used", func() bool {
			return c.processes[0].coordinator.gossipCoordinators()["c2"].Disk == gossip.DiskUsed
		})
		_, err = c.processes[0].coordinatorsClient().AddCoordinator(timeout(t), &kringv1.AddCoordinatorRequest{Id: "c2"})
		statetest.Refused(t, kverr.Unavailable, kverr.FromGRPC(err)) // c2 itself knows better
		require.NoError(t, c2.talk.SetDisk(gossip.DiskFresh))
		resp, err := c.add(c.processes[0], "c2")
		require.NoError(t, err)
		require.Equal(t, []string{"2 coordinators survive the loss of 0, as 1 would: use an odd number"}, resp.GetWarnings())
		_, err = c.add(c.processes[0], "c2")
		require.NoError(t, err, "to ask again does no harm")
		c.voters("c1", "c2")
		require.True(t, c2.coordinator.consensus.HasVote())
		c3 := c.join("c3")
		resp, err = c.add(c2, "c3") // any coordinator accepts the request
		require.NoError(t, err)
		require.Empty(t, resp.GetWarnings())
		c.voters("c1", "c2", "c3")
		c.formed()
		c.allVote()

		// The new coordinators count: without the first one, the others continue. An added one finds its state in its
		// directory.
		c.processes[0].halt()
		_, err = newNode(3).register(t, c3)
		require.NoError(t, err)
		c2.halt()
		c.processes[0].start()
		c2.start()
		c.allReady()
		require.NotNil(t, c.leader().coordinator.mapFeed.table().Member("n3"))
	})
}

// TestCoordinatorsAreRemoved removes coordinators, including the leader. A removed one stops, and its directory is
// refused from then on.
func TestCoordinatorsAreRemoved(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		c.form(2)
		c.allVote()
		leader := c.leader()
		resp, err := c.remove(c.followers()[0], leader.id)
		require.NoError(t, err)
		require.Len(t, resp.GetWarnings(), 1)
		require.ErrorContains(t, leader.ended(), "was removed from the cluster's coordinators")
		require.FileExists(t, leader.dir+"/REMOVED")
		_, err = consensus.OpenDisk(leader.dir, leader.id, testLogger(leader.id), nil)
		require.ErrorContains(t, err, "was removed from the cluster's coordinators")
		_, err = c.remove(c.leader(), leader.id)
		require.NoError(t, err, "to ask again does no harm")
		_, err = c.add(c.leader(), leader.id)
		require.ErrorContains(t, err, "ids are not used again")
		_, err = newNode(3).register(t, c.leader())
		require.NoError(t, err)

		// Of two coordinators, neither can decide alone, so both must run when one is removed.
		left := c.followers()[0]
		last := c.leader()
		left.halt()
		await.Until(t, "no leader", func() bool { return last.coordinator.consensus.Leader() == "" })
		left.start()
		c.allReady()
		_, err = c.remove(last, left.id)
		require.NoError(t, err)
		require.ErrorContains(t, left.ended(), "was removed")
		c.voters(last.id)
		_, err = c.remove(last, last.id)
		require.ErrorContains(t, err, "the last coordinator")
	})
}

// TestRemovedWhileAway removes a coordinator while it is stopped. After its restart it learns this from the others, and
// does not disturb them.
func TestRemovedWhileAway(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		c.form(2)
		c.allVote()
		away := c.followers()[0]
		away.halt()
		await.Until(t, "its death is known", func() bool {
			return !c.leader().coordinator.gossipCoordinators()[away.id].Alive
		})
		other := c.followers()[0]
		_, err := c.remove(c.leader(), other.id)
		require.ErrorContains(t, err, "of which 1 are alive and 2 must be")
		_, err = c.remove(c.leader(), away.id)
		require.NoError(t, err)
		await.Until(t, "it is out", func() bool {
			servers, err := c.leader().coordinator.consensus.Servers()
			return err == nil && len(servers) == 2
		})
		away.start()
		require.ErrorContains(t, away.ended(), "was removed from the cluster's coordinators")
		c.allReady()
	})
}

// TestCoordinatorIsReplaced replaces a dead coordinator. The new one is added first, and only then is the old one
// removed.
func TestCoordinatorIsReplaced(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		c.form(2)
		c.allVote()
		old := c.followers()[0]
		old.halt()
		c.join("c4")
		replace := func(oldID, newID string) error {
			_, err := repeat(t, func(ctx context.Context) (*kringv1.ReplaceCoordinatorResponse, error) {
				return c.leader().coordinatorsClient().ReplaceCoordinator(ctx, &kringv1.ReplaceCoordinatorRequest{OldId: oldID, NewId: newID})
			})
			return err
		}
		require.Equal(t, kverr.NotFound, kverr.CodeOf(replace("c9", "c4")))
		await.Until(t, "c4 is seen", func() bool { return replace(old.id, "c4") == nil })
		want := []string{"c4"}
		for _, id := range []string{"c3", "c2", "c1"} {
			if id != old.id {
				want = append([]string{id}, want...)
			}
		}
		c.voters(want...)
		require.NoError(t, replace(old.id, "c4"), "to ask again does no harm")
		events, err := c.leader().coordinatorsClient().ListCoordinators(timeout(t), &kringv1.ListCoordinatorsRequest{})
		require.NoError(t, err)
		for _, s := range events.GetCoordinators() {
			require.True(t, !s.GetMember() || s.GetAppliedIndex() > 0, s.GetId())
		}
	})
}
