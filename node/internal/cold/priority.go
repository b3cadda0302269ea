package cold

import (
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// WorkKind is a kind of background work that requests may have to wait for.
type WorkKind uint8

// The kinds of work.
const (
	WorkCopies   WorkKind = iota // writes of installs, repairs and value files, and ReadInBackground
	WorkTables                   // writes of flushes and compactions, and all sequential reads of tables
	WorkLogFiles                 // writes of new files of the log
	workManifest                 // always has priority, because Pebble completes no write while it records an ingestion
	numWorkKinds
)

// LogCategory marks the files that count as WorkLogFiles.
const LogCategory vfs.DiskWriteCategory = "kring-log"

func workKindOf(baseName string, c vfs.DiskWriteCategory) WorkKind {
	switch {
	case c == LogCategory:
		return WorkLogFiles
	case strings.HasSuffix(baseName, ".sst"):
		return WorkTables
	case strings.HasPrefix(baseName, "MANIFEST-"):
		return workManifest
	}
	return WorkCopies
}

// Prioritize serves background work before reads, including its operations that are already queued. A caller uses it
// while requests wait for that work, and then calls release once.
func (d *Disk) Prioritize(kinds ...WorkKind) (release func()) {
	d.queue.addPriorityRefs(kinds, 1)
	return func() { d.queue.addPriorityRefs(kinds, -1) }
}

// Prioritized reports whether requests wait for w.
func (d *Disk) Prioritized(w WorkKind) bool {
	d.queue.mu.Lock()
	defer d.queue.mu.Unlock()
	return d.queue.prioritized(w)
}

func (q *queue) prioritized(w WorkKind) bool { return w == workManifest || q.priorityRefs[w] > 0 }

func (q *queue) addPriorityRefs(kinds []WorkKind, count int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.accrueUsage()
	for _, w := range kinds {
		q.priorityRefs[w] += count
	}
	queued := q.waiting[classBackground]
	q.waiting[classBackground] = nil
	for _, o := range queued {
		q.enqueue(o)
	}
	q.dispatch()
}

// enqueue adds o to its class. Among urgent operations, those for the log come first.
func (q *queue) enqueue(o *operation) {
	if o.class == classBackground && q.prioritized(o.workKind) {
		o.class = classUrgent
	}
	position := len(q.waiting[o.class])
	if o.class == classUrgent && o.workKind == WorkLogFiles {
		position = 0
	}
	q.waiting[o.class] = slices.Insert(q.waiting[o.class], position, o)
}
