package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Kind is the kind of a Message. The values are sent between nodes: only add new ones.
type Kind uint8

// The kinds of a Message. The first four go from the home to a participant, and the others go back.
const (
	Prepare Kind = iota + 1 // lock Share, and vote
	Remind                  // the home has no vote yet
	Commit                  // write and unlock the keys that entry Seq has locked, and confirm
	Abort                   // unlock the run's keys

	Vote    // Result; if it is OK, entry Seq has locked the keys
	Pending // answers Remind: the vote will follow; if Seq is set, that entry is the Prepare
	Missing // answers Remind: the participant knows nothing of the run
	Free    // follows a vote of Conflict: it is the request's turn
	Confirm // answers Commit
	Ask     // the participant still has a lock of the run
)

func (k Kind) String() string {
	names := [...]string{"", "prepare", "remind", "commit", "abort", "vote", "pending", "missing", "free", "confirm", "ask"}
	return names[k]
}

// Message goes from the primary of one partition to the primary of another. It is not modified once it is sent.
type Message struct {
	Kind      Kind
	From, To  ring.PartitionID
	Forwarded bool // a node that is not the primary has passed it on
	Run       entry.RunID
	Seq       uint64 // set in Vote, Pending and Commit

	// The fields of a Prepare.
	Share       *Share
	Age         entry.Age
	Reservation uint64 // also set in an Abort, which ends it

	// The fields of a Vote.
	Outcome Outcome
	Reason  string
	States  []entry.State
}

// messageOverheadBytes is about the memory of a message without keys and values.
const messageOverheadBytes = 192

// Bytes returns about the size of m.
func (m *Message) Bytes() int {
	n := messageOverheadBytes + statesBytes(m.States)
	if m.Share != nil {
		n += m.Share.Bytes()
	}
	return n
}

// Validate returns an error if no node can have sent m in a cluster with this many partitions.
func (m *Message) Validate(partitions uint32) error {
	home := m.To
	if m.Kind < Vote {
		home = m.From
	}
	switch {
	case m.Kind < Prepare || m.Kind > Ask || m.Outcome > TooLarge:
		return fmt.Errorf("txn: message of kind %d with outcome %d", m.Kind, m.Outcome)
	case uint32(m.From) >= partitions || uint32(m.To) >= partitions || m.From == m.To || m.Run.Home != home:
		return fmt.Errorf("txn: %v from partition %d to %d of %d, for a run of %d", m.Kind, m.From, m.To, partitions, m.Run.Home)
	case (m.Kind == Prepare) != (m.Share != nil):
		return errors.New("txn: a prepare, and no other message, has keys")
	case m.Share != nil:
		return m.Share.Validate()
	}
	return nil
}

// Share is the part of a transaction whose keys belong to one partition.
type Share struct {
	Partition ring.PartitionID
	Checks    []entry.Check
	Writes    []entry.Entry // puts and deletes
	TTLs      []uint64      // the TTL of each write, in milliseconds; 0: its attributes have the expiry
}

// partOverheadBytes is at least what an entry adds to each key.
const partOverheadBytes = 32

// Bytes returns about the size of s.
func (s *Share) Bytes() int {
	n := 0
	for i := range s.Checks {
		n += partOverheadBytes + len(s.Checks[i].Key)
		if c := s.Checks[i].Condition; c != nil {
			n += binary.MaxVarintLen64 * (len(c.IfVersions) + len(c.IfNotVersions) + len(c.Guards))
		}
	}
	for i := range s.Writes {
		w := &s.Writes[i]
		n += partOverheadBytes + len(w.Key) + len(w.Value) + w.Attributes.EncodedBytes()
	}
	return n
}

// Validate returns an error if s does not fit into an entry. A write with a TTL must already have an expiry of any value.
func (s *Share) Validate() error {
	e := entry.Entry{Op: entry.OpPrepare, Run: &entry.Run{Held: s.lockEntries(s.Writes)}}
	return e.Validate()
}

// Reads reports whether s consists of gets.
func (s *Share) Reads() bool { return len(s.Checks) > 0 && s.Checks[0].WithValue }

// Stores reports whether s may take more space on the disk.
func (s *Share) Stores() bool {
	return slices.ContainsFunc(s.Writes, func(w entry.Entry) bool { return w.Op == entry.OpPut })
}

// Keys returns every key of s once.
func (s *Share) Keys() [][]byte {
	keys := make([][]byte, len(s.Writes), len(s.Writes)+len(s.Checks))
	for i := range s.Writes {
		keys[i] = s.Writes[i].Key
	}
	return append(keys, s.checkOnlyKeys()...)
}

// checkOnlyKeys returns the keys that s checks and does not write.
func (s *Share) checkOnlyKeys() (keys [][]byte) {
	if len(s.Checks) == 0 {
		return nil
	}
	written := make(map[string]bool, len(s.Writes))
	for i := range s.Writes {
		written[string(s.Writes[i].Key)] = true
	}
	for i := range s.Checks {
		if key := s.Checks[i].Key; !written[string(key)] {
			keys = append(keys, key)
		}
	}
	return keys
}

// lockEntries returns entry.Run.Held for s with these writes.
func (s *Share) lockEntries(writes []entry.Entry) []entry.Entry {
	held := slices.Clip(writes)
	for _, key := range s.checkOnlyKeys() {
		held = append(held, entry.Entry{Op: entry.OpNoop, Key: key})
	}
	if slices.ContainsFunc(s.Checks, referencesGuards) {
		held = append(held, entry.Entry{Op: entry.OpNoop, Key: held[len(held)-1].Key})
	}
	return held
}

func statesBytes(states []entry.State) int {
	n := 0
	for i := range states {
		n += partOverheadBytes + len(states[i].Value) + states[i].Attributes.EncodedBytes()
	}
	return n
}
