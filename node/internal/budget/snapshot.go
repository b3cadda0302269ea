package budget

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// Snapshot applies a Budget's time to one snapshot that the node sends. The oldest snapshot gets the time first. With equal parts,
// all would end late and together, and the node would send nothing while they are decided.
type Snapshot struct {
	budget *Budget
	id     ring.PartitionID
	ended  chan struct{}
}

// Begin returns the Snapshot of a partition. The caller must call End.
func (b *Budget) Begin(id ring.PartitionID) *Snapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &Snapshot{budget: b, id: id, ended: make(chan struct{})}
	b.sending = append(b.sending, s)
	return s
}

// End lets the next snapshot continue.
func (s *Snapshot) End() {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	s.budget.sending = slices.DeleteFunc(s.budget.sending, func(other *Snapshot) bool { return other == s })
	close(s.ended)
}

// Yield is Budget.Yield, and then waits while older snapshots use the time. That wait is limited, so that the joiner sees progress.
func (s *Snapshot) Yield(ctx context.Context, bytes int, worked time.Duration) {
	s.budget.Yield(ctx, s.id, bytes, worked)
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < longestPause; {
		oldest, wait := s.behind()
		if wait <= 0 {
			return
		}
		s.budget.pause(ctx, wait, oldest.ended)
	}
}

// behind returns the oldest snapshot with the same buckets, and how long s must wait for it. Each older snapshot keeps a further
// part of the saved time from s. So s gets what they leave, for example while they wait for their joiners.
func (s *Snapshot) behind() (oldest *Snapshot, wait time.Duration) {
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	own, free := b.of(s.id), timeSavedFor
	for _, other := range slices.Backward(b.sending[:slices.Index(b.sending, s)]) {
		if b.of(other.id) == own {
			oldest, free = other, free/2
		}
	}
	if oldest == nil || own.seconds.rate == 0 {
		return nil, 0
	}
	return oldest, own.seconds.until(time.Now(), timeSavedFor-free)
}
