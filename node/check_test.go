package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/concern"
)

// checkedStore changes what a store applies, and what its check reads.
type checkedStore struct {
	store.Store
	wrongKey string                       // its values are applied with other bytes
	sums     func(ring.PartitionID) error // called before this node's own check reads a range; nil: none
}

func (s checkedStore) Apply(batch []store.Applied) error {
	batch = slices.Clone(batch)
	for i, a := range batch {
		if string(a.Entry.Key) == s.wrongKey && s.wrongKey != "" {
			wrong := *a.Entry
			wrong.Value = []byte("wrong")
			batch[i].Entry = &wrong
		}
	}
	return s.Store.Apply(batch)
}

func (s checkedStore) Sums(p ring.PartitionID, r store.SumRange) (*store.Sums, error) {
	if r.Values && s.sums != nil {
		if err := s.sums(p); err != nil {
			return nil, err
		}
	}
	if r.Values {
		r.Keys = 16 // so that a partition has several ranges
	}
	return s.Store.Sums(p, r)
}

const checkedPartitions = 4

// checkedCluster starts a cluster with a copy on each node. n1 has the store first.
func checkedCluster(t *testing.T, nodes int, first checkedStore, configure func(*Config)) (*cluster, *client.Client) {
	c := &cluster{t: t, via: loopback{}, configure: configure}
	c.disk = func(m *member) (store.Store, error) {
		s, err := store.New(m.dir, store.Options{Node: m.id, SegmentBytes: 1 << 20})
		if err != nil {
			return nil, err
		}
		wrapped := checkedStore{}
		if m.id == "n1" {
			wrapped = first
		}
		wrapped.Store = s
		return wrapped, nil
	}
	c.startAll(nodes, ring.Settings{Partitions: checkedPartitions, Replicas: uint32(nodes), MinInSync: 1})
	return c, c.client()
}

// checkAll runs a check on all nodes to its end.
func checkAll(t *testing.T, cl *client.Client) (states []*kringv1.CheckState) {
	for i, begun := range cl.Check(t.Context(), true) {
		require.NoError(t, begun.Err)
		require.True(t, begun.State.GetRunning())
		var state *kringv1.CheckState
		await.Until(t, "the check is complete", func() bool {
			state = cl.Check(t.Context(), false)[i].State
			return state.GetCompleted() > begun.State.GetCompleted()
		})
		states = append(states, state)
	}
	return states
}

func TestCheckComparesUnderWrites(t *testing.T) {
	_, cl := checkedCluster(t, 3, checkedStore{}, nil)
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	var written atomic.Int64
	defer writers.Wait()
	defer stop()
	for range 8 {
		writers.Go(func() {
			for err := error(nil); ctx.Err() == nil && assert.NoError(t, err); {
				i := int(written.Add(1))
				if key := fmt.Append(nil, i%199); i%5 == 0 {
					_, err = cl.Delete(t.Context(), key)
				} else {
					_, err = cl.Put(t.Context(), key, make([]byte, i%3*2000))
				}
			}
		})
	}
	await.Until(t, "all keys were written", func() bool { return written.Load() > 300 })
	for range 3 {
		for _, state := range checkAll(t, cl) {
			require.Empty(t, state.GetDifferences())
			require.Zero(t, state.GetNotCompared())
			require.EqualValues(t, checkedPartitions, state.GetPartitions())
		}
	}
}

func TestCheckNamesTheCopyThatDiffers(t *testing.T) {
	c, cl := checkedCluster(t, 3, checkedStore{wrongKey: "77"}, nil)
	for i := range 100 {
		_, err := cl.Put(t.Context(), fmt.Append(nil, i), []byte("right"))
		require.NoError(t, err)
	}
	var found []string
	for _, state := range checkAll(t, cl) {
		for _, d := range state.GetDifferences() {
			require.EqualValues(t, ring.PartitionOf([]byte("77"), checkedPartitions), d.GetPartition())
			for _, other := range d.GetFrom() {
				found = append(found, state.GetReplica().GetNodeId()+"-"+other.GetNodeId())
			}
		}
	}
	require.Equal(t, []string{"n1-n2", "n1-n3", "n3-n1"}, found)
	concerns := func() []*kringv1.Concern { return c.coordinator.nextBeat(t, c.members[0]).GetConcerns() }
	require.EqualValues(t, concern.CopiesDiffer, concerns()[0].GetKind())

	_, err := cl.Delete(t.Context(), []byte("77"))
	require.NoError(t, err)
	await.Until(t, "n1 has applied the delete", func() bool {
		_, ok, err := c.members[0].store.Get(ring.PartitionOf([]byte("77"), checkedPartitions), []byte("77"))
		return err == nil && !ok
	})
	checkAll(t, cl)
	require.Empty(t, concerns())
}

// TestCheckResumes lets a scheduled check fail at one partition. After a restart, it must begin there.
func TestCheckResumes(t *testing.T) {
	slowtest.Mark(t)
	var stuck, restarted atomic.Bool
	var firstAfterRestart atomic.Int64
	firstAfterRestart.Store(-1)
	c, _ := checkedCluster(t, 1, checkedStore{sums: func(p ring.PartitionID) error {
		if restarted.Load() {
			firstAfterRestart.CompareAndSwap(-1, int64(p))
		} else if p == 2 {
			stuck.Store(true)
			return store.ErrCorrupt
		}
		return nil
	}}, func(c *Config) { c.CheckEvery = 100 * time.Millisecond })
	m := c.members[0]
	await.Until(t, "the only copy is reported as damaged", func() bool {
		concerns := c.coordinator.nextBeat(t, m).GetConcerns()
		return stuck.Load() && len(concerns) == 1 && concerns[0].GetKind() == string(concern.Damaged)
	})
	c.stop(m) // it fails if the damage has stopped the node
	restarted.Store(true)
	c.start(m)
	await.Until(t, "checks follow the schedule", func() bool { return m.node.checker.State().GetCompleted() >= 2 })
	require.EqualValues(t, 2, firstAfterRestart.Load())
	beat := c.coordinator.nextBeat(t, m)
	require.Empty(t, beat.GetConcerns())
	require.NotZero(t, beat.GetLoad().GetCheckedUnixMillis())
}

// TestOnlyTheCoordinatorsStopADamagedNode: the check finds damage that lies in no single value or table.
func TestOnlyTheCoordinatorsStopADamagedNode(t *testing.T) {
	c, cl := checkedCluster(t, 2, checkedStore{sums: func(ring.PartitionID) error { return store.ErrCorrupt }}, nil)
	cl.Check(t.Context(), true)
	m := c.members[0]
	await.Until(t, "the node asks", func() bool { return c.coordinator.beat(m.id).GetWantsEmptyStore() })
	require.Empty(t, m.done)
	c.coordinator.mu.Lock()
	c.coordinator.permits = true
	c.coordinator.mu.Unlock()
	require.True(t, store.Damaged(<-m.done))
	m.done <- nil // for the cleanup
}
