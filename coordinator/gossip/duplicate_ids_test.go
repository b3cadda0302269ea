package gossip

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// boot is a live boot of node n1 that was first seen, and has started, this many seconds after noon.
func boot(id uint64, address string, seconds int) Member {
	at := noon.Add(time.Duration(seconds) * time.Second)
	return Member{ID: "n1", Role: RoleNode, Alive: true, BootID: id, Address: address, Started: at, Since: at, addressKnownSince: at}
}

// with returns m after a change.
func with(m Member, change func(*Member)) Member {
	change(&m)
	return m
}

func silent(m *Member) { m.probeFailed = true }
func dead(m *Member)   { m.Alive = false }

func TestPick(t *testing.T) {
	first, copied := boot(1, "a:1", 0), boot(2, "b:1", 100)
	returned := with(first, func(m *Member) { m.clusterDigest, m.addressKnownSince = 7, noon.Add(time.Hour) })
	for name, test := range map[string]struct {
		boots []Member
		want  uint64
	}{
		"a copy never displaces the running process":     {[]Member{first, copied}, 1},
		"also if its clock is behind":                    {[]Member{first, with(copied, func(m *Member) { m.Started = noon.Add(-time.Hour) })}, 1},
		"back after a cut, beside an empty directory":    {[]Member{returned, copied}, 1},
		"an empty directory replaces an ended process":   {[]Member{with(returned, silent), copied}, 2},
		"a restart with a new address":                   {[]Member{with(first, silent), copied}, 2},
		"a restart whose former process is known dead":   {[]Member{with(first, dead), copied}, 2},
		"a restart at the same address":                  {[]Member{first, boot(3, "a:1", 200)}, 3},
		"a restart at the same address, beside a copy":   {[]Member{first, copied, boot(3, "a:1", 200)}, 3},
		"seen at the same moment: the earlier start":     {[]Member{boot(2, "b:1", 0), with(first, func(m *Member) { m.Started = noon.Add(-time.Hour) })}, 1},
		"all are dead: the newest start":                 {[]Member{with(first, dead), with(copied, dead)}, 2},
		"none answers: gossip may know better than ping": {[]Member{with(first, silent), with(copied, silent)}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, test.want, pickActiveInstance(test.boots).BootID)
			for i, j := 0, len(test.boots)-1; i < j; i, j = i+1, j-1 {
				test.boots[i], test.boots[j] = test.boots[j], test.boots[i]
			}
			require.Equal(t, test.want, pickActiveInstance(test.boots).BootID, "the order does not matter")
		})
	}
}

// viewWith returns the view of the process with the boot ID self.
func viewWith(boots ...Member) *view {
	v := newView(testLogger(), nil)
	for _, m := range boots {
		v.instances[memberName(m.Role, m.ID, m.BootID)] = m
	}
	return v
}

func TestClashes(t *testing.T) {
	first, later := boot(1, "a:1", 0), boot(2, "b:1", 100)
	for name, test := range map[string]struct {
		answered []uint64
		want     []string // other addresses; nil: no clash
	}{
		"both run":                           {[]uint64{1, 2}, []string{"b:1"}},
		"the copy has ended again":           {[]uint64{1}, []string{"b:1"}},
		"an ordinary restart elsewhere":      {[]uint64{2}, nil},
		"both have ended; gossip learns it ": {nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			v := viewWith(first, later)
			answered := map[uint64]liveness{}
			for _, id := range test.answered {
				answered[id] = processRunning
			}
			changes := v.subscribe()
			v.applyProbeResults(99, noon, v.duplicateInstances(), answered)
			clash, found := v.clashes[first.key()]
			require.Equal(t, test.want != nil, found)
			require.Equal(t, test.want, clash.Others)
			if found {
				require.Equal(t, "a:1", clash.Address)
				require.Len(t, changes.C, 1, "subscribers are notified")
			}
		})
	}
}

// TestTheCopyYields: both processes know of each other. Only the copy concludes that it must end.
func TestTheCopyYields(t *testing.T) {
	const cluster = 7
	in := func(m *Member) { m.clusterDigest = cluster }
	both := map[uint64]liveness{1: processRunning, 2: processRunning}
	for name, test := range map[string]struct {
		self, other Member // as self sees them
		yields      bool
	}{
		"the copy":                 {with(boot(2, "b:1", 100), in), with(boot(1, "a:1", 0), func(m *Member) { in(m); m.Since = noon.Add(101 * time.Second) }), true},
		"the one that ran before":  {with(boot(1, "a:1", 0), in), with(boot(2, "b:1", 100), in), false},
		"both start, the later":    {with(boot(2, "b:1", 2), in), with(boot(1, "a:1", 0), in), true},
		"both start, the earlier":  {with(boot(1, "a:1", 0), in), with(boot(2, "b:1", 2), in), false},
		"with an empty directory":  {boot(2, "b:1", 2), with(boot(1, "a:1", 0), in), false},
		"beside one of no cluster": {with(boot(2, "b:1", 2), in), boot(1, "a:1", 0), false},
	} {
		t.Run(name, func(t *testing.T) {
			v := viewWith(test.self, test.other)
			v.clusterDigest = test.self.clusterDigest
			g := &Gossip{view: v, config: Config{ID: "n1", Role: RoleNode}}
			named := memberName(RoleNode, "n1", test.other.BootID)
			v.instances[named] = with(test.other, func(m *Member) { m.clusterDigest = 0 }) // gossip may deliver old metadata first
			v.applyProbeResults(test.self.BootID, noon, v.duplicateInstances(), both)
			_, displaced := g.Displaced()
			require.False(t, displaced)
			v.instances[named] = test.other
			changes := v.subscribe()
			v.applyProbeResults(test.self.BootID, noon, v.duplicateInstances(), both)
			_, displaced = g.Displaced()
			require.Equal(t, test.yields, displaced)
			require.Equal(t, test.yields, len(changes.C) == 1, "the coordinator hears of it")
		})
	}
}

func TestClustersWithOneNameStayApart(t *testing.T) {
	t.Parallel()
	of := func(cluster, id string, join ...string) func(*Config) {
		return func(c *Config) { named(id, join...)(c); c.ClusterID = cluster }
	}
	a := start(t, of("A", "c1"))
	b := start(t, of("B", "c1"))
	both := start(t, func(c *Config) { // the mistake: a new member with the addresses of two clusters
		c.ID, c.Role, c.Join, c.GRPCAddress, c.RaftAddress = "g1", RoleGateway, []string{a.Addr(), b.Addr()}, "", ""
	})
	for _, p := range []*peer{a, b} {
		until(t, p.Gossip, "the new member", alive("c1", "g1"))
	}
	require.NoError(t, both.SetCluster("A"))
	until(t, b.Gossip, "the member that chose the other cluster", alive("c1"))
	until(t, a.Gossip, "its own member", alive("c1", "g1"))
	until(t, both.Gossip, "its own cluster", func(m map[string]Member) bool { return m["c1"].Address == a.Addr() })
	for _, p := range []*peer{a, b} {
		own, ok := p.Member(RoleCoordinator, "c1")
		require.True(t, ok)
		require.Equal(t, p.Addr(), own.Address)
		require.Zero(t, own.Rivals)
		require.Empty(t, p.Clashes())
	}
	await.Until(t, "it does not join the other cluster again", func() bool { return b.view.isForeignAddress(a.Addr()) })
	require.Error(t, both.SetCluster("B"), "a process never changes its cluster")
	require.Equal(t, "A", both.ClusterID())
}

func TestElsewhere(t *testing.T) {
	t.Parallel()
	a := start(t, named("c1"))
	b := start(t, named("c2", a.Addr()))
	until(t, a.Gossip, "c2", alive("c1", "c2"))
	_, runs := a.Elsewhere(RoleCoordinator, "c2", "127.0.0.1:5001")
	require.False(t, runs, "it is at this address itself")
	_, runs = a.Elsewhere(RoleCoordinator, "c3", "127.0.0.1:1")
	require.False(t, runs)
	b.kill()
	_, runs = a.Elsewhere(RoleCoordinator, "c2", "127.0.0.1:1")
	require.False(t, runs, "gossip may not know yet that it has ended")
}
