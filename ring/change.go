package ring

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// MaxCopies bounds the replicas named in one configuration, in-sync and joining together.
const MaxCopies = 2 * MaxReplicas

// Reasons why a change of a configuration is not allowed. A returned error wraps one of these and adds the details: use
// errors.Is.
var (
	// ErrStaleEpoch: the partition's epoch has changed since the requester read it. Read it again, then decide again.
	ErrStaleEpoch = errors.New("the partition has another epoch")
	// ErrWrongPartition: the desired configuration belongs to another partition.
	ErrWrongPartition = errors.New("the desired configuration is another partition's")
	// ErrNoChange: the desired configuration equals the current one. Reopen raises the epoch alone.
	ErrNoChange = errors.New("nothing would change")
	// ErrUnnamedReplica: a replica lacks its node or its store.
	ErrUnnamedReplica = errors.New("a replica without node or store")
	// ErrDuplicateNode: one set names a node twice, or both sets name the same replica.
	ErrDuplicateNode = errors.New("a node is named twice")
	// ErrTooManyCopies: the configuration has more than MaxCopies replicas.
	ErrTooManyCopies = errors.New("too many replicas in one configuration")
	// ErrPrimaryNotInSync: the primary must be in the in-sync set.
	ErrPrimaryNotInSync = errors.New("the primary is not in the in-sync set")
	// ErrNotJoined: a replica would enter the in-sync set without having caught up as a joiner.
	ErrNotJoined = errors.New("only a joining replica may enter the in-sync set")
	// ErrNotPromotable: the new primary was not in sync, so it may lack committed entries.
	ErrNotPromotable = errors.New("only a replica that is in sync may be promoted")
	// ErrAddedByOther: only the primary knows which joiners have caught up. A change that adds to the in-sync set must
	// therefore keep the primary.
	ErrAddedByOther = errors.New("a change that adds to the in-sync set must keep the primary")
	// ErrBelowMinInSync: the in-sync set would shrink below the cluster's min_insync.
	ErrBelowMinInSync = errors.New("too few replicas would be in sync")
	// ErrNotToAsk: only the primary knows which replicas have caught up or are silent. Others may only request to leave
	// the in-sync set.
	ErrNotToAsk = errors.New("only the partition's primary may ask for this")
	// ErrUnknownReplica: no member has this node and store.
	ErrUnknownReplica = errors.New("no member has this node and store")
	// ErrNoSuchPartition: the partition's number is out of range, or the cluster has not formed.
	ErrNoSuchPartition = errors.New("no such partition")
	// ErrEpochsSpent: the 48-bit number of the epoch has run out.
	ErrEpochsSpent = errors.New("no epoch is left")
)

// Change is the compare-and-set by which a partition's configuration changes. If expected is current's epoch and the
// rules below allow the step, Change returns desired under the next epoch. Otherwise it returns an error that wraps one
// of those above, and current must stay. Change ignores the Epoch, SeqFloor and Recovered of desired. The sets of
// desired may be unsorted. Those of the result are sorted and share nothing with either argument.
//
// The rules together ensure that every in-sync replica has every acknowledged write:
//
//  1. expected is current's epoch. If two changes start from the same state, only one succeeds.
//  2. The primary is in the in-sync set, and each set names a node once. A node may be in both sets with two disks: its
//     new disk joins while rule 5 keeps the lost one in sync.
//  3. Only a replica that is in sync now may become primary. A joiner, an unknown replica or the same node with another
//     disk may not.
//  4. A replica enters the in-sync set only from the joining set, and only if the primary stays. Only this primary
//     knows that the joiner has the whole log.
//  5. The in-sync set does not shrink below minInSync, and not at all if it is already there. If one of the last
//     minInSync replicas has failed, it leaves when a joiner takes its place, in the same change or an earlier one.
//
// Within rule 5, replicas may freely leave or enter the joining set, and move from the in-sync set to the joining set.
//
// Change keeps desired.Released only if the primary changes. The caller must make sure that it is true: only the
// primary of current knows that it has stopped serving permanently.
func Change(current Partition, expected Epoch, desired Partition, minInSync int) (Partition, error) {
	if desired.ID != current.ID {
		return Partition{}, fmt.Errorf("partition %d: %w: %d", current.ID, ErrWrongPartition, desired.ID)
	}
	if expected != current.Epoch {
		return Partition{}, fmt.Errorf("partition %d: %w: it is at %s, the change expects %s",
			current.ID, ErrStaleEpoch, current.Epoch, expected)
	}
	next := desired.Clone()
	sortReplicas(next.InSync)
	sortReplicas(next.Joining)
	if err := checkConfiguration(&next); err != nil {
		return Partition{}, err
	}
	if err := checkTransition(&current, &next, minInSync); err != nil {
		return Partition{}, err
	}
	next.Released = desired.Released && next.Primary != current.Primary
	next.SeqFloor = current.SeqFloor // the requester may not know it
	next.Recovered = current.Recovered && len(next.InSync) < minInSync
	return withNextEpoch(next, current.Epoch)
}

// Ask is Change for a request by one of the partition's replicas. The primary may request any change. It may also
// request the same members again, which raises the epoch alone. This cancels its earlier requests that are not decided
// yet. Another in-sync replica may only request to become a joiner itself. Ask accepts Released from the primary only,
// because no other replica knows whether the primary still serves.
func Ask(current Partition, expected Epoch, desired Partition, minInSync int, by Replica) (Partition, error) {
	primary := by == current.Primary
	if !primary {
		desired.Released = false
	}
	next, err := Change(current, expected, desired, minInSync)
	switch {
	case primary && errors.Is(err, ErrNoChange):
		return Reopen(current)
	case err != nil || primary:
		return next, err
	case !isSelfDemotion(&current, &next, by):
		return Partition{}, fmt.Errorf("partition %d: %w: it is led by %s, the change was asked for by %s", current.ID, ErrNotToAsk,
			current.Primary, by)
	}
	return next, nil
}

// CanWait reports whether a change from current to desired can be decided later, together with others. This holds if it
// only adds to the in-sync set, and this set has more than minInSync replicas. Nothing waits for such a change.
func CanWait(current, desired *Partition, minInSync int) bool {
	if desired.Primary != current.Primary || len(current.InSync) <= minInSync {
		return false
	}
	for _, r := range current.InSync {
		if !desired.IsInSync(r) {
			return false
		}
	}
	return len(desired.InSync) > len(current.InSync)
}

// isSelfDemotion reports whether the change does nothing but take replica by out of the in-sync set. The replica becomes a
// joiner, or is removed if its node joins with another disk.
func isSelfDemotion(current, next *Partition, by Replica) bool {
	if next.Primary != current.Primary || !current.IsInSync(by) || next.IsInSync(by) {
		return false
	}
	others := func(set []Replica) []Replica {
		return slices.DeleteFunc(slices.Clone(set), func(r Replica) bool { return r == by })
	}
	return slices.Equal(next.InSync, others(current.InSync)) && slices.Equal(others(next.Joining), current.Joining)
}

// Reopen returns current under the next epoch, with the same members. A restarted primary needs it: it may have
// forgotten part of its old epoch, so it must never continue in that epoch.
func Reopen(current Partition) (Partition, error) {
	next := current.Clone()
	next.Released = false // it applies to one epoch only
	return withNextEpoch(next, current.Epoch)
}

func withNextEpoch(p Partition, from Epoch) (Partition, error) {
	if from.Number() == 1<<epochNumberBits-1 {
		return Partition{}, fmt.Errorf("partition %d: %w after %s", p.ID, ErrEpochsSpent, from)
	}
	p.Epoch = from.Next()
	return p, nil
}

// checkTransition checks what must hold between two consecutive configurations.
func checkTransition(current, next *Partition, minInSync int) error {
	if next.Primary == current.Primary &&
		slices.Equal(next.InSync, current.InSync) && slices.Equal(next.Joining, current.Joining) {
		return fmt.Errorf("partition %d: %w", current.ID, ErrNoChange)
	}
	promoted := next.Primary != current.Primary
	if promoted && !current.IsInSync(next.Primary) {
		return fmt.Errorf("partition %d: %w: %s", current.ID, ErrNotPromotable, next.Primary)
	}
	for _, r := range next.InSync {
		switch {
		case current.IsInSync(r):
		case !current.IsJoining(r):
			return fmt.Errorf("partition %d: %w: %s", current.ID, ErrNotJoined, r)
		case promoted:
			return fmt.Errorf("partition %d: %w: %s joins while %s takes over from %s",
				current.ID, ErrAddedByOther, r, next.Primary, current.Primary)
		}
	}
	if least := min(minInSync, len(current.InSync)); len(next.InSync) < least {
		return fmt.Errorf("partition %d: %w: %d, at least %d", current.ID, ErrBelowMinInSync, len(next.InSync), least)
	}
	return nil
}

// checkConfiguration checks what must hold in every single configuration. The sets of p must be sorted.
func checkConfiguration(p *Partition) error {
	if count := len(p.InSync) + len(p.Joining); count > MaxCopies {
		return fmt.Errorf("partition %d: %w: %d, at most %d", p.ID, ErrTooManyCopies, count, MaxCopies)
	}
	if !p.IsInSync(p.Primary) {
		return fmt.Errorf("partition %d: %w: %s", p.ID, ErrPrimaryNotInSync, p.Primary)
	}
	for i, r := range p.InSync {
		if r.Node == "" || r.Store == 0 {
			return fmt.Errorf("partition %d: %w: %s", p.ID, ErrUnnamedReplica, r)
		}
		if i > 0 && p.InSync[i-1].Node == r.Node {
			return fmt.Errorf("partition %d: %w: %s", p.ID, ErrDuplicateNode, r.Node)
		}
	}
	for i, r := range p.Joining {
		if r.Node == "" || r.Store == 0 {
			return fmt.Errorf("partition %d: %w: %s", p.ID, ErrUnnamedReplica, r)
		}
		if i > 0 && p.Joining[i-1].Node == r.Node || slices.Contains(p.InSync, r) {
			return fmt.Errorf("partition %d: %w: %s", p.ID, ErrDuplicateNode, r.Node)
		}
	}
	return nil
}

func sortReplicas(set []Replica) {
	slices.SortFunc(set, func(a, b Replica) int {
		if c := cmp.Compare(a.Node, b.Node); c != 0 {
			return c
		}
		return cmp.Compare(a.Store, b.Store)
	})
}

// Short reports whether p takes no writes because fewer than minInSync replicas are in sync. No failure makes the set so
// small, but raising the versions does, and so does a higher minInSync.
func (p *Partition) Short(minInSync int) bool { return len(p.InSync) < minInSync && !p.Recovered }
