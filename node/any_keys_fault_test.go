package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/concern"
)

// moment is a point in the life of an entry on its primary.
type moment string

const (
	logged    moment = "logged" // and neither synced nor sent
	committed moment = "committed"
	applied   moment = "applied" // and not yet reported to the protocol
)

// trap runs a function once, when a node reaches a moment of an entry.
type trap struct {
	node   ring.NodeID
	op     entry.Op
	moment moment
	run    func()
}

// trappedStore is a store at whose entries a test can stop.
type trappedStore struct {
	store.Store
	cluster *trapped
}

func (s *trappedStore) Full() bool { return s.cluster.full.Load() == s.Identity().Node }

func (s *trappedStore) Get(p ring.PartitionID, key []byte) (store.Value, bool, error) {
	s.cluster.gets.Add(1)
	return s.Store.Get(p, key)
}

// Head returns its result late if the test has made the key cold.
func (s *trappedStore) Head(p ring.PartitionID, key []byte) (store.Value, int, bool, error) {
	v, size, found, err := s.Store.Head(p, key)
	if wait, ok := s.cluster.cold.LoadAndDelete(string(key)); ok {
		wait.(func())()
	}
	return v, size, found, err
}

func (s *trappedStore) reach(at moment, op entry.Op) {
	t := s.cluster.trap.Load()
	if t != nil && t.node == s.Identity().Node && t.op == op && t.moment == at && s.cluster.trap.CompareAndSwap(t, nil) {
		t.run()
	}
}

func (s *trappedStore) Start(onSynced func(store.Position, error)) {
	s.Store.Start(func(position store.Position, err error) {
		if release := s.cluster.heldSyncs.Load(); release != nil {
			<-*release
		}
		onSynced(position, err)
	})
}

func (s *trappedStore) Append(records []entry.Record) store.Position {
	for i := range records {
		var e entry.Entry
		if records[i].Kind == entry.RecordEntry && entry.Decode(records[i].Payload, &e) == nil {
			s.reach(logged, e.Op)
		}
	}
	return s.Store.Append(records)
}

func (s *trappedStore) Apply(batch []store.Applied) error {
	for i := range batch {
		s.reach(committed, batch[i].Entry.Op)
	}
	err := s.Store.Apply(batch)
	for i := range batch {
		s.reach(applied, batch[i].Entry.Op)
	}
	return err
}

// The partitions of the transactions below.
const homePartition, otherPartition = ring.PartitionID(0), ring.PartitionID(1)

// trapped is a virtual cluster with trappedStores. The transactions of its tests write a in the home and b in a participant.
type trapped struct {
	*virtual
	t    *testing.T
	cl   *client.Client
	a, b []byte
	trap atomic.Pointer[trap]
	gets atomic.Int64  // the total of all stores
	cold sync.Map      // maps a key to a function for which the next Head waits
	full atomic.Value  // the ID of a node whose disk is nearly full
	free atomic.Uint64 // bytes, of every disk
	room atomic.Bool   // that disk still has half of its reserve

	heldSyncs atomic.Pointer[chan struct{}] // no store reports a sync until the channel is closed
}

func withTraps(t *testing.T, settings ring.Settings, f func(t *testing.T, c *trapped)) {
	bubble.Run(t, func(t *testing.T) {
		c := &trapped{virtual: unstartedVirtual(t), t: t, a: keyIn(homePartition, "a"), b: keyIn(otherPartition, "b")}
		open := c.disk
		c.disk = func(m *member) (store.Store, error) {
			s, err := open(m)
			if err != nil {
				return nil, err
			}
			return &trappedStore{s, c}, nil
		}
		c.startAll(max(3, 3*int(settings.GroupSize)), settings)
		c.cl = c.client()
		c.separate()
		f(t, c)
	})
}

func (c *trapped) primary(p ring.PartitionID) *member {
	id := c.coordinator.current().Partitions[p].Primary.Node
	for _, m := range c.members {
		if m.id == id {
			return m
		}
	}
	panic(fmt.Sprintf("no node %s", id))
}

// handOver makes the primary of p begin a handover.
func (c *trapped) handOver(p ring.PartitionID) {
	c.primary(p).node.engine.step(&replica.Release{Partition: p, Epoch: c.coordinator.current().Partitions[p].Epoch})
}

// separate waits until the cluster is healthy, and the home and the participant have different primaries.
func (c *trapped) separate() {
	await.Until(c.t, "different primaries", func() bool {
		c.healthy()
		if c.primary(homePartition) != c.primary(otherPartition) {
			return true
		}
		c.handOver(otherPartition)
		return false
	})
	c.pass(time.Second) // the nodes learn the newest partition map
	c.healthy()
}

// primaryOf returns the node that logs an entry of this kind.
func (c *trapped) primaryOf(op entry.Op) *member {
	if op == entry.OpDecide || op == entry.OpForget {
		return c.primary(homePartition)
	}
	return c.primary(otherPartition)
}

// stopAt makes a node stop applying at an entry. The channel is closed once it has. resume lets it continue.
func (c *trapped) stopAt(op entry.Op) (stopped chan struct{}, resume func()) {
	stopped, resumed := make(chan struct{}), make(chan struct{})
	c.trap.Store(&trap{node: c.primaryOf(op).id, op: op, moment: committed, run: func() {
		close(stopped)
		<-resumed
	}})
	resume = sync.OnceFunc(func() { close(resumed) })
	c.t.Cleanup(resume)
	return stopped, resume
}

// inBackground runs f. The channel gets its error.
func inBackground(f func() error) chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}

func (c *trapped) transfer() chan error {
	return inBackground(func() error { return transferOne(c.t.Context(), c.cl, c.a, c.b) })
}

// TestVirtualFaultAtEachStep cuts the power of the home or the participant, or hands it over, around each entry of a transfer.
// The transfer must be applied exactly once, its keys must be readable within 3 s, and no lock or decision may remain.
func TestVirtualFaultAtEachStep(t *testing.T) {
	slowtest.Mark(t)
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		rng, transfers := rand.New(rand.NewPCG(1, 1)), 0
		for _, op := range []entry.Op{entry.OpPrepare, entry.OpDecide, entry.OpResolve, entry.OpForget} {
			for _, victim := range []ring.PartitionID{homePartition, otherPartition} {
				for _, fault := range []struct {
					at    moment
					kills bool
				}{{logged, true}, {committed, true}, {applied, true}, {committed, false}, {applied, false}} {
					name := fmt.Sprintf("op %d is %s, partition %d, power cut: %v", op, fault.at, victim, fault.kills)
					if fault.kills {
						c.cutPowerAt(name, op, fault.at, c.primary(victim), rng)
					} else {
						c.handOverAt(name, op, fault.at, victim)
					}
					transfers++
					require.Equal(t, []string{strconv.Itoa(-transfers), strconv.Itoa(transfers)}, valuesOf(t, c.cl, c.a, c.b), name)
					c.separate()
					c.nothingPending()
				}
			}
		}
		await.Until(t, "all copies agree", func() bool { return copiesAgreeOn(t, c.cl, anyKeys.Partitions) })
	})
}

func (c *trapped) cutPowerAt(name string, op entry.Op, at moment, victim *member, rng *rand.Rand) {
	left, disk := make(chan *vfs.MemFS, 1), c.disks[victim.id]
	c.trap.Store(&trap{node: c.primaryOf(op).id, op: op, moment: at, run: func() {
		c.fabric.isolate(string(victim.id), true)
		left <- disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
	}})
	done := c.transfer()
	after := <-left
	read := inBackground(func() error { // the kill takes long, because the node's connections hang
		ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
		defer cancel()
		_, err := c.cl.Atomic(ctx, gets(c.a, c.b))
		return err
	})
	c.kill(victim)
	c.disks[victim.id] = after
	c.fabric.isolate(string(victim.id), false)
	require.NoError(c.t, <-read, name)
	require.NoError(c.t, <-done, name)
	c.start(victim)
}

func (c *trapped) handOverAt(name string, op entry.Op, at moment, victim ring.PartitionID) {
	before, begun := c.primary(victim), make(chan struct{})
	c.trap.Store(&trap{node: c.primaryOf(op).id, op: op, moment: at, run: func() {
		c.handOver(victim)
		close(begun)
	}})
	since := time.Now()
	require.NoError(c.t, <-c.transfer(), name)
	require.Less(c.t, time.Since(since), time.Second, name)
	<-begun
	await.Until(c.t, name, func() bool { return c.primary(victim) != before })
}

// TestVirtualLastingLock: a lock outlasts any wait for its home. Clients and operators learn which partition that is.
func TestVirtualLastingLock(t *testing.T) {
	settings := anyKeys
	settings.Replicas, settings.MinInSync = 1, 1
	withTraps(t, settings, func(t *testing.T, c *trapped) {
		home, other := c.primary(homePartition), c.primary(otherPartition)
		stopped, resume := c.stopAt(entry.OpDecide)
		done := c.transfer()
		<-stopped
		c.fabric.isolate(string(home.id), true)
		resume()
		c.kill(home)
		c.pass(2 * lockAgeForConcern)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.cl.Put(ctx, c.b, nil)
		require.ErrorIs(t, err, client.ErrUnavailable)
		require.ErrorContains(t, err, "waits for partition 0")
		_, err = c.cl.Put(t.Context(), keyIn(otherPartition, "free"), nil)
		require.NoError(t, err)
		concerns := c.coordinator.nextBeat(t, other).GetConcerns()
		require.Len(t, concerns, 1)
		require.EqualValues(t, concern.Locked, concerns[0].GetKind())
		require.Equal(t, "has a key locked for more than 5s, by transactions that wait for partition 0", concerns[0].GetReason())
		registry := prometheus.NewPedanticRegistry()
		require.NoError(t, registry.Register(transactionMetrics{other.node.engine}))
		families, err := registry.Gather()
		require.NoError(t, err)
		gauges := make(map[string]float64)
		for _, f := range families {
			name, m := f.GetName(), f.GetMetric()[0]
			for _, label := range m.GetLabel() {
				name += " " + label.GetValue()
			}
			gauges[name] = m.GetGauge().GetValue()
		}
		require.InDelta(t, 1, gauges["kring_node_locked_keys"], 0)
		require.Greater(t, gauges["kring_node_oldest_lock_seconds"], 10.0)
		require.Greater(t, gauges["kring_node_lasting_lock_seconds 0"], 10.0)

		c.fabric.isolate(string(home.id), false)
		c.start(home)
		require.NoError(t, <-done)
		require.Equal(t, []string{"-1", "1"}, valuesOf(t, c.cl, c.a, c.b))
		require.Empty(t, c.coordinator.nextBeat(t, other).GetConcerns())
	})
}

// TestVirtualTransactionAroundACutLink: the third node forwards the messages.
func TestVirtualTransactionAroundACutLink(t *testing.T) {
	settings := anyKeys
	settings.Replicas, settings.MinInSync = 1, 1
	withTraps(t, settings, func(t *testing.T, c *trapped) {
		stopped, resume := c.stopAt(entry.OpDecide)
		done := c.transfer()
		<-stopped
		from, to := string(c.primary(homePartition).id), string(c.primary(otherPartition).id)
		c.fabric.setCut(from, to, true)
		defer c.fabric.setCut(from, to, false) // a connection cannot close while it is cut
		since := time.Now()
		resume()
		require.NoError(t, <-done)
		require.NoError(t, <-c.transfer())
		require.Less(t, time.Since(since), 2*time.Second)
		require.Equal(t, []string{"-2", "2"}, valuesOf(t, c.cl, c.a, c.b))
	})
}

// TestVirtualOverloadKeepsNoLock: a full queue and a full disk refuse new requests, and the lock still ends.
func TestVirtualOverloadKeepsNoLock(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		other := c.primary(otherPartition)
		stopped, resume := c.stopAt(entry.OpDecide)
		done := c.transfer()
		<-stopped

		const requests, waiting = 2100, 2048
		answers := make(chan kverr.Code, requests)
		epoch := uint64(c.coordinator.current().Partitions[otherPartition].Epoch)
		for range requests {
			go func() {
				resp, err := other.node.Single(t.Context(), &kringv1.Request{Op: kringv1.Op_OP_GET, Key: c.b, Partition: uint32(otherPartition), Epoch: epoch})
				answers <- max(resp.GetCode(), kverr.CodeOf(err))
			}()
		}
		for range requests - waiting {
			require.Equal(t, kverr.Busy, <-answers)
		}
		c.full.Store(other.id)
		resume()
		require.NoError(t, <-done)
		for range waiting {
			require.Zero(t, <-answers)
		}

		require.Equal(t, kverr.DiskFull, kverr.CodeOf(<-c.transfer()))
		_, err := c.cl.Atomic(t.Context(), []client.Op{{Key: c.a, Value: []byte("0")}, {Kind: client.OpDelete, Key: c.b}})
		require.NoError(t, err)
		require.Equal(t, []string{"0", "-"}, valuesOf(t, c.cl, c.a, c.b))
		c.nothingPending()
	})
}

// TestVirtualManyReadsOfALargeValue: the end of a lock does not make the node read a large value for each waiting request.
func TestVirtualManyReadsOfALargeValue(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		const readers, size = 8, 2 << 20
		stopped, resume := c.stopAt(entry.OpDecide)
		done := inBackground(func() error {
			_, err := c.cl.Atomic(t.Context(), []client.Op{{Key: c.a}, {Key: c.b, Value: make([]byte, size)}})
			return err
		})
		<-stopped
		values := make(chan client.Value, readers)
		for range readers {
			go func() {
				v, err := c.cl.Get(t.Context(), c.b)
				assert.NoError(t, err)
				values <- v
			}()
		}
		await.Until(t, "all reads wait", func() bool { return c.primary(otherPartition).node.engine.transactionStats().Waiting == readers })
		before := c.gets.Load()
		resume()
		require.NoError(t, <-done)
		for range readers {
			v := <-values
			require.EqualValues(t, size, v.Size)
			require.Equal(t, 1, v.Attempts)
		}
		require.LessOrEqual(t, c.gets.Load()-before, int64(1), "the requests share one read")
	})
}

// TestVirtualLockDelaysNoOtherKey: reads that wait for a lock do not hold up a read of another key on the same connection.
func TestVirtualLockDelaysNoOtherKey(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		stopped, resume := c.stopAt(entry.OpDecide)
		calls := []chan error{c.transfer()}
		<-stopped
		for range 8 {
			calls = append(calls, inBackground(func() error {
				_, err := c.cl.Get(t.Context(), c.b)
				return err
			}))
		}
		c.pass(100 * time.Millisecond)
		since := time.Now()
		_, err := c.cl.Get(t.Context(), keyIn(otherPartition, "free"))
		require.ErrorIs(t, err, client.ErrNotFound)
		require.Less(t, time.Since(since), 10*time.Millisecond)
		resume()
		for _, done := range calls {
			require.NoError(t, <-done)
		}
	})
}

// TestVirtualBackupWaitsForTransactions: no exact position lies between the entries of a transaction.
func TestVirtualBackupWaitsForTransactions(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		stopped, resume := c.stopAt(entry.OpResolve)
		done := c.transfer()
		<-stopped
		home := c.primary(homePartition).node.backups
		_, err := home.HoldWrites(t.Context(), &kringv1.HoldWritesRequest{Hold: 1, Millis: 100})
		require.NoError(t, err)
		_, err = home.GetPositions(t.Context(), &kringv1.GetPositionsRequest{Hold: 1})
		require.ErrorContains(t, err, "a transaction of partition 0 is not complete")

		backups, err := c.cl.Backups()
		require.NoError(t, err)
		var at *kringv1.BackupPositions
		taken := inBackground(func() (err error) {
			at, err = backups.Positions(t.Context(), &kringv1.BackupPositionsRequest{Exact: true})
			return err
		})
		c.pass(100 * time.Millisecond)
		require.Empty(t, taken)
		resume()
		require.NoError(t, <-taken)
		require.NoError(t, <-done)
		for p, key := range [][]byte{c.a, c.b} {
			page, err := backups.ReadPage(t.Context(), &kringv1.ReadPageRequest{
				ClusterId: at.GetClusterId(), Partition: uint32(p), Log: true, Urgent: true, Until: at.GetPartitions()[p].GetSeq(),
			})
			require.NoError(t, err)
			require.EqualValues(t, 1, page.GetCount())
			require.Equal(t, key, page.GetFirstKey())
		}
		since := time.Now()
		require.NoError(t, <-c.transfer())
		require.Less(t, time.Since(since), 20*time.Millisecond, "the pause has ended")
	})
}

func TestVirtualReservation(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		reserve := client.Reserve(client.NewReservation())
		put := func() chan error {
			done := inBackground(func() error { _, err := c.cl.Put(t.Context(), c.b, []byte("later")); return err })
			synctest.Wait()
			return done
		}
		read, err := c.cl.Atomic(t.Context(), gets(c.a, c.b), reserve)
		require.NoError(t, err)
		since, waits := time.Now(), put()
		require.Equal(t, []string{"-", "-"}, valuesOf(t, c.cl, c.a, c.b))
		require.Empty(t, waits)
		writes := puts("first", c.a, c.b)
		for i := range writes {
			writes[i].Options = []client.Option{client.IfUnchanged(&read[i])}
		}
		_, err = c.cl.Atomic(t.Context(), writes, reserve)
		require.NoError(t, err)
		require.NoError(t, <-waits)
		require.Less(t, time.Since(since), 25*time.Millisecond)
		require.Equal(t, []string{"first", "later"}, valuesOf(t, c.cl, c.a, c.b))

		// Without a write, the reservation ends after its time.
		since = time.Now()
		_, err = c.cl.Atomic(t.Context(), gets(c.b), reserve)
		require.NoError(t, err)
		require.NoError(t, <-put())
		require.InDelta(t, 50*time.Millisecond, time.Since(since), float64(10*time.Millisecond))
	})
}
