package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// One survey reads about surveyWork bytes, and at most an eighth of that from one copy. That takes some tens of milliseconds.
const (
	surveyWork     = 16 << 20
	surveyCopyWork = surveyWork / 8
	// All nodes measure at the same moment. So they rest between two copies, and let requests pass. surveyRest is the sum.
	surveyRest = 400 * time.Millisecond
)

// copyMeasurer is a store that can measure a copy.
type copyMeasurer interface {
	MeasureCopy(id ring.PartitionID, maxWork int) (bytes uint64, work int, err error)
}

// surveyor measures the partitions of which this node is the primary, when the coordinators need the sizes for an estimate.
type surveyor struct {
	node  *Node
	store copyMeasurer  // nil: the store cannot measure
	due   chan struct{} // capacity 1

	wanted atomic.Uint64 // the survey that the last answer to a heartbeat requested; 0: none
	result atomic.Pointer[kringv1.CopySizes]
}

func newSurveyor(n *Node) *surveyor {
	store, _ := n.cfg.Store.(copyMeasurer)
	return &surveyor{node: n, store: store, due: make(chan struct{}, 1)}
}

// request takes the survey that an answer to a heartbeat names.
func (s *surveyor) request(survey uint64) {
	if s.wanted.Swap(survey) != survey && survey != 0 && s.store != nil {
		wake(s.due)
	}
}

// report returns the sizes for a heartbeat. They are repeated until the coordinators stop requesting them.
func (s *surveyor) report() *kringv1.CopySizes {
	if s.store == nil {
		return nil
	}
	if result := s.result.Load(); result != nil && result.GetSurvey() == s.wanted.Load() {
		return result
	}
	return &kringv1.CopySizes{}
}

// run measures on request until ctx ends.
func (s *surveyor) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.due:
		}
		sizes := &kringv1.CopySizes{Survey: s.wanted.Load()}
		if err := measureCopies(s.store, s.primaries(), sizes); err != nil {
			s.node.log.Warn("could not measure the copies, so estimates of moves use the size on disk", "error", err)
			sizes.Partitions, sizes.Bytes = nil, nil
		}
		s.result.Store(sizes)
		wake(s.node.beat)
	}
}

func (s *surveyor) primaries() (ids []ring.PartitionID) {
	t, self := s.node.table.Load(), s.node.self()
	for i := 0; t != nil && i < len(t.Partitions); i++ {
		if t.Partitions[i].Primary == self {
			ids = append(ids, t.Partitions[i].ID)
		}
	}
	return ids
}

// measureCopies adds the size of each partition to sizes. After surveyWork, the remaining ones get the median of the others:
// with that many keys, hashing makes most partitions alike.
func measureCopies(store copyMeasurer, ids []ring.PartitionID, sizes *kringv1.CopySizes) error {
	for _, id := range ids {
		sizes.Partitions = append(sizes.Partitions, uint32(id))
	}
	for left := surveyWork; left > 0 && len(sizes.Bytes) < len(ids); {
		bytes, work, err := store.MeasureCopy(ids[len(sizes.Bytes)], surveyCopyWork)
		if err != nil {
			return err
		}
		sizes.Bytes, left = append(sizes.Bytes, bytes), left-work
		time.Sleep(surveyRest * time.Duration(min(work, surveyCopyWork)) / surveyWork)
	}
	measured := slices.Sorted(slices.Values(sizes.Bytes))
	for len(sizes.Bytes) < len(ids) {
		sizes.Bytes = append(sizes.Bytes, measured[len(measured)/2])
	}
	return nil
}
