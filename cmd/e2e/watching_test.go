package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// moveWatch follows the coordinators' partition map and records how each change affects copies. A slow watcher receives
// several changes as one, and then sees only their combined effect.
type moveWatch struct {
	mu    sync.Mutex
	table *ring.Table // the newest partition map; nil: none yet
	tally moveTally
	ready chan struct{} // closed with the first partition map
}

// moveTally counts the changes of copies since the last call of take.
type moveTally struct {
	least  int                 // minimum number of in-sync copies of any partition at any time
	began  map[ring.NodeID]int // new copies, by node that had none of the partition
	behind int                 // copies that fell out of sync, because their node failed, stopped or was slow
	early  []string            // copies that were removed before enough others were in sync
	most   int                 // maximum number of joiners at a time

	first, last time.Time // start of the first copy, and time when the last one was in sync
}

// watchMoves follows the partition map until the end of the test.
func watchMoves(t *testing.T, f *fixture) *moveWatch {
	t.Helper()
	var addresses []string
	for _, m := range f.Topology().MembersWithRole(local.Coordinator) {
		addresses = append(addresses, m.Listen)
	}
	logger := slog.New(slog.NewTextHandler(t.Output(), nil))
	coordinators, err := client.NewCoordinators(client.CoordinatorsConfig{Seeds: client.StaticSeeds(addresses...), Logger: logger})
	require.NoError(t, err)
	watcher, err := client.NewCachedRing(client.CachedRingConfig{Coordinators: coordinators, Logger: logger})
	require.NoError(t, err)
	w := &moveWatch{ready: make(chan struct{}), tally: newMoveTally(nil)}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- watcher.Run(ctx, w.see) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, coordinators.Close())
	})
	select {
	case <-w.ready:
	case <-t.Context().Done():
		require.Fail(t, "no coordinator gives the table")
	}
	return w
}

func newMoveTally(t *ring.Table) moveTally {
	tally := moveTally{began: map[ring.NodeID]int{}, least: ring.MaxReplicas}
	tally.measure(t)
	return tally
}

// measure records one state of the partition map.
func (m *moveTally) measure(t *ring.Table) {
	if t == nil {
		return
	}
	joiners := 0
	for i := range t.Partitions {
		m.least = min(m.least, len(t.Partitions[i].InSync))
		joiners += len(t.Partitions[i].Joining)
	}
	m.most = max(m.most, joiners)
}

// see records the next partition map.
func (w *moveWatch) see(t *ring.Table) {
	if !t.Formed() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.table == nil {
		close(w.ready)
	} else {
		for i := range t.Partitions {
			w.tally.compare(t, &w.table.Partitions[i], &t.Partitions[i])
		}
	}
	w.table = t
	w.tally.measure(t)
}

// compare records the changes of one partition.
func (m *moveTally) compare(t *ring.Table, before, after *ring.Partition) {
	if before.Epoch == after.Epoch {
		return
	}
	for _, r := range slices.Concat(after.Joining, after.InSync) {
		if !holds(before, r.Node) {
			m.began[r.Node]++
			if m.first.IsZero() {
				m.first = time.Now()
			}
		}
		if after.IsInSync(r) && !before.IsInSync(r) {
			m.last = time.Now()
		}
	}
	for _, r := range before.InSync {
		switch {
		case after.IsInSync(r):
		case holds(after, r.Node):
			m.behind++
		case len(after.InSync) < int(t.Settings.Replicas) && lives(t, r.Node):
			m.early = append(m.early, fmt.Sprintf("partition %d: the copy at %s left in epoch %v, %d were in sync then", after.ID, r.Node,
				after.Epoch, len(after.InSync)))
		}
	}
}

func holds(p *ring.Partition, id ring.NodeID) bool {
	is := func(r ring.Replica) bool { return r.Node == id }
	return slices.ContainsFunc(p.InSync, is) || slices.ContainsFunc(p.Joining, is)
}

func lives(t *ring.Table, id ring.NodeID) bool {
	m := t.Member(id)
	return m != nil && m.State != ring.MemberDown
}

// take returns the tally and starts a new one.
func (w *moveWatch) take() moveTally {
	w.mu.Lock()
	defer w.mu.Unlock()
	tally := w.tally
	w.tally = newMoveTally(w.table)
	return tally
}

// newest returns the current partition map.
func (w *moveWatch) newest() *ring.Table {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.table
}

// total returns the number of copies that began to move.
func (m *moveTally) total() (n int) {
	for _, count := range m.began {
		n += count
	}
	return n
}

// took returns how long copies were in transfer.
func (m *moveTally) took() time.Duration { return max(m.last.Sub(m.first), 0) }

// copiesOf returns the number of in-sync copies on a node.
func copiesOf(t *ring.Table, id string) (n int) {
	for i := range t.Partitions {
		if slices.ContainsFunc(t.Partitions[i].InSync, func(r ring.Replica) bool { return string(r.Node) == id }) {
			n++
		}
	}
	return n
}
