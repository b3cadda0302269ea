package account

import (
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/ring"
)

// minAgeToMeasure is the age from which the account includes what a snapshot keeps in the store's tables. Measuring
// that costs more than sending a small copy.
const minAgeToMeasure = 3 * time.Second

// OutgoingSnapshot is a snapshot in the account of its joiner.
type OutgoingSnapshot struct {
	openedAt      time.Time
	tracker       *Tracker
	key           moveKey
	snapshot      Snapshot
	size          uint64 // estimated
	sentBytes     atomic.Uint64
	reportedBytes uint64 // sentBytes at the last takeProgress; guarded by Tracker.mu
	abandoned     chan struct{}
}

// BeginSnapshot enters a snapshot into the account of its joiner. The caller must call End before it closes the snapshot.
func (tr *Tracker) BeginSnapshot(id ring.PartitionID, joiner ring.Replica, snapshot Snapshot) *OutgoingSnapshot {
	s := &OutgoingSnapshot{
		tracker: tr, key: moveKey{id, joiner}, snapshot: snapshot, size: tr.cfg.CopyBytes(id),
		abandoned: make(chan struct{}), openedAt: time.Now(),
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	m := &move{snapshot: s, pinsLog: true, joinerSeq: snapshot.Seq(), lastAnsweredAt: time.Now(), lagShrankAt: time.Now()}
	if earlier := tr.moves[s.key]; earlier != nil {
		m.abandonCount = earlier.abandonCount
	}
	tr.moves[s.key] = m
	return s
}

// Size estimates the bytes of the snapshot.
func (s *OutgoingSnapshot) Size() uint64 { return s.size }

// RecordSent counts a chunk.
func (s *OutgoingSnapshot) RecordSent(bytes int) { s.sentBytes.Add(uint64(bytes)) }

// Abandoned returns a channel that is closed if the sender must stop, and close the snapshot.
func (s *OutgoingSnapshot) Abandoned() <-chan struct{} { return s.abandoned }

// End ends the sending. If the snapshot was sent whole, the log stays from its end on, until the joiner has caught up.
func (s *OutgoingSnapshot) End(whole bool) {
	tr := s.tracker
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if m := tr.moves[s.key]; m != nil && m.snapshot == s {
		m.snapshot, m.pinsLog = nil, whole
		if !whole {
			m.joinerSeq = 0
		}
		tr.updateLogRetention()
	}
}

// takeProgress returns the bytes that were sent since the last call, those that are left, and those that the snapshot keeps. The size may be too
// low, so a sixteenth of the sent bytes is always left.
func (s *OutgoingSnapshot) takeProgress() (sent, left, kept uint64) {
	all := s.sentBytes.Load()
	sent, s.reportedBytes = all-s.reportedBytes, all
	if keeper, ok := s.snapshot.(RetainingSnapshot); ok && time.Since(s.openedAt) >= minAgeToMeasure {
		kept = keeper.Kept()
	}
	return sent, max(s.size-min(s.size, all), all/16, 1), kept
}
