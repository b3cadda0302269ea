package state

import (
	"strings"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// MaxReasonBytes limits the reason of a change. Longer reasons are cut.
const MaxReasonBytes = 256

// Changed is the outcome of one change in a command with several.
type Changed struct {
	Partition ring.Partition // the new configuration
	Err       error          // *kverr.Error: the change was refused
}

// changePartitions decides each change separately, in order. It refuses a second change of the same partition: both
// come from the same old configuration, and the compare-and-set accepts only one of them.
func (s *State) changePartitions(index uint64, now int64, c *kringv1.ChangePartitionsCommand) []Changed {
	out := make([]Changed, len(c.GetChanges()))
	decided := make([]ring.Partition, 0, len(out))
	seen := make(map[ring.PartitionID]bool, len(out))
	moves := newChangeCounts()
	operations := make([][][]uint64, len(out)) // for each move of each change
	for i, change := range c.GetChanges() {
		p, err := s.partitionAfterChange(change)
		if err == nil && seen[p.ID] {
			err = kverr.Newf(kverr.StaleEpoch, "partition %d has changed within this command", p.ID)
		}
		if err != nil {
			out[i].Err = err
			continue
		}
		seen[p.ID] = true
		out[i].Partition = p
		decided = append(decided, p)
		moves.add(&s.Table.Partitions[p.ID], &p)
		operations[i] = s.attributeMoves(change)
	}
	if len(decided) == 0 {
		return out
	}
	s.setPartitions(index, now, decided)
	s.recordMoveEvents(moves)
	intents := intentEditor{State: s}
	for i, change := range c.GetChanges() {
		switch {
		case out[i].Err != nil:
		case change.GetInputs() != 0:
			intents.storeIntent(change, operations[i])
		default:
			s.countBegunMoves(index, change, operations[i])
		}
	}
	return out
}

// partitionAfterChange returns the configuration after a change. A replica has requested the change, or the coordinators have
// decided it. Coordinators clear Released, because only the primary knows that it has released the partition.
func (s *State) partitionAfterChange(c *kringv1.ChangePartitionCommand) (ring.Partition, error) {
	desired, expected := ringpb.ToPartition(c.GetDesired()), ring.Epoch(c.GetExpectedEpoch())
	var next ring.Partition
	var err error
	if by := ringpb.ToReplica(c.GetAskedBy()); by.IsZero() {
		desired.Released = false
		next, err = s.Table.Change(expected, desired)
	} else {
		next, err = s.Table.Ask(expected, desired, by)
	}
	if err != nil {
		return ring.Partition{}, ChangeError(err)
	}
	return next, nil
}

// Cut shortens s to at most n bytes without splitting a character.
func Cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "")
}
