package store

import "time"

// A flush drops the segments that are old enough at that moment. Others become old while nothing is written, and they may
// hold a gigabyte of deleted values. So while the log has sealed segments, the flusher looks at them when they are due.
const (
	tidyAtLeast = time.Second // between two looks
	tidyAtMost  = time.Minute
)

// tidyAfter returns when to look at the log again; 0: it has no sealed segment.
func (l *log) tidyAfter(retainFor, historyFor time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segments) == 1 {
		return 0
	}
	after := tidyAtMost
	if oldest := l.segments[0]; oldest.number < l.recentFrom {
		after = min(after, historyFor-time.Since(oldest.sealed))
	}
	if recent, _ := l.recent(); len(recent) > 1 {
		wait := retainFor - time.Since(recent[0].sealed)
		if wait < 0 { // a snapshot or another replica still needs it
			wait = retainFor
		}
		after = min(after, wait)
	}
	return max(after, tidyAtLeast)
}

// tidy drops the old segments. If the store has changed, its next flush makes more of them the past. Otherwise tidy does.
func (d *disk) tidy() error {
	d.mu.Lock()
	idle := len(d.dirty) == 0 && d.log.firstKept(d.neededFrom(), d.retention()) != d.log.firstRecent()
	d.mu.Unlock()
	if idle {
		return d.flush(true)
	}
	d.flusher.flushing.Lock()
	defer d.flusher.flushing.Unlock()
	if err := d.log.failure(); err != nil {
		return err
	}
	return d.dropPast()
}

func (l *log) firstRecent() *segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	recent, _ := l.recent()
	return recent[0]
}
