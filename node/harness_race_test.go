package node

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// storeStep is a point at which a test can hold a node.
type storeStep int

const (
	afterRead storeStep = iota // A key, a range or a position has been read.
	afterExpirySearch
	beforeApply
	afterApply
)

// heldStore runs a hook once at a step.
type heldStore struct {
	store.Store
	hooks        sync.Map
	hidesHistory atomic.Bool // The store finds no entries for feeds, as after a start.
}

func (s *heldStore) reach(step storeStep) {
	if hook, ok := s.hooks.LoadAndDelete(step); ok {
		hook.(func())()
	}
}

func (s *heldStore) Get(p ring.PartitionID, key []byte) (store.Value, bool, error) {
	defer s.reach(afterRead)
	return s.Store.Get(p, key)
}

func (s *heldStore) Head(p ring.PartitionID, key []byte) (store.Value, int, bool, error) {
	defer s.reach(afterRead)
	return s.Store.Head(p, key)
}

func (s *heldStore) Scan(partitions []ring.PartitionID, r store.ScanRange) (store.Scanned, error) {
	defer s.reach(afterRead)
	return s.Store.Scan(partitions, r)
}

func (s *heldStore) LastApplied(p ring.PartitionID) uint64 {
	defer s.reach(afterRead)
	return s.Store.LastApplied(p)
}

func (s *heldStore) History(p ring.PartitionID, after, limit uint64, maxBytes int) ([][]byte, error) {
	if s.hidesHistory.Load() {
		return nil, nil
	}
	return s.Store.History(p, after, limit, maxBytes)
}

func (s *heldStore) Expired(p ring.PartitionID, before uint64, limit int) ([]store.Expiry, uint64, error) {
	due, next, err := s.Store.Expired(p, before, limit)
	if len(due) > 0 {
		s.reach(afterExpirySearch)
	}
	return due, next, err
}

func (s *heldStore) Apply(batch []store.Applied) error {
	s.reach(beforeApply)
	defer s.reach(afterApply)
	return s.Store.Apply(batch)
}

// raceCluster has two nodes with heldStores. At the start, n1 is the primary of every partition.
type raceCluster struct {
	*virtual
	n1, n2  *member
	cl      *client.Client
	skipped atomic.Int64 // The nodes' clocks are so many nanoseconds ahead of their timers.
}

func withRace(t *testing.T, partitions uint32, test func(*testing.T, *raceCluster)) {
	bubble.Run(t, func(t *testing.T) {
		c := &raceCluster{virtual: unstartedVirtual(t)}
		open, clock := c.disk, c.clock
		c.clock = func() replica.Time { return clock() + replica.Time(c.skipped.Load()) }
		c.disk = func(m *member) (store.Store, error) {
			s, err := open(m)
			return &heldStore{Store: s}, err
		}
		c.startAll(2, ring.Settings{Partitions: partitions, Replicas: 2, MinInSync: 2})
		c.n1, c.n2, c.cl = c.members[0], c.members[1], c.client()
		c.healthy()
		c.makePrimaryOfAll(c.n1)
		test(t, c)
	})
}

// makePrimary hands a partition over, and waits until the new primary serves.
func (v *virtual) makePrimary(to *member, id ring.PartitionID) {
	await.Until(v.t, "the handover", func() bool {
		p := v.coordinator.current().Partitions[id]
		for _, m := range v.members {
			if m != to && m.id == p.Primary.Node {
				m.node.engine.step(&replica.Release{Partition: id, Epoch: p.Epoch, To: to.node.self()})
			}
		}
		return p.Primary.Node == to.id
	})
	v.healthy()
	v.pass(time.Millisecond) // A primary refuses reads from the instant at which it opened.
}

func (c *raceCluster) makePrimaryOfAll(to *member) {
	for id := range ring.PartitionID(c.coordinator.settings.Partitions) {
		c.makePrimary(to, id)
	}
}

func (c *raceCluster) epoch(id ring.PartitionID) uint64 {
	return uint64(c.coordinator.current().Partitions[id].Epoch)
}

// hold starts call, and returns once m has stopped at the step. resume lets m continue, and returns the call's error.
func (c *raceCluster) hold(m *member, step storeStep, call func() error) (resume func() error) {
	reached, released := make(chan struct{}, 1), make(chan struct{})
	m.store.(*heldStore).hooks.Store(step, func() {
		reached <- struct{}{}
		select {
		case <-released:
		case <-c.t.Context().Done():
		}
	})
	done := inBackground(call)
	await.Until(c.t, "the node reaches the step", func() bool { return len(reached) > 0 })
	return func() error {
		close(released)
		return <-done
	}
}

// errorOf returns the error of a call or of its response.
func errorOf(resp *kringv1.Response, err error) error {
	if err == nil && resp.GetCode() != 0 {
		return kverr.New(resp.GetCode(), resp.GetMessage())
	}
	return err
}
