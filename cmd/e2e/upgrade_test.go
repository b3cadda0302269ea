package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// upgradable is a cluster of processes. Each member runs the old release until it is upgraded.
type upgradable struct {
	*fixture
	logs string

	mu  sync.Mutex
	old map[string]bool // members that run the old release
	// zonedGateways gives new gateways a zone. The checked load expects all answers from primaries, so it must not run beside near reads.
	zonedGateways bool
}

func startReleased(t *testing.T, from release) *upgradable {
	t.Helper()
	released := releasedBinary(t, from)
	kring, err := binary()
	require.NoError(t, err)
	dir := t.TempDir()
	layout, err := local.NewTopology(local.TopologySpec{Coordinators: 3, Nodes: 3, Gateways: 2, Partitions: 128, Dir: dir})
	require.NoError(t, err)
	u := &upgradable{logs: filepath.Join(dir, "logs"), old: map[string]bool{}}
	for _, m := range layout.Members {
		u.old[m.ID] = true
	}
	runner := local.Processes{
		Binary: kring, LogDir: u.logs, Env: resources.SharedMachineEnv(len(layout.Members)),
		AdaptCommand: func(m local.Member, c *local.Command) {
			u.mu.Lock()
			defer u.mu.Unlock()
			if u.old[m.ID] {
				c.Binary = released
			}
			if zone := threeZones[m.ID]; zone != "" && (m.Role == local.Node || !u.old[m.ID] && u.zonedGateways) {
				c.Args = append(c.Args, "--zone", zone) // so a new gateway has a zone beside old nodes
			}
		},
	}
	u.fixture = startLaidOut(t, dir, layout, runner)
	return u
}

// use selects the old release or this build for the next start of a member.
func (u *upgradable) use(id string, old bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.old[id] = old
}

func (u *upgradable) zoneGateways(zoned bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.zonedGateways = zoned
}

// underLoad restarts members in turn with the old release or this build, while clients use one gateway.
func (u *upgradable) underLoad(t *testing.T, gateway int, old bool, ids ...string) {
	t.Helper()
	u.loaded(t, gateway, "", func(errors func() map[string]uint64) {
		for _, id := range ids {
			u.restart(t, gateway, id, func() { u.use(id, old) })
			t.Logf("%s restarted, old release %v: %v", id, old, errors())
		}
	})
}

func TestUpgradeFromTheFirstRelease(t *testing.T) {
	slowtest.Mark(t)
	testUpgrade(t, firstRelease(t))
}

func TestUpgradeFromTheNewestRelease(t *testing.T) {
	slowtest.Mark(t)
	testUpgrade(t, newestRelease(t))
}

// TestMovesBetweenReleases lets an old and a new node join under load. Each must get copies from both releases.
func TestMovesBetweenReleases(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	released, dir := releasedBinary(t, newestRelease(t)), t.TempDir()
	kring, err := binary()
	require.NoError(t, err)
	layout, err := local.NewTopology(local.TopologySpec{Coordinators: 1, Nodes: 5, Gateways: 1, Partitions: 64, Dir: dir})
	require.NoError(t, err)
	f := startLaidOut(t, dir, layout, local.Processes{
		Binary: kring, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(layout.Members)),
		AdaptCommand: func(m local.Member, c *local.Command) {
			if m.ID == "n1" || m.ID == "n4" {
				c.Binary = released
			}
			expectNodes(layout, c, 2)
		},
	}, "n4", "n5")
	n := keyCount(t)
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return f.putInTheEnd(ctx, i, 0) }))
	load := startLoad(t, f.store, evenMix)
	require.NoError(t, f.Start("n4"))
	require.NoError(t, f.Start("n5"))
	f.waitEven(t, []string{"n1", "n2", "n3", "n4", "n5"})
	requireNoneFailed(t, f.endAndDelete(t, load))
	f.readAll(t, 0, n, 0)
	f.audit(t, n)
	for _, joiner := range []string{"n4", "n5"} {
		log, err := os.ReadFile(filepath.Join(f.logs, joiner+".log"))
		require.NoError(t, err)
		require.Regexp(t, `snapshot taken in.* from=n[14] `, string(log))
		require.Regexp(t, `snapshot taken in.* from=n[235] `, string(log))
	}
}

// testUpgrade upgrades a cluster of a release under load, one member at a time. No request may fail. Members can return
// to that release until the cluster level is raised.
func testUpgrade(t *testing.T, from release) {
	t.Parallel()
	u := startReleased(t, from)
	var before api.Cluster
	require.NoError(t, u.rest[0].JSON(t.Context(), api.ClusterPath, nil, &before))
	if from.level > 0 { // the first release reports no level
		require.Equal(t, from.level, before.Level.Level, "the level in .ci/releases.txt")
	}
	hasNearReads, lower := from.level >= ring.NearLevel, from.level < ring.NewestLevel
	u.zoneGateways(!hasNearReads)
	u.underLoad(t, 0, false, "c1", "n1", "c2", "n2", "g2")
	_, err := u.rest[1].RaiseLevel(t.Context(), ring.NewestLevel)
	if lower {
		require.Regexp(t, "older release|is not known", err, "c3 and n3 are")
	} else {
		require.NoError(t, err, "the cluster has that level")
	}
	u.underLoad(t, 0, true, "n1", "c1") // back to the release
	u.underLoad(t, 0, false, "c3", "n3", "c1", "n1")
	u.underLoad(t, 1, false, "g1")

	require.NoError(t, u.rest[0].JSON(t.Context(), api.ClusterPath, nil, &before)) // the first release tells no level
	if before.Level.Level < ring.AnyKeysLevel {                                    // a later release begins above it
		_, err = u.rest[0].RaiseLevel(t.Context(), ring.AnyKeysLevel-1)
		require.NoError(t, err)
		u.awaitTransaction(t, "{t}a", "{t}b")
		code, out := u.kring(t, "txn", "put", "a", "1", "put", "b", "2")
		require.NotZero(t, code)
		require.Regexp(t, "need cluster level 6: .*kring level raise", out)
	}
	if before.Level.Level < ring.SidelineLevel {
		code, out := u.kring(t, "sideline", "n3")
		require.NotZero(t, code)
		require.Regexp(t, "needs cluster level 7.*kring level raise", out)
	}
	if before.Level.Level < ring.StandingLevel {
		code, out := u.kring(t, "primaries", "--anywhere")
		require.NotZero(t, code)
		require.Regexp(t, "need cluster level 8.*kring level raise", out)
	}

	require.Zero(t, u.zoneReads(t, 0)["follower"], "no follower is asked below the level")
	level, err := u.rest[0].RaiseLevel(t.Context(), 0)
	require.NoError(t, err)
	require.Equal(t, level.Newest, level.Level)
	u.awaitTransaction(t, "a", "b")
	if hasNearReads {
		u.restart(t, 1, "g1", func() { u.zoneGateways(true) })
	}
	u.awaitNearReads(t, 0, func(i int) {
		key := fmt.Append(nil, "near/", i)
		_, err := u.rest[0].Put(t.Context(), key, key, rest.PutOptions{})
		require.NoError(t, err)
		value, err := u.get(t.Context(), 0, key)
		require.NoError(t, err)
		require.Equal(t, key, value)
	})
	if !lower { // no level has shut the release out
		return
	}
	for _, id := range []string{"n1", "c1"} {
		u.refuses(t, id)
		u.old[id] = false
		require.NoError(t, u.Start(id))
		u.waitHealthy(t)
	}
}

// awaitTransaction waits until the members know a cluster level that allows a write of both keys.
func (u *upgradable) awaitTransaction(t *testing.T, a, b string) {
	t.Helper()
	await.Until(t, "a transaction writes "+a+" and "+b, func() bool {
		code, _ := u.kring(t, "txn", "put", a, "1", "put", b, "2")
		return code == 0
	})
}

// refuses starts a member with the old release. The member must exit and log the reason.
func (u *upgradable) refuses(t *testing.T, id string) {
	t.Helper()
	require.NoError(t, u.Stop(id))
	u.mu.Lock()
	u.old[id] = true
	u.mu.Unlock()
	require.NoError(t, u.Start(id))
	select {
	case <-u.Handle(id).Done():
	case <-time.After(healthyWithin):
		require.FailNow(t, id+" of the old release still runs")
	}
	log, err := os.ReadFile(filepath.Join(u.logs, id+".log"))
	require.NoError(t, err)
	require.Regexp(t, "start (it with )?a newer release|needs-a-newer-release", string(log[max(0, len(log)-logTail):]))
}
