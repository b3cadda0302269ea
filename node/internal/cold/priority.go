package cold

import (
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Work is a kind of background work that requests may have to wait for.
type Work uint8

// The kinds of work.
const (
	Copies   Work = iota // writes of installs, repairs and value files, and ReadInBackground
	Tables               // writes of flushes and compactions, and all sequential reads of tables
	LogFiles             // writes of new files of the log
	manifest             // always has priority, because Pebble completes no write while it records an ingestion
	works
)

// LogCategory marks the files that count as LogFiles.
const LogCategory vfs.DiskWriteCategory = "kring-log"

func workOf(baseName string, c vfs.DiskWriteCategory) Work {
	switch {
	case c == LogCategory:
		return LogFiles
	case strings.HasSuffix(baseName, ".sst"):
		return Tables
	case strings.HasPrefix(baseName, "MANIFEST-"):
		return manifest
	}
	return Copies
}

// Prioritize serves background work before reads, including its operations that are already queued. A caller uses it
// while requests wait for that work, and then calls release once.
func (d *Disk) Prioritize(kinds ...Work) (release func()) {
	d.queue.addWaiters(kinds, 1)
	return func() { d.queue.addWaiters(kinds, -1) }
}

// Prioritized reports whether requests wait for w.
func (d *Disk) Prioritized(w Work) bool {
	d.queue.mu.Lock()
	defer d.queue.mu.Unlock()
	return d.queue.prioritized(w)
}

func (q *queue) prioritized(w Work) bool { return w == manifest || q.waiters[w] > 0 }

func (q *queue) addWaiters(kinds []Work, count int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.advance()
	for _, w := range kinds {
		q.waiters[w] += count
	}
	queued := q.waiting[ofBackground]
	q.waiting[ofBackground] = nil
	for _, o := range queued {
		q.enqueue(o)
	}
	q.dispatch()
}

// enqueue adds o to its class. Among urgent operations, those for the log come first.
func (q *queue) enqueue(o *operation) {
	if o.class == ofBackground && q.prioritized(o.work) {
		o.class = ofUrgent
	}
	position := len(q.waiting[o.class])
	if o.class == ofUrgent && o.work == LogFiles {
		position = 0
	}
	q.waiting[o.class] = slices.Insert(q.waiting[o.class], position, o)
}
