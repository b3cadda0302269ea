package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/cmd/internal/admin"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const loopback = "127.0.0.1:0"

// testCluster is a cluster of a coordinator and three nodes in this process. The values of its keys never change.
type testCluster struct {
	t      *testing.T
	dir    string
	join   string
	client *client.Client
	nodes  map[string]*running
	fs     map[string]vfs.FS // file system by node id; nil: the system's
}

type running struct {
	*Member
	cancel context.CancelFunc
	ended  chan error
}

func (c *testCluster) common(id string) CommonConfig {
	return CommonConfig{ID: id, ClusterName: "test", Gossip: loopback, Join: []string{c.join}, Logger: slog.New(slog.DiscardHandler)}
}

func (c *testCluster) run(m *Member) *running {
	ctx, cancel := context.WithCancel(context.Background())
	r := &running{Member: m, cancel: cancel, ended: make(chan error, 1)}
	go func() { r.ended <- m.Run(ctx) }()
	return r
}

func (c *testCluster) start(id string) {
	c.t.Helper()
	// A node that replaces its directory listens again. Meanwhile, another connection could take a port that the system has chosen.
	ports, err := freeport.Find(1)
	require.NoError(c.t, err)
	listen := fmt.Sprintf("127.0.0.1:%d", ports[0])
	m, err := NewNode(NodeConfig{CommonConfig: c.common(id), Data: filepath.Join(c.dir, id), Listen: listen, FS: c.fs[id]})
	require.NoError(c.t, err)
	c.nodes[id] = c.run(m)
}

// end waits until a node has ended, forgets it, and returns its error.
func (c *testCluster) end(id string) error {
	c.t.Helper()
	ended := c.nodes[id].ended
	await.Until(c.t, id+" has ended", func() bool { return len(ended) > 0 })
	delete(c.nodes, id)
	return <-ended
}

const testKeys, testValueBytes = 300, 700

// testValue returns a value that cannot be compressed.
func testValue(i int) []byte {
	b := make([]byte, testValueBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(b) // never fails
	return b
}

func newTestCluster(t *testing.T, fs map[string]vfs.FS) *testCluster {
	c := &testCluster{t: t, dir: t.TempDir(), nodes: make(map[string]*running), fs: fs}
	common := c.common("c1")
	common.Join = nil
	coordinator, err := NewCoordinator(CoordinatorConfig{
		CommonConfig: common, Data: filepath.Join(c.dir, "c1"), Listen: loopback, Raft: loopback,
		BootstrapCoordinators: 1, BootstrapNodes: 3, Partitions: 16, Replicas: 3, MinInSync: 2,
	})
	require.NoError(t, err)
	c.join = coordinator.Gossip()
	leader := c.run(coordinator)
	t.Cleanup(func() { leader.cancel(); require.NoError(t, <-leader.ended) })
	t.Cleanup(func() { // stop all nodes at once: none is left to take over partitions
		for _, n := range c.nodes {
			n.cancel()
		}
		for id := range c.nodes {
			require.NoError(t, c.end(id))
		}
	})
	for _, id := range []string{"n1", "n2", "n3"} {
		c.start(id)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c.client, err = client.Open(ctx, client.Config{
		Timeout: time.Minute, Seeds: client.StaticSeeds(coordinator.GRPC()), Logger: slog.New(slog.DiscardHandler), DialOptions: identity.Security{}.DialOptions(),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.client.Close()) })
	for i := range testKeys {
		_, err := c.client.Put(t.Context(), fmt.Append(nil, i), testValue(i))
		require.NoError(t, err)
	}
	return c
}

// check reads every key and expects the value that was written.
func (c *testCluster) check() {
	c.t.Helper()
	for i := range testKeys {
		got, err := c.client.Get(c.t.Context(), fmt.Append(nil, i))
		require.NoError(c.t, err)
		require.Equal(c.t, testValue(i), got.Value)
	}
}

// store returns the id of a node's store from the partition map.
func (c *testCluster) store(id string) ring.StoreID {
	return c.client.Table().Member(ring.NodeID(id)).Store
}

// healthy waits until all copies are in sync and equal. It reads every key before each check.
func (c *testCluster) healthy() {
	c.t.Helper()
	await.Until(c.t, "all copies are in sync and alike", func() bool {
		c.check()
		t := c.client.Table()
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if len(p.InSync) != 3 || len(p.Joining) > 0 {
				return false
			}
			for _, r := range p.InSync {
				if !t.Holds(r) {
					return false
				}
			}
		}
		return c.copiesAgree()
	})
}

func (c *testCluster) copiesAgree() bool {
	digests, copies := make(map[uint32]uint64), 0
	for _, n := range c.client.CountCopies(c.t.Context()) {
		if n.Err != nil {
			return false
		}
		for _, one := range n.Copies {
			if d, ok := digests[one.Partition]; ok && d != one.Digest {
				return false
			}
			digests[one.Partition] = one.Digest
			copies++
		}
	}
	return copies == 3*16
}

// restart stops a node and starts it again. The stop writes its data to tables, and the start begins with empty caches.
func (c *testCluster) restart(id string) {
	c.t.Helper()
	c.nodes[id].cancel()
	require.NoError(c.t, c.end(id))
	c.start(id)
	await.Until(c.t, id+" is ready", c.nodes[id].Ready)
}

// damage flips a bit in every 1000 bytes of a node's tables.
func (c *testCluster) damage(id string) {
	c.t.Helper()
	await.Until(c.t, "the data of "+id+" are in tables", func() bool {
		tables, bytes := c.tables(id), 0
		for _, b := range tables {
			bytes += len(b)
		}
		return bytes > testKeys*testValueBytes
	})
	for name, b := range c.tables(id) {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		require.NoError(c.t, err)
		for at := 500; at < len(b); at += 1000 {
			_, err = f.WriteAt([]byte{b[at] ^ 4}, int64(at))
			require.NoError(c.t, err)
		}
		require.NoError(c.t, f.Close())
	}
}

// tables returns the contents of a node's table files by name. It skips files that the node deletes meanwhile.
func (c *testCluster) tables(id string) map[string][]byte {
	names, err := filepath.Glob(filepath.Join(c.dir, id, "data", "*.sst"))
	require.NoError(c.t, err)
	files := make(map[string][]byte)
	for _, name := range names {
		if b, err := os.ReadFile(name); err == nil {
			files[name] = b
		}
	}
	return files
}

// TestDamagedWhileRunning flips bits throughout the tables of two running nodes. Reads and audits find the damage, and no
// client receives a wrong value. Both nodes repair themselves with the stores that they have.
func TestDamagedWhileRunning(t *testing.T) {
	slowtest.Mark(t)
	c := newTestCluster(t, nil)
	before := map[string]ring.StoreID{"n1": c.store("n1"), "n2": c.store("n2")}
	for id := range before {
		c.restart(id)
	}
	for id := range before {
		c.damage(id)
	}
	c.healthy()
	for id, store := range before {
		require.Equal(t, store, c.store(id))
		require.Empty(t, c.nodes[id].ended)
	}
	await.Until(t, "both nodes count repairs", func() bool {
		states := c.client.Check(t.Context(), false)
		return states[0].State.GetRepaired() > 0 && states[1].State.GetRepaired() > 0
	})
}

// TestSyncFailsWhileRunning checks that a failed sync ends the process at once with the reason, and that the next start
// continues with the same directory.
func TestSyncFailsWhileRunning(t *testing.T) {
	slowtest.Mark(t)
	trouble := errors.New("the disk is on fire")
	var fail atomic.Bool
	fs := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if fail.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSyncTo) {
			return trouble
		}
		return nil
	}))
	c := newTestCluster(t, map[string]vfs.FS{"n3": fs})
	before := c.store("n3")
	fail.Store(true)
	put := make(chan error, 1)
	go func() { // the writes wait until n3 is removed from the in-sync set
		for i := range testKeys {
			if _, err := c.client.Put(t.Context(), fmt.Append(nil, i), testValue(i)); err != nil {
				put <- err
				return
			}
		}
		put <- nil
	}()
	err := c.end("n3")
	require.ErrorIs(t, err, trouble)
	require.ErrorContains(t, err, filepath.Join(c.dir, "n3"))
	require.ErrorContains(t, err, "start the node again")
	require.NoError(t, <-put)
	require.NoFileExists(t, filepath.Join(c.dir, "n3", "QUARANTINED"))
	c.check()

	fail.Store(false)
	c.start("n3")
	c.healthy()
	require.Equal(t, before, c.store("n3"))
}

// stubborn is a store whose Close is the function close.
type stubborn struct {
	store.Store
	close func() error
}

func (s stubborn) Close() error { return s.close() }

func TestHungDiskIsLeftBehind(t *testing.T) {
	release := make(chan struct{})
	var closing sync.WaitGroup
	closing.Add(1)
	n := &nodeRunner{
		config: NodeConfig{Data: "/data"}, diskTimeout: time.Millisecond,
		disk: stubborn{close: func() error { defer closing.Done(); <-release; return nil }},
	}
	err := n.closeDisk()
	require.ErrorIs(t, err, errDiskHung)
	require.ErrorContains(t, err, "/data")
	require.NoError(t, n.closeDisk(), "once")
	close(release)
	closing.Wait()
}

// TestSyncFailsWhenClosed checks that closeDisk reports a failed sync, and that the directory can be opened again.
func TestSyncFailsWhenClosed(t *testing.T) {
	var fail atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if fail.Load() && op.Kind == errorfs.OpFileSyncData && strings.Contains(op.Path, "log") {
			return errors.New("the disk is on fire")
		}
		return nil
	}))
	n := &nodeRunner{
		config: NodeConfig{Data: "/data", FS: fs, CommonConfig: CommonConfig{ID: "n1", Logger: slog.New(slog.DiscardHandler)}}, diskTimeout: time.Minute,
	}
	require.NoError(t, n.openDisk())
	fail.Store(true)
	require.ErrorContains(t, n.closeDisk(), "on fire")
	fail.Store(false)
	require.NoError(t, n.openDisk(), "it is as it was")
	require.NoError(t, n.closeDisk())
}

// TestDamagedWhenTheNodeIsMade checks damage that the opening of the store did not find. The replication protocol finds
// it when it reads the recovered log.
func TestDamagedWhenTheNodeIsMade(t *testing.T) {
	m := newMember(&CommonConfig{ID: "n1", Logger: slog.New(slog.DiscardHandler)})
	n := &nodeRunner{
		config: NodeConfig{Data: "/data", FS: vfs.NewMem(), CommonConfig: CommonConfig{ID: "n1", Logger: slog.New(slog.DiscardHandler)}},
		member: m, registry: admin.NewRegistry(), diskTimeout: time.Minute,
	}
	require.NoError(t, n.openDisk())
	n.disk, m.gossip = storetest.Rotten{Store: n.disk}, new(gossip.Gossip)
	listener, err := net.Listen("tcp", loopback)
	require.NoError(t, err)
	n.address = listener.Addr().String()
	err = n.openFirstNode(listener)
	require.ErrorIs(t, err, store.ErrCorrupt)
	require.True(t, isDamaged(err))
	require.Nil(t, n.currentNode())
	require.False(t, n.ready())
	require.NoError(t, errors.Join(listener.Close(), n.closeDisk()))
	require.True(t, isDamaged(n.openDisk()), "it is marked")
}

// TestNodeIsLeftBehind checks that a node that waits for a stopped disk does not keep the process alive.
func TestNodeIsLeftBehind(t *testing.T) {
	release, returned := make(chan struct{}), make(chan struct{})
	stopped := make(chan error, 1)
	trouble := errors.New("no space")
	stopped <- trouble
	err := runOrAbandon(func() error { defer close(returned); <-release; return nil }, stopped, time.Millisecond)
	require.ErrorIs(t, err, trouble)
	require.ErrorIs(t, err, store.ErrClosed)
	close(release)
	<-returned

	stopped <- trouble
	ended := errors.New("ended unexpectedly")
	require.Equal(t, ended, runOrAbandon(func() error { return ended }, stopped, time.Minute), "the node says more")
}

func TestCaches(t *testing.T) {
	for bytes, want := range map[int64][2]int64{
		0: {32 << 20, 32 << 20}, 100 << 20: {50 << 20, 50 << 20}, 70 << 20: {35 << 20, 35 << 20}, 16 << 30: {1 << 30, 15 << 30},
	} {
		values, blocks := cacheSizes(bytes, 0)
		require.Equal(t, want, [2]int64{values, blocks}, "%d", bytes)
	}
}
