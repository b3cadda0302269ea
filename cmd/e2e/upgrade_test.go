package e2e

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// upgradable is a cluster of processes. Each member runs the old release until it is upgraded.
type upgradable struct {
	*fixture

	mu       sync.Mutex
	upgraded map[string]bool // members that run this build
}

var rollable = local.TopologySpec{Coordinators: 3, Nodes: 3, Gateways: 2, Partitions: 128}

func startReleased(t *testing.T, from release, spec local.TopologySpec, coordinatorFlags ...string) *upgradable {
	t.Helper()
	released := releasedBinary(t, from)
	kring, err := binary()
	require.NoError(t, err)
	spec.Dir = t.TempDir()
	layout, err := local.NewTopology(spec)
	require.NoError(t, err)
	u := &upgradable{upgraded: map[string]bool{}}
	u.fixture = startLaidOut(t, spec.Dir, layout, local.Processes{
		Binary: kring, LogDir: filepath.Join(spec.Dir, "logs"), Env: resources.SharedMachineEnv(len(layout.Members)),
		AdaptCommand: func(m local.Member, c *local.Command) {
			u.mu.Lock()
			defer u.mu.Unlock()
			if !u.upgraded[m.ID] {
				c.Binary = released
			}
			if m.Role == local.Coordinator {
				c.Args = append(c.Args, coordinatorFlags...)
			}
		},
	})
	return u
}

// use selects the old release or this build for the next start of a member.
func (u *upgradable) use(id string, old bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.upgraded[id] = !old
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

// replace restarts a member with the old release or this build, and does not wait for it.
func (u *upgradable) replace(t *testing.T, id string, old bool) {
	t.Helper()
	if u.Running(id) {
		require.NoError(t, u.Stop(id))
	}
	u.use(id, old)
	require.NoError(t, u.Start(id))
}

// killAndUpgrade kills all members, and starts them with this build.
func (u *upgradable) killAndUpgrade(t *testing.T) {
	t.Helper()
	for _, m := range u.Topology().Members {
		require.NoError(t, u.Kill(m.ID))
		u.use(m.ID, false)
	}
	require.NoError(t, u.StartAll())
	u.waitHealthy(t)
	require.EqualValues(t, clusterlevel.Floor, u.level(t))
}

func (u *upgradable) level(t *testing.T) uint32 {
	t.Helper()
	c, err := u.rest[0].Cluster(t.Context())
	require.NoError(t, err)
	if c.Level == nil { // the first release reports none
		return 0
	}
	return c.Level.Level
}

// awaitLog waits until the log of a member matches a pattern.
func (u *upgradable) awaitLog(t *testing.T, id, pattern string) {
	t.Helper()
	await.Until(t, id+" logs "+pattern, func() bool {
		log, err := os.ReadFile(filepath.Join(u.logs, id+".log"))
		require.NoError(t, err)
		return regexp.MustCompile(pattern).Match(log)
	})
}

func (u *upgradable) awaitExit(t *testing.T, id string) {
	t.Helper()
	await.Until(t, id+" has stopped", func() bool { return !u.Running(id) })
}

// TestUpgradeAndBack restarts one member at a time under load. No request may fail.
func TestUpgradeAndBack(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	u := startReleased(t, newestRelease(t), rollable)
	u.underLoad(t, 0, false, "c1", "n1", "c2", "n2", "g2")
	if clusterlevel.Floor < clusterlevel.Newest {
		_, err := u.rest[1].RaiseLevel(t.Context(), clusterlevel.Newest)
		require.Regexp(t, "older release|is not known", err, "c3 and n3 are")
	}
	u.underLoad(t, 1, false, "c3", "n3", "g1")
	u.underLoad(t, 1, true, "g1", "n3", "c3")
	u.underLoad(t, 0, true, "g2", "n2", "n1", "c2", "c1")
	require.EqualValues(t, clusterlevel.Floor, u.level(t))
}

// TestUpgradeRaisesALevelThatWasLeftLow begins with the previous release, whose operator has never raised the level.
func TestUpgradeRaisesALevelThatWasLeftLow(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	u := startReleased(t, newestRelease(t), rollable, "--bootstrap-level=3")
	u.underLoad(t, 0, false, "c1", "c2", "c3", "n1")
	require.EqualValues(t, clusterlevel.Floor, u.level(t))
}

func TestUpgradeOfAKilledCluster(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	for _, from := range []release{firstRelease(t), releaseNamed(t, firstWithStandbys), newestRelease(t)} {
		t.Run(from.name, func(t *testing.T) {
			t.Parallel()
			u, n := startReleased(t, from, rollable), keyCount(t)
			require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return u.putInTheEnd(ctx, i, 0) }))
			if from.level < clusterlevel.Floor {
				u.rollByMistake(t)
				u.readAll(t, 1, n, 0)
			}
			require.Equal(t, from.level, u.level(t), "the level in .ci/releases.txt")
			u.killAndUpgrade(t)
			u.readAll(t, 0, n, 0)
			u.audit(t, n)
			code, _ := u.kring(t, "txn", "put", "a", "1", "put", "b", "2")
			require.Zero(t, code)

			_, err := u.rest[0].RaiseLevel(t.Context(), 0)
			require.NoError(t, err)
			if from.level == clusterlevel.Newest { // no level shuts the release out
				return
			}
			for _, id := range []string{"n1", "c1"} {
				u.replace(t, id, true)
				u.awaitExit(t, id)
				u.awaitLog(t, id, "start (it with )?a newer release|needs-a-newer-release|kring-settings")
				u.replace(t, id, false)
				u.waitHealthy(t)
			}
		})
	}
}

// rollByMistake upgrades one member of each role beside a release that is too old, and then undoes that.
func (u *upgradable) rollByMistake(t *testing.T) {
	t.Helper()
	status := func(id, path string) int {
		m, _ := u.Topology().Member(id)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, m.Endpoint()+path, http.NoBody)
		require.NoError(t, err)
		req.Header.Set("Request-Timeout", "1.5") // the gateway's periodic jobs run meanwhile
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		return resp.StatusCode
	}
	for _, id := range []string{"c1", "n1", "g2"} {
		u.replace(t, id, false)
		u.awaitLog(t, id, clusterlevel.UpgradeAdvice)
		switch id {
		case "n1":
			u.awaitExit(t, id)
		case "g2":
			require.Equal(t, http.StatusServiceUnavailable, status(id, api.KeysPath+"/k"))
			fallthrough
		default:
			require.Equal(t, http.StatusServiceUnavailable, status(id, "/readyz"))
		}
		u.replace(t, id, true)
		u.waitHealthy(t)
	}
}

// firstWithStandbys is a release whose standbys have no record among their keys.
const firstWithStandbys = "0.7.0"

func TestUpgradeOfAnOldStandby(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	from := releaseNamed(t, firstWithStandbys)
	spec := local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 8}
	source, standby, old := startReleased(t, from, spec), startReleased(t, from, spec), releasedBinary(t, from)
	p := &standbyPair{source: operate(t, source.fixture), standby: operate(t, standby.fixture), target: t.TempDir()}
	const n = 100
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return source.putInTheEnd(ctx, i, 0) }))
	p.backup = startDaemon(t, "", p.source.env, old, "backup", p.target, "--continuous")
	p.backup.awaitSaying(t, "is complete")
	p.follower = startDaemon(t, "", p.standby.env, old, "restore", p.target, "--follow")
	p.sync(t)

	p.follower.kill(t)
	standby.killAndUpgrade(t)
	p.startFollower(t)
	p.sync(t)
	p.backup.stop(t)
	source.killAndUpgrade(t)
	p.startBackup(t)
	p.sync(t)
	require.NotContains(t, p.follower.said(t), "load a backup again")
	p.follower.stop(t)
	p.standby.ok(t, "restore", p.target, "--promote")
	standby.readAll(t, 0, n, 0)
	p.standby.ok(t, "put", "k", "v")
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
