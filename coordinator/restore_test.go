package coordinator

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// keeper serves the records of one node at its own address.
type keeper struct {
	kringv1.UnimplementedRecordsServiceServer
	t       *testing.T
	address string

	mu     sync.Mutex
	above  uint64 // the highest TablesAbove of all requests for its cluster; nodes keep it over restarts
	knows  *kringv1.GetRecordsResponse
	server *grpc.Server
	done   chan error
}

func newKeeper(t *testing.T) *keeper {
	t.Helper()
	k := &keeper{t: t, address: reserve(t)}
	t.Cleanup(k.stop)
	return k
}

func (k *keeper) start(knows *kringv1.GetRecordsResponse) {
	k.t.Helper()
	k.knows, k.server, k.done = knows, grpc.NewServer(codec.ServerOptions()...), make(chan error, 1)
	kringv1.RegisterRecordsServiceServer(k.server, k)
	l := listen(k.t, k.address)
	go func() { k.done <- k.server.Serve(l) }()
}

func (k *keeper) stop() {
	if k.server == nil {
		return
	}
	k.server.Stop()
	if err := <-k.done; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		k.t.Error(err)
	}
	k.server = nil
}

func (k *keeper) GetRecords(_ context.Context, req *kringv1.GetRecordsRequest) (*kringv1.GetRecordsResponse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if req.GetClusterId() == k.knows.GetClusterId() {
		k.above = max(k.above, req.GetTablesAbove())
	}
	out := &kringv1.GetRecordsResponse{
		ClusterId: k.knows.GetClusterId(), Member: k.knows.GetMember(), Configurations: k.knows.GetConfigurations(),
		Settings: k.knows.GetSettings(), TableVersion: k.knows.GetTableVersion(), TablesAbove: k.above, Access: k.knows.GetAccess(),
	}
	if req.GetWithTable() {
		out.Table = k.knows.GetTable()
	}
	return out, nil
}

// tell simulates an earlier request of restored coordinators.
func (k *keeper) tell(above uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.above = above
}

// told returns the version up to which the node refuses partition maps.
func (k *keeper) told() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.above
}

// lossy is a cluster of one coordinator and three nodes with records. It makes more decisions after its state was
// backed up.
type lossy struct {
	*cluster
	nodes   []*fakeNode
	keepers []*keeper
	backup  []byte
	before  *ring.Table // partition map at the backup
	last    *ring.Table // last partition map that was decided
}

func newLossy(t *testing.T) *lossy {
	t.Helper()
	l := &lossy{cluster: newCluster(t, 1, 3)}
	l.allReady()
	var stops []func()
	for i := range 3 {
		n, k := newNode(i+1), newKeeper(t)
		n.member.Address = k.address
		_, err := n.register(t, l.processes[0])
		require.NoError(t, err)
		stops = append(stops, n.beat(t, l.cluster))
		l.nodes, l.keepers = append(l.nodes, n), append(l.keepers, k)
	}
	l.formed()
	feed := l.processes[0].coordinator.mapFeed
	l.before, l.backup = feed.table(), l.takeBackup()
	// Each of the first partitions loses a copy and gets another primary.
	for i := range 4 {
		p := feed.table().Partitions[i]
		next := p.Clone()
		next.InSync = next.InSync[:0]
		for _, r := range p.InSync {
			if r != p.Primary {
				next.InSync = append(next.InSync, r)
			}
		}
		next.Primary = next.InSync[0]
		_, err := l.processes[0].coordinator.proposeChanges(sourceOperator, []*kringv1.ChangePartitionCommand{{
			ExpectedEpoch: uint64(p.Epoch), Desired: ringpb.FromPartition(&next), Reason: "a test",
		}})
		require.NoError(t, err)
	}
	for _, stop := range stops {
		stop()
	}
	l.processes[0].halt()
	l.last = feed.table()
	require.Greater(t, l.last.Version, l.before.Version)
	return l
}

func (l *lossy) takeBackup() []byte {
	l.t.Helper()
	b, err := l.backupFrom(l.leader())
	require.NoError(l.t, err)
	return b
}

func (l *lossy) backupFrom(p *process) ([]byte, error) {
	l.t.Helper()
	stream, err := p.coordinatorsClient().Backup(timeout(l.t), &kringv1.BackupRequest{})
	require.NoError(l.t, err)
	var b []byte
	for {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return b, nil
		}
		if err != nil {
			return nil, err
		}
		b = append(b, piece.GetData()...)
	}
}

// records returns what the node with index i knows: its own partitions, and the whole partition map if it has not
// restarted.
func (l *lossy) records(i int, withTable bool) *kringv1.GetRecordsResponse {
	r := &kringv1.GetRecordsResponse{
		ClusterId: l.last.Settings.ClusterID, Member: l.nodes[i].member, Settings: ringpb.FromSettings(l.last.Settings),
	}
	self := ring.NodeID(l.nodes[i].member.GetNodeId())
	for j := range l.last.Partitions {
		for _, p := range []*ring.Partition{&l.last.Partitions[j], &l.before.Partitions[j]} {
			if state.NamesNode(p.InSync, self) {
				r.Configurations = append(r.Configurations, ringpb.FromPartition(p))
				break
			}
		}
	}
	if withTable {
		r.Table, r.TableVersion = ringpb.FromTable(l.last), l.last.Version
	}
	return r
}

// fresh returns a coordinator with an empty directory, which is not started.
func (l *lossy) fresh(id string) *process {
	l.t.Helper()
	first := l.processes[0]
	p := &process{t: l.t, id: id, dir: l.t.TempDir(), grpc: reserve(l.t), raft: reserve(l.t), gossip: reserve(l.t), change: first.change}
	p.join = []string{p.gossip}
	l.processes = append(l.processes, p)
	return p
}

func (l *lossy) config(p *process) RestoreConfig {
	return RestoreConfig{ID: p.id, DataDir: p.dir, RaftAdvertise: p.raft, Logger: testLogger(p.id)}
}

func (l *lossy) waitingFor(p *process) string {
	resp, err := p.client().GetCluster(timeout(l.t), &kringv1.GetClusterRequest{})
	require.NoError(l.t, err)
	require.False(l.t, resp.GetFormed())
	return resp.GetWaitingFor()
}

// adopted waits until the restored coordinator decides again. It compares the partition map with the last one from
// before the restore.
func (l *lossy) adopted(p *process, restores uint16) {
	l.t.Helper()
	await.Until(l.t, "the nodes' word is taken over", func() bool { return p.coordinator.mapFeed.table().Formed() })
	t := p.coordinator.mapFeed.table()
	want := l.last.Settings
	require.Greater(l.t, t.Settings.Revision, want.Revision)
	want.Revision = t.Settings.Revision
	require.Equal(l.t, want, t.Settings)
	require.Greater(l.t, t.Version, l.last.Version)
	for i := range t.Partitions {
		got, want := &t.Partitions[i], &l.last.Partitions[i]
		same := got.Primary == want.Primary && slices.Equal(got.InSync, want.InSync) && slices.Equal(got.Joining, want.Joining)
		require.True(l.t, same, "partition %d: %+v, want %+v", i, got, want)
		require.Equal(l.t, restores, got.Epoch.Restores())
		require.Greater(l.t, got.Epoch, want.Epoch)
	}
}

// TestRestoreOfAnOldBackup: until all nodes have sent their records, the restored coordinator publishes nothing and
// decides nothing. Then it adopts the newest configurations that they know.
func TestRestoreOfAnOldBackup(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		header, _, err := ReadBackup(bytes.NewReader(l.backup))
		require.NoError(t, err)
		require.Equal(t, l.before.Version, header.GetTableVersion())
		p := l.fresh("c7")
		_, err = Restore(l.config(p), bytes.NewReader(l.backup))
		require.NoError(t, err)
		_, err = Restore(l.config(p), bytes.NewReader(l.backup))
		require.ErrorContains(t, err, "is not empty")
		l.keepers[0].start(l.records(0, false)) // the node has restarted
		l.keepers[1].start(l.records(1, false))
		p.start()
		await.Until(t, "it waits for n3", func() bool {
			return bytes.Contains([]byte(l.waitingFor(p)), []byte("the records of n3: these coordinators were restored"))
		})
		_, err = p.client().Register(timeout(t), &kringv1.RegisterRequest{Member: l.nodes[0].member})
		require.Equal(t, kverr.Unavailable, kverr.CodeOf(kverr.FromGRPC(err)))
		_, err = p.client().Locate(timeout(t), &kringv1.LocateRequest{Target: &kringv1.LocateRequest_Partition{Partition: 1}})
		require.Equal(t, kverr.Unavailable, kverr.CodeOf(kverr.FromGRPC(err)), "an old table misleads")
		stream, err := p.coordinatorsClient().Backup(timeout(t), &kringv1.BackupRequest{})
		require.NoError(t, err)
		_, err = stream.Recv()
		require.Equal(t, kverr.Unavailable, kverr.CodeOf(kverr.FromGRPC(err)), "what may be old is not backed up")

		// The coordinator still waits after a restart. Then n3 answers.
		p.halt()
		p.start()
		l.keepers[2].start(l.records(2, true))
		l.adopted(p, 1)
		for _, n := range l.nodes {
			_, err := n.register(t, p)
			require.NoError(t, err, "the same start again")
			n.beat(t, &cluster{t: t, processes: []*process{p}})
		}

		// Restore the same backup again: no epoch is used twice, because the nodes know the last ones.
		l.last = p.coordinator.mapFeed.table()
		p.halt()
		for i, k := range l.keepers {
			k.stop()
			k.start(l.records(i, i == 1))
		}
		again := l.fresh("c8")
		_, err = Restore(l.config(again), bytes.NewReader(l.backup))
		require.NoError(t, err)
		again.start()
		l.adopted(again, 2)
	})
}

func agree(*Rebuilt) error { return nil }

func (l *lossy) waitsFor(p *process, text string) {
	l.t.Helper()
	await.Until(l.t, "it waits: "+text, func() bool { return strings.Contains(l.waitingFor(p), text) })
}

// TestRestoreBesideOldCoordinators: one of the old coordinators still runs, so two groups would decide for the same
// nodes. The restored one does not ask the nodes before the old one is gone.
func TestRestoreBesideOldCoordinators(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		for i, k := range l.keepers {
			k.start(l.records(i, false))
		}
		l.processes[0].start()
		p := l.fresh("c7")
		p.join = []string{l.processes[0].gossip}
		_, err := Restore(l.config(p), bytes.NewReader(l.backup))
		require.NoError(t, err)
		p.start()
		l.waitsFor(p, "the end of c1: these coordinators were restored")
		for _, k := range l.keepers {
			require.Zero(t, k.told(), "its answer would mean that it listens to them no more")
		}
		l.processes[0].halt()
		l.adopted(p, 1)
		for _, k := range l.keepers {
			require.Greater(t, k.told(), l.last.Version)
			require.Less(t, k.told(), p.coordinator.mapFeed.table().Version)
		}
	})
}

// TestRestoreBelowWhatNodesTake: earlier restored coordinators have asked the nodes, with a clock that was ahead.
// Coordinators that start from a backup now would decide partition maps that no node accepts. They report this and
// decide nothing. Coordinators that are rebuilt from the nodes continue above those versions.
func TestRestoreBelowWhatNodesTake(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		var addresses []string
		for i, k := range l.keepers {
			k.start(l.records(i, false))
			addresses = append(addresses, k.address)
		}
		const above = 1 << 60
		l.keepers[1].tell(above)
		p := l.fresh("c7")
		_, err := Restore(l.config(p), bytes.NewReader(l.backup))
		require.NoError(t, err)
		p.start()
		l.waitsFor(p, "nodes know of tables up to version 1152921504606846976, above ")
		require.NotNil(t, p.coordinator.fsm.pendingRestore())
		p.halt()

		p = l.fresh("c8")
		found, err := Rebuild(timeout(t), RebuildConfig{RestoreConfig: l.config(p), Nodes: addresses}, agree)
		require.NoError(t, err)
		require.Zero(t, found.TableVersion, "no node holds a table")
		p.start()
		l.adopted(p, 1)
		require.Greater(t, p.coordinator.mapFeed.table().Version, uint64(above))
	})
}

// TestRestoreOfAnotherClustersBackup restores the backup of one cluster next to the nodes of another. The coordinator
// reports this and decides nothing.
func TestRestoreOfAnotherClustersBackup(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		for i, k := range l.keepers {
			r := l.records(i, false)
			r.ClusterId, r.Settings.ClusterId = "another", "another"
			k.start(r)
		}
		p := l.fresh("c7")
		_, err := Restore(l.config(p), bytes.NewReader(l.backup))
		require.NoError(t, err)
		p.start()
		l.waitsFor(p, "they belong to several clusters: ")
		require.Contains(t, l.waitingFor(p), "n1, n2, n3 of another")
		require.Contains(t, l.waitingFor(p), "the coordinators of "+l.before.Settings.ClusterID)
		require.NotNil(t, p.coordinator.fsm.pendingRestore())
	})
}

// TestRestoreWithoutANode: an operator accepts a node as missing.
func TestRestoreWithoutANode(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		p := l.fresh("c7")
		_, err := Restore(l.config(p), bytes.NewReader(l.backup))
		require.NoError(t, err)
		for i := range 2 {
			l.keepers[i].start(l.records(i, true))
		}
		p.start()
		await.Until(t, "it waits for n3", func() bool { return bytes.Contains([]byte(l.waitingFor(p)), []byte("the records of n3")) })
		status, err := p.client().GetCluster(timeout(t), &kringv1.GetClusterRequest{})
		require.NoError(t, err)
		require.Zero(t, status.GetExpectedCoordinators(), "a restored coordinator runs alone")
		require.Zero(t, status.GetExpectedNodes())
		for _, n := range status.GetNodes() {
			require.Equal(t, n.GetMember().GetNodeId() == "n3", n.GetSuspect(), n.GetMember().GetNodeId())
		}
		_, err = p.coordinatorsClient().AcceptMissing(timeout(t), &kringv1.AcceptMissingRequest{NodeIds: []string{"n3", "n33"}})
		require.Equal(t, kverr.BadRequest, kverr.CodeOf(kverr.FromGRPC(err)))
		require.ErrorContains(t, err, "do not wait for n33")
		_, err = p.coordinatorsClient().AcceptMissing(timeout(t), &kringv1.AcceptMissingRequest{NodeIds: []string{"n3"}})
		require.NoError(t, err)
		l.adopted(p, 1)
		require.Equal(t, ring.MemberDown, p.coordinator.mapFeed.table().Member("n3").State)
		_, err = p.coordinatorsClient().AcceptMissing(timeout(t), &kringv1.AcceptMissingRequest{NodeIds: []string{"n3"}})
		require.Equal(t, kverr.Conflict, kverr.CodeOf(kverr.FromGRPC(err)))
	})
}

// TestRebuildFromTheNodes: all coordinators are lost, there is no backup, and no node has a partition map.
func TestRebuildFromTheNodes(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		p := l.fresh("c7")
		config := RebuildConfig{RestoreConfig: l.config(p)}
		for i, k := range l.keepers {
			config.Nodes = append(config.Nodes, k.address)
			if i != 1 {
				k.start(l.records(i, false))
			}
		}
		refused := func(*Rebuilt) error { return errors.New("a person says no") }
		found, err := Rebuild(timeout(t), config, refused)
		require.ErrorIs(t, err, ErrMissingNodes)
		require.ErrorContains(t, err, "n2 may know newer configurations of partitions")
		require.Equal(t, []string{"n1", "n3"}, found.Answered)
		l.keepers[1].start(l.records(1, false))
		_, err = Rebuild(timeout(t), config, refused)
		require.ErrorContains(t, err, "a person says no")
		require.NoError(t, config.checkEmpty(), "nothing was made")
		found, err = Rebuild(timeout(t), config, agree)
		require.NoError(t, err)
		all := []string{"n1", "n2", "n3"}
		require.Equal(t, &Rebuilt{Settings: l.last.Settings, Nodes: all, Answered: all}, found)
		_, err = Rebuild(timeout(t), config, agree)
		require.ErrorContains(t, err, "is not empty")
		p.start()
		l.adopted(p, 1)

		// Another coordinator is added and gets the same state.
		c2 := l.join("c2")
		_, err = repeat(t, func(ctx context.Context) (*kringv1.AddCoordinatorResponse, error) {
			return p.coordinatorsClient().AddCoordinator(ctx, &kringv1.AddCoordinatorRequest{Id: "c2"})
		})
		require.NoError(t, err)
		l.voters("c2", "c7")
		await.Until(t, "c2 has the table", func() bool { return c2.coordinator.mapFeed.table().Formed() })
	})
}

// TestRebuildFindsNodesByTables: the partition map of one node leads to the others.
func TestRebuildFindsNodesByTables(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		p := l.fresh("c7")
		for i, k := range l.keepers {
			k.start(l.records(i, i == 2))
		}
		found, err := Rebuild(timeout(t), RebuildConfig{RestoreConfig: l.config(p), Nodes: []string{l.keepers[2].address}}, agree)
		require.NoError(t, err)
		require.Equal(t, []string{"n1", "n2", "n3"}, found.Answered)
		p.start()
		l.adopted(p, 1)
	})
}
