package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/ring"
)

// Limits of the change history for watchers.
const (
	maxMapChanges     = 1024
	maxMapChangeItems = 65536 // members and partitions in the changes
)

// mapFeed serves the newest partition map to watchers. It keeps recent changes, but no list of watchers: each watcher
// knows the version that it has sent and requests the changes since then. So a slow watcher skips to the newest version
// and does not affect the others.
type mapFeed struct {
	current atomic.Pointer[ring.Table]

	mu           sync.Mutex
	history      []ring.TableChange // has no gaps; the last one leads to current
	historyItems int
	changed      chan struct{}      // closed and replaced by publish
	frames       map[frameKey]frame // answers that lead to current, encoded at the first request
}

func newMapFeed() *mapFeed {
	f := &mapFeed{changed: make(chan struct{}), frames: map[frameKey]frame{}}
	f.current.Store(&ring.Table{})
	return f
}

// table returns the newest partition map. It must not be modified.
func (f *mapFeed) table() *ring.Table { return f.current.Load() }

// watchTable returns the newest partition map, and a channel that is closed when there is a newer one.
func (f *mapFeed) watchTable() (*ring.Table, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current.Load(), f.changed
}

// publish makes t the newest partition map. It never blocks on watchers.
func (f *mapFeed) publish(t *ring.Table) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if change, err := ring.Diff(f.current.Load(), t); err != nil {
		f.history, f.historyItems = nil, 0 // a first or restored partition map: watchers get all of it
	} else {
		f.history = append(f.history, change)
		f.historyItems += countChangeItems(&change)
		for len(f.history) > 0 &&
			(knob.Exceeds("coordinator.map-history", len(f.history), maxMapChanges) || f.historyItems > maxMapChangeItems) {
			f.historyItems -= countChangeItems(&f.history[0])
			f.history = f.history[1:]
		}
	}
	f.current.Store(t)
	clear(f.frames)
	close(f.changed)
	f.changed = make(chan struct{})
}

func countChangeItems(c *ring.TableChange) int {
	return 1 + len(c.Members) + len(c.RemovedMembers) + len(c.Partitions)
}

// changesSince returns the changes from version from to the newest partition map. If no stored change begins at from, ok is false and the
// whole map must be sent. Another coordinator may have sent a version that lies inside a change. That change would omit
// a member that has failed before from and returned after it. mu must be held.
func (f *mapFeed) changesSince(from uint64) (change ring.TableChange, ok bool) {
	first, found := slices.BinarySearchFunc(f.history, from, func(c ring.TableChange, v uint64) int { return cmp.Compare(c.From, v) })
	if !found {
		return ring.TableChange{}, false
	}
	return mergeTableChanges(from, f.current.Load().Version, f.history[first:]), true
}

// mergeTableChanges combines consecutive changes into one.
func mergeTableChanges(from, to uint64, changes []ring.TableChange) ring.TableChange {
	if len(changes) == 1 {
		return changes[0]
	}
	members := map[ring.NodeID]*ring.Member{} // nil: removed
	partitions := map[ring.PartitionID]ring.Partition{}
	for i := range changes {
		for _, id := range changes[i].RemovedMembers {
			members[id] = nil
		}
		for j := range changes[i].Members {
			members[changes[i].Members[j].Node] = &changes[i].Members[j]
		}
		for _, p := range changes[i].Partitions {
			partitions[p.ID] = p
		}
	}
	out := ring.TableChange{From: from, To: to}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if m := members[id]; m != nil {
			out.Members = append(out.Members, *m)
		} else {
			out.RemovedMembers = append(out.RemovedMembers, id)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(partitions)) {
		out.Partitions = append(out.Partitions, partitions[id])
	}
	return out
}
