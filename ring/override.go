package ring

import (
	"errors"
	"fmt"
	"slices"
)

// OverrideGap is how far above the highest known sequence number an overridden partition continues. The lost copies may
// have held entries beyond that number. How many is unknown, but no partition writes 2^32 entries unnoticed.
const OverrideGap = 1 << 32

// Reasons to refuse an override, for errors.Is.
var (
	// ErrCopyLives: the node of an in-sync copy is up, so no copy may be dropped.
	ErrCopyLives = errors.New("an in-sync copy is not lost")
	// ErrSeqsSpent: the sequence numbers have run out.
	ErrSeqsSpent = errors.New("no sequence numbers are left")
)

// Override returns the configuration by which an operator drops all in-sync copies of a partition. chosen becomes the
// only in-sync replica and the primary, with the data it has. This breaks the rules of Change on purpose: acknowledged
// writes that chosen lacks are lost. The caller must make sure that every in-sync copy is lost; see Table.Override.
//
// The other members become joiners, so a node that returns receives the data of chosen. In no later epoch does such a
// node count before it holds the log of chosen. New entries begin above SeqFloor. SeqFloor is OverrideGap above
// highestKnown, and above the floor of an earlier override. So no version is used twice, and the log of a returning
// member ends below the new entries.
func Override(current Partition, expected Epoch, chosen Replica, highestKnown uint64) (Partition, error) {
	if expected != current.Epoch {
		return Partition{}, fmt.Errorf("partition %d: %w: it is at %s, the override expects %s",
			current.ID, ErrStaleEpoch, current.Epoch, expected)
	}
	known := max(highestKnown, current.SeqFloor)
	if known > 1<<63 {
		return Partition{}, fmt.Errorf("partition %d: %w after %d", current.ID, ErrSeqsSpent, known)
	}
	next := Partition{ID: current.ID, Primary: chosen, InSync: []Replica{chosen}, SeqFloor: known + OverrideGap}
	for _, set := range [][]Replica{current.InSync, current.Joining} {
		for _, r := range set {
			if r.Node != chosen.Node && !slices.Contains(next.Joining, r) {
				next.Joining = append(next.Joining, r)
			}
		}
	}
	sortReplicas(next.Joining)
	if err := checkConfiguration(&next); err != nil {
		return Partition{}, err
	}
	return withNextEpoch(next, current.Epoch)
}

// Override is the function Override for partition id of t. It is refused unless every in-sync copy is lost. A copy is
// lost if its node is not up in t, is no longer a member, or has another disk now. t does not say whether a draining
// node is alive, so the caller must check that. chosen must be the current disk of a member that is not down. Members
// whose disk is gone are removed. t is not modified.
func (t *Table) Override(id PartitionID, expected Epoch, chosen Replica, highestKnown uint64) (Partition, error) {
	current := t.Partition(id)
	if current == nil {
		return Partition{}, fmt.Errorf("%w: %d of %d", ErrNoSuchPartition, id, len(t.Partitions))
	}
	if expected != current.Epoch { // first, because the checks below assume this epoch
		return Partition{}, fmt.Errorf("partition %d: %w: it is at %s, the override expects %s", id, ErrStaleEpoch, current.Epoch, expected)
	}
	for _, r := range current.InSync {
		if t.Holds(r) && t.Member(r.Node).State == MemberUp {
			return Partition{}, fmt.Errorf("partition %d: %w: %s", id, ErrCopyLives, r)
		}
	}
	if !t.Holds(chosen) || t.Member(chosen.Node).State == MemberDown {
		return Partition{}, fmt.Errorf("partition %d: %w that is up: %s", id, ErrUnknownReplica, chosen)
	}
	present := current.Clone()
	present.InSync, present.Joining = t.existingReplicas(present.InSync), t.existingReplicas(present.Joining)
	return Override(present, expected, chosen, highestKnown)
}

// existingReplicas returns set without the replicas whose disk is gone.
func (t *Table) existingReplicas(set []Replica) []Replica {
	var out []Replica
	for _, r := range set {
		if t.Holds(r) {
			out = append(out, r)
		}
	}
	return out
}
