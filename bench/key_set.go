package bench

import "slices"

// The counters and the expiring values of a mix have keys of their own, with these words after the key prefix.
// Otherwise reads would find numbers in place of values, and keys would vanish in later runs.
const (
	CounterPrefix  = "counter"
	expiringPrefix = "ttl"
)

// KeySet is a range of keys, with the operations of a Mix that use it.
type KeySet struct {
	keys   Keys
	config *MixConfig
	kinds  []Kind

	inserts         *insertTracker
	insertsIfAbsent bool // set by a survey, before any run
	isComplete      bool // see MarkComplete
	history         keyHistory
}

// keySetFor returns the set for one kind of operation, and adds the kind to it.
func (m *Mix) keySetFor(kind Kind) *KeySet {
	keys := m.Keys
	keys.Prefix += map[Kind]string{OpIncr: CounterPrefix, OpPutTTL: expiringPrefix}[kind]
	i := slices.IndexFunc(m.sets, func(s *KeySet) bool { return s.keys == keys })
	if i < 0 {
		i = len(m.sets)
		m.sets = append(m.sets, &KeySet{keys: keys, config: &m.MixConfig, inserts: newInsertTracker(keys.Count)})
	}
	s := m.sets[i]
	s.kinds = append(s.kinds, kind)
	s.history.prepareFor(kind, keys.Count)
	return s
}

func (s *KeySet) hasOpKind(kinds ...Kind) bool {
	return slices.ContainsFunc(kinds, func(k Kind) bool { return slices.Contains(s.kinds, k) })
}

// Loadable reports whether the set has the keys that Load writes, and not counters or expiring values.
func (s *KeySet) Loadable() bool { return !s.hasOpKind(OpIncr, OpPutTTL) }

// Reads reports whether the operations read or list keys.
func (s *KeySet) Reads() bool {
	return s.hasOpKind(OpGet, OpScan, OpList, OpBatchGet, OpTransfer, OpCAS, OpReadModifyWrite)
}

// NeedsKeys reports whether the keys must exist before a run. Counters do, so that their values show who wrote them.
func (s *KeySet) NeedsKeys() bool { return s.Reads() || s.hasOpKind(OpIncr, OpDelete) }

// Writes reports whether the operations change keys.
func (s *KeySet) Writes() bool { return slices.ContainsFunc(s.kinds, Kind.Mutates) }

// Deletes reports whether the operations delete keys.
func (s *KeySet) Deletes() bool { return s.hasOpKind(OpDelete) }

// MarkComplete records that every key exists. From then on, an absent key is a wrong answer, unless the operations
// delete keys. Call it before a run.
func (s *KeySet) MarkComplete() { s.isComplete = true }

// Range returns the keys from the first one to the last one that an insert has begun to write. Those of earlier runs
// may lie between.
func (s *KeySet) Range() KeyRange {
	return KeyRange{
		Prefix: s.keys.Prefix, Count: s.inserts.storedKeyNumber(s.inserts.allocatedEnd()),
		Counters: s.hasOpKind(OpIncr), Empty: s.config.Sizes.Least() == 0,
	}
}

// OwnRanges is Range without the further keys of earlier runs.
func (s *KeySet) OwnRanges() []KeyRange {
	loaded := s.Range()
	if s.inserts.earlierRunKeys.Load() == 0 {
		return []KeyRange{loaded}
	}
	inserted := loaded
	loaded.Count, inserted.First = s.keys.Count, s.inserts.storedKeyNumber(s.keys.Count)
	inserted.Count -= inserted.First
	if inserted.Count == 0 {
		return []KeyRange{loaded}
	}
	return []KeyRange{loaded, inserted}
}
