package account

import (
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/ring"
)

// Sending is a snapshot that the node sends.
type Sending struct {
	tracker   *Tracker
	key       key
	snapshot  Snapshot
	size      uint64 // estimated
	sent      atomic.Uint64
	counted   uint64 // of sent; guarded by Tracker.mu
	abandoned chan struct{}
}

// Begin enters a snapshot into the account of its joiner. The caller must call End before it closes the snapshot.
func (tr *Tracker) Begin(id ring.PartitionID, joiner ring.Replica, snapshot Snapshot) *Sending {
	s := &Sending{tracker: tr, key: key{id, joiner}, snapshot: snapshot, size: max(snapshot.Bytes(), tr.cfg.Size(id)), abandoned: make(chan struct{})}
	if tr.cfg.Store == nil {
		return s
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	m := &move{sending: s, pinsLog: true, after: snapshot.Seq(), answered: time.Now(), shrank: time.Now()}
	if earlier := tr.moves[s.key]; earlier != nil {
		m.abandoned = earlier.abandoned
	}
	tr.moves[s.key] = m
	return s
}

// Size estimates the bytes of the snapshot.
func (s *Sending) Size() uint64 { return s.size }

// Sent counts a chunk.
func (s *Sending) Sent(bytes int) { s.sent.Add(uint64(bytes)) }

// Abandoned returns a channel that is closed if the sender must stop, and close the snapshot.
func (s *Sending) Abandoned() <-chan struct{} { return s.abandoned }

// End ends the sending. If the snapshot was sent whole, the log stays from its end on, until the joiner has caught up.
func (s *Sending) End(whole bool) {
	tr := s.tracker
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if m := tr.moves[s.key]; m != nil && m.sending == s {
		m.sending, m.pinsLog = nil, whole
		if !whole {
			m.after = 0
		}
		tr.keepLog()
	}
}

// take returns the bytes that were sent since the last call, those that are left, and those that the snapshot keeps. The size may be too
// low, so a sixteenth of the sent bytes is always left.
func (s *Sending) take() (sent, left, kept uint64) {
	all := s.sent.Load()
	sent, s.counted = all-s.counted, all
	if keeper, ok := s.snapshot.(Keeper); ok {
		kept = keeper.Kept()
	}
	return sent, max(s.size-min(s.size, all), all/16, 1), kept
}
