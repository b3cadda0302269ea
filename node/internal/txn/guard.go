package txn

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
)

// absenceGuard stands for the keys that one read has found absent (rule 16). A transaction names the guard in a single condition, in
// place of a check for each key. The primary drops a guard when it logs a put of one of these keys, or a Prepare that holds such
// a put. So a guard that exists proves that its keys are absent.
//
// A guard is only in the primary's memory. If it gets lost, or if two keys have one hash, a condition fails needlessly.
type absenceGuard struct {
	id        uint64
	keyHashes []uint64 // sorted
	expiresAt Time
}

const (
	// guardTTL is how long a guard lasts. The gateway's longest attempt ends earlier.
	guardTTL = 60 * time.Second
	// maxGuards bounds the guards of a partition, because each put searches all of them.
	maxGuards = 256
	// maxGuardedKeys bounds the guards of a node to 16 MiB.
	maxGuardedKeys = 2 << 20
)

var guardSeed = maphash.MakeSeed()

func (g *absenceGuard) covers(key []byte) bool {
	_, found := slices.BinarySearch(g.keyHashes, maphash.Bytes(guardSeed, key))
	return found
}

// Guard guards keys that are absent in the newest state, and that no transaction has locked. It returns the guard's ID; 0: the node
// has no room for it.
func (t *Table) Guard(keys [][]byte) uint64 {
	if len(keys) == 0 || len(t.absenceGuards) == maxGuards || t.machine.guardedKeys+len(keys) > maxGuardedKeys {
		return 0
	}
	// A later primary must not use an ID again. The odd factor spreads the epochs far apart.
	const spread = 0x9e3779b97f4a7c15
	t.lastGuardNumber++
	g := &absenceGuard{id: uint64(t.epoch)*spread + t.lastGuardNumber, keyHashes: make([]uint64, len(keys)), expiresAt: t.host.Now().add(guardTTL)}
	for i, key := range keys {
		g.keyHashes[i] = maphash.Bytes(guardSeed, key)
	}
	slices.Sort(g.keyHashes)
	t.absenceGuards, t.machine.guardedKeys = append(t.absenceGuards, g), t.machine.guardedKeys+len(keys)
	t.activate()
	return g.id
}

// Guarded reports whether all these guards exist.
func (t *Table) Guarded(ids []uint64) bool {
	return !slices.ContainsFunc(ids, func(id uint64) bool {
		return !slices.ContainsFunc(t.absenceGuards, func(g *absenceGuard) bool { return g.id == id })
	})
}

// Logged drops the guards of the keys that an entry puts, or may put later. The caller must pass each entry that it logs.
func (t *Table) Logged(e *entry.Entry) {
	if len(t.absenceGuards) == 0 {
		return
	}
	if e.Op == entry.OpPut {
		t.dropGuards(func(g *absenceGuard) bool { return g.covers(e.Key) })
	}
	parts := e.Parts
	if e.Op == entry.OpPrepare {
		parts = e.Run.Held
	}
	for i := range parts {
		t.Logged(&parts[i])
	}
}

// EndGuards drops the guards that the checks of a committed transaction name.
func (t *Table) EndGuards(checks []entry.Check) { t.endGuards(t.guardsOf(checks)) }

func (t *Table) endGuards(ended []*absenceGuard) {
	if len(ended) > 0 {
		t.dropGuards(func(g *absenceGuard) bool { return slices.Contains(ended, g) })
	}
}

func (t *Table) dropGuards(ends func(*absenceGuard) bool) {
	t.absenceGuards = slices.DeleteFunc(t.absenceGuards, func(g *absenceGuard) bool {
		if !ends(g) {
			return false
		}
		t.machine.guardedKeys -= len(g.keyHashes)
		return true
	})
}

// guardsOf returns the existing guards that checks name.
func (t *Table) guardsOf(checks []entry.Check) (named []*absenceGuard) {
	for i := 0; i < len(checks) && len(t.absenceGuards) > 0; i++ {
		if !referencesGuards(checks[i]) {
			continue
		}
		for _, g := range t.absenceGuards {
			if slices.Contains(checks[i].Condition.Guards, g.id) && !slices.Contains(named, g) {
				named = append(named, g)
			}
		}
	}
	return named
}

func referencesGuards(c entry.Check) bool { return c.Condition != nil && len(c.Condition.Guards) > 0 }

// hasGuards reports whether the Held of a Prepare belongs to a share that names guards. Such a Prepare repeats its last key.
func hasGuards(held []entry.Entry) bool {
	n := len(held)
	return n >= 2 && slices.Equal(held[n-1].Key, held[n-2].Key)
}

// blockingLock returns a lock that w must wait for before it uses key, or nil. A lock keeps the keys of its guards absent, so reads need not
// wait for those. After a failover, these keys are unknown, and all writes of the partition wait until the lock ends.
func (t *Table) blockingLock(w *waiter, key []byte) *lock {
	if l := t.lockByKey[string(key)]; l != nil || w.access == Read {
		return l
	}
	for _, l := range t.locksWithGuards {
		if l.guards == nil || slices.ContainsFunc(l.guards, func(g *absenceGuard) bool { return g.covers(key) }) {
			return l
		}
	}
	return nil
}
