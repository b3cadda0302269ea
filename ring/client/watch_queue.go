package client

import "github.com/kringdb/kring/internal/knob"

// Bounds of the changes that wait for their callers. A watch beyond its bound leaves the hub, and reads the history later.
const (
	maxQueueBytes = 1 << 20 // limits one watch
	// If exceeded, each watch has an equal share of this, and at most maxQueueBytesUnderPressure.
	maxTotalQueueBytes         = 32 << 20
	maxQueueBytesUnderPressure = 16 << 10
	changeOverhead             = 192 // bytes of a Change without its contents
	pointerBytes               = 16  // cost of a change in a queue, and in the batch that is made of it
)

func (c *Change) size() int {
	a := &c.Attributes
	n := changeOverhead + len(c.Key) + len(c.Value) + len(c.Position) + len(a.ContentType) + len(a.ContentEncoding)
	for name, value := range a.Metadata {
		n += len(name) + len(value)
	}
	return n
}

// queuedChange is a change in the queues of one or more watches.
type queuedChange struct {
	Change
	bytes, refCount int
}

func newQueuedChange(c Change) *queuedChange { return &queuedChange{Change: c, bytes: c.size()} }

// changeQueue has the changes of one watch that its caller has not finished with.
type changeQueue struct {
	pending, delivered     []*queuedChange
	pendingBytes           int
	wakePending, overLimit bool // it is in queues.watchesToWake, or in queues.watchesOverLimit
}

// queues accounts for the queues of all watches. A change counts once, however many watches hold it.
type queues struct {
	queuedBytes      int
	watchCount       int // watches in the hub
	watchesToWake    []*watch
	watchesOverLimit []*watch
}

func (qs *queues) push(w *watch, c *queuedChange) {
	c.refCount++
	if c.refCount == 1 {
		qs.queuedBytes += c.bytes
	}
	tight := qs.queuedBytes > maxTotalQueueBytes && w.pendingBytes+c.bytes > min(maxQueueBytesUnderPressure, maxTotalQueueBytes/max(qs.watchCount, 1))
	if !w.overLimit && (tight || knob.Exceeds("watch.queue-bytes", w.pendingBytes, maxQueueBytes)) {
		w.overLimit, qs.watchesOverLimit = true, append(qs.watchesOverLimit, w)
	}
	qs.queuedBytes += pointerBytes
	w.pending, w.pendingBytes = append(w.pending, c), w.pendingBytes+c.bytes
	qs.scheduleWake(w)
}

func (qs *queues) scheduleWake(w *watch) {
	if !w.wakePending {
		w.wakePending, qs.watchesToWake = true, append(qs.watchesToWake, w)
	}
}

// wakeWatches wakes the watches that are due, and returns their number.
func (qs *queues) wakeWatches() int {
	due := qs.watchesToWake
	qs.watchesToWake = nil
	for _, w := range due {
		w.wakePending = false
		signal(w.ready)
	}
	return len(due)
}

func (qs *queues) takeOverLimit() (full []*watch) {
	full, qs.watchesOverLimit = qs.watchesOverLimit, nil
	for _, w := range full {
		w.overLimit = false
	}
	return full
}

// takeChanges returns the waiting changes of w. They count until releaseChanges or the next call.
func (qs *queues) takeChanges(w *watch) []*Change {
	qs.releaseChanges(w)
	w.delivered, w.pending, w.pendingBytes = w.pending, nil, 0
	batch := make([]*Change, len(w.delivered))
	for i, c := range w.delivered {
		batch[i] = &c.Change
	}
	return batch
}

func (qs *queues) releaseChanges(w *watch) {
	for _, c := range w.delivered {
		c.refCount--
		if c.refCount == 0 {
			qs.queuedBytes -= c.bytes
		}
	}
	qs.queuedBytes -= pointerBytes * len(w.delivered)
	w.delivered = nil
}
