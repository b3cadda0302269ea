package admission

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// floods has the timeouts of the clients whose callers give up in a queue. Several queues can share it, so that one
// client's callers need to give up only once. Its lock is taken after that of a queue.
type floods struct {
	start    time.Time
	anyUntil atomic.Int64 // no client floods after this time

	floodsMu sync.Mutex
	byClient map[Caller]flood
	sweepAt  int // the size at which ended floods are deleted
}

type flood struct {
	until    time.Duration // the other fields count until then
	timeouts int
	timeout  time.Duration // their shortest wait, because a busy server notices late that a caller has left
}

func newFloods() *floods { return &floods{start: time.Now(), byClient: map[Caller]flood{}} }

func (f *floods) now() time.Duration { return time.Since(f.start) }

// AnyFlooding reports whether any caller may be refused at once. It costs almost nothing.
func (f *floods) AnyFlooding() bool {
	until := f.anyUntil.Load()
	return until != 0 && int64(f.now()) < until
}

// timeoutOf returns after how long the callers of a client give up; 0: it does not flood.
func (f *floods) timeoutOf(now time.Duration, c Caller) time.Duration {
	if int64(now) >= f.anyUntil.Load() {
		return 0
	}
	f.floodsMu.Lock()
	defer f.floodsMu.Unlock()
	if known := f.byClient[c]; now < known.until && known.timeouts >= minTimeouts {
		return known.timeout
	}
	return 0
}

// record prolongs what is known about a client. waited is the time after which a caller has given up; 0: none has.
func (f *floods) record(now time.Duration, c Caller, waited time.Duration) {
	f.floodsMu.Lock()
	defer f.floodsMu.Unlock()
	if len(f.byClient) > f.sweepAt {
		maps.DeleteFunc(f.byClient, func(_ Caller, known flood) bool { return now >= known.until })
		f.sweepAt = 2 * len(f.byClient)
	}
	known := f.byClient[c]
	if now >= known.until {
		known = flood{}
	}
	known.until = now + floodDuration
	if waited > 0 {
		known.timeouts, known.timeout = known.timeouts+1, min(cmp.Or(known.timeout, waited), waited)
	}
	f.byClient[c] = known
	if known.timeouts >= minTimeouts {
		f.anyUntil.Store(int64(known.until))
	}
}
