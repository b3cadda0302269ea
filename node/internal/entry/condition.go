package entry

import "slices"

// The primary evaluates conditions before it logs an entry. They are not part of the entry.

// Condition must hold in the newest state, or the mutation is not logged. All parts that are set must hold.
type Condition struct {
	IfVersions    []uint64
	IfExists      bool
	IfAbsent      bool
	IfNotVersions []uint64
	AbsentSince   uint64   // the key is absent, and was not deleted after this State.Absence; 0: not set
	Guards        []uint64 // values of State.Guard: the keys of each have stayed absent
}

// Holds reports whether a key in this state meets the condition. Of AbsentSince, it checks only that the key is absent.
// It does not check Guards.
func (c *Condition) Holds(version uint64, exists bool) bool {
	if c == nil {
		return true
	}
	switch {
	case len(c.IfVersions) > 0 && (!exists || !slices.Contains(c.IfVersions, version)):
		return false
	case c.IfExists && !exists, (c.IfAbsent || c.AbsentSince != 0) && exists:
		return false
	case exists && slices.Contains(c.IfNotVersions, version):
		return false
	}
	return true
}

// Check is a key of a transaction that must meet a condition, or whose state the answer contains.
type Check struct {
	Key       []byte
	Condition *Condition // nil: none
	WithValue bool       // the answer contains the value
}

// State is the state of a key at one point of the log.
type State struct {
	Exists     bool
	Version    uint64
	Attributes Attributes
	Value      []byte

	// The other fields are set only in the answer to a transaction.
	TTLMillis uint64 // time left until the key expires; 0: it does not expire
	Absence   uint64 // set for an absent key: a committed entry after which it was absent
	Guard     uint64 // replaces Absence, and stands for all absent keys of the read; 0: none
	Failed    bool   // the condition does not hold
	Skipped   bool   // the state is not known, because a condition in another partition does not hold
}
