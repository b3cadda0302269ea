package store

import (
	"errors"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/tablerepair"
)

const (
	compactionRetryDelay = time.Second
	statsRetryDelay      = 100 * time.Millisecond
)

// compactionScheduler starts Pebble's compactions, as many at a time as Pebble allows. Unlike Pebble's own scheduler, it pauses after
// one has failed in a damaged table, or for lack of room. Pebble would repeat that one at once, and take a whole processor until the repair.
type compactionScheduler struct {
	db       pebble.DBForCompaction
	wakeCh   chan struct{} // capacity 1: a waiting compaction may be able to start
	stop     chan struct{}
	stopOnce sync.Once
	done     sync.WaitGroup

	mu          sync.Mutex // taken after Pebble's locks
	enabled     bool       // pebble.Open has returned
	running     int
	progress    chan struct{} // closed when run has next looked for work; nil: no compaction runs or can start
	lastFailure error         // error of the last compaction that has failed in a table, or had no room; nil: none
	resumeAt    time.Time
}

var _ pebble.CompactionScheduler = (*compactionScheduler)(nil)

func newCompactionScheduler() *compactionScheduler {
	return &compactionScheduler{wakeCh: make(chan struct{}, 1), stop: make(chan struct{})}
}

func (s *compactionScheduler) Register(_ int, db pebble.DBForCompaction) {
	s.db = db
	s.done.Go(s.run)
}

// enable allows compactions. pebble.Open waits for those that start during it, and after a bulk load they can take minutes.
func (s *compactionScheduler) enable() {
	s.mu.Lock()
	s.enabled = true
	s.mu.Unlock()
	notify(s.wakeCh)
}

func (s *compactionScheduler) Unregister() {
	s.stopOnce.Do(func() { close(s.stop) })
	s.done.Wait()
}

func (s *compactionScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	if ok, _ := s.tryAcquireSlot(); ok {
		return true, s
	}
	s.UpdateGetAllowedWithoutPermission() // run must check again if it holds the last slot itself
	return false, nil
}

func (s *compactionScheduler) UpdateGetAllowedWithoutPermission() { notify(s.wakeCh) }

func (s *compactionScheduler) Started()                                          {}
func (s *compactionScheduler) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (s *compactionScheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Done ends a compaction.
func (s *compactionScheduler) Done() {
	s.releaseSlot()
	s.UpdateGetAllowedWithoutPermission()
}

// tryAcquireSlot takes a slot for a compaction. If there is none, pause is how long the pause after a failure still
// lasts.
func (s *compactionScheduler) tryAcquireSlot() (ok bool, pause time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastFailure != nil {
		pause = time.Until(s.resumeAt)
	}
	select {
	case <-s.stop:
		return false, 0
	default:
	}
	if !s.enabled || pause > 0 || s.running >= s.db.GetAllowedWithoutPermission() {
		return false, pause
	}
	s.running++
	if s.progress == nil {
		s.progress = make(chan struct{})
	}
	return true, 0
}

func (s *compactionScheduler) releaseSlot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
}

// run starts the compactions that TrySchedule has refused.
func (s *compactionScheduler) run() {
	for again := (<-chan time.Time)(nil); ; {
		select {
		case <-s.stop:
			return
		case <-s.wakeCh:
		case <-again:
		}
		ok, pause := s.tryAcquireSlot()
		for ok && s.db.Schedule(s) {
			ok, pause = s.tryAcquireSlot()
		}
		if ok {
			s.releaseSlot()
		}
		s.reportProgress()
		again = nil
		if pause > 0 {
			again = time.After(pause)
		}
	}
}

// reportProgress wakes the callers of awaitProgress. Only run calls it, so that the moment between two compactions does not look idle.
func (s *compactionScheduler) reportProgress() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.progress != nil {
		close(s.progress)
	}
	s.progress = nil
	if s.running > 0 {
		s.progress = make(chan struct{})
	}
}

// awaitProgress waits until a compaction may have ended. It returns false if there is none to wait for.
func (s *compactionScheduler) awaitProgress() bool {
	s.mu.Lock()
	progress := s.progress
	s.mu.Unlock()
	if progress == nil {
		return false
	}
	select {
	case <-progress:
		return true
	case <-s.stop:
		return false
	}
}

func (s *compactionScheduler) compactionEnded(info pebble.CompactionInfo) {
	pause := compactionRetryDelay
	if errors.Is(info.Err, errCompactionNoSpace) {
		pause = noSpaceBackoff
	} else if _, inTable := tablerepair.TableOf(info.Err); !inTable {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastFailure, s.resumeAt = info.Err, time.Now().Add(pause)
}

// backOffAfterError delays the goroutine that reads the statistics of tables, which Pebble also repeats at once. It must not delay
// a compaction, which reports its error while it holds Pebble's lock.
func (s *compactionScheduler) backOffAfterError(err error) {
	s.mu.Lock()
	compaction := errors.Is(err, s.lastFailure)
	s.mu.Unlock()
	if _, inTable := tablerepair.TableOf(err); !inTable || compaction {
		return
	}
	select {
	case <-s.stop:
	case <-time.After(statsRetryDelay):
	}
}
