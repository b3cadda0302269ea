package client

import "github.com/kringdb/kring/internal/knob"

// Bounds of the changes that wait for their callers. A watch beyond its bound leaves the hub, and reads the history later.
const (
	queueBytes      = 1 << 20  // of one watch
	allQueuesBytes  = 32 << 20 // above it, each watch has an equal share of this, and at most tightQueueBytes
	tightQueueBytes = 16 << 10
	changeOverhead  = 192 // bytes of a Change without its contents
	pointerBytes    = 16  // of a change in a queue, and in the batch that is made of it
)

func (c *Change) size() int {
	a := &c.Attributes
	n := changeOverhead + len(c.Key) + len(c.Value) + len(c.Position) + len(a.ContentType) + len(a.ContentEncoding)
	for name, value := range a.Metadata {
		n += len(name) + len(value)
	}
	return n
}

// queued is a change in the queues of one or more watches.
type queued struct {
	Change
	bytes, holders int
}

func newQueued(c Change) *queued { return &queued{Change: c, bytes: c.size()} }

// changeQueue has the changes of one watch that its caller has not finished with.
type changeQueue struct {
	waiting, taken []*queued
	bytes          int  // of waiting
	due, full      bool // it is in queues.due, or in queues.full
}

// queues accounts for the queues of all watches. A change counts once, however many watches hold it.
type queues struct {
	bytes   int
	sharers int      // watches in the hub
	due     []*watch // to wake
	full    []*watch
}

func (qs *queues) push(w *watch, c *queued) {
	c.holders++
	if c.holders == 1 {
		qs.bytes += c.bytes
	}
	tight := qs.bytes > allQueuesBytes && w.bytes+c.bytes > min(tightQueueBytes, allQueuesBytes/max(qs.sharers, 1))
	if !w.full && (tight || knob.Exceeds("watch.queue-bytes", w.bytes, queueBytes)) {
		w.full, qs.full = true, append(qs.full, w)
	}
	qs.bytes += pointerBytes
	w.waiting, w.bytes = append(w.waiting, c), w.bytes+c.bytes
	qs.notify(w)
}

func (qs *queues) notify(w *watch) {
	if !w.due {
		w.due, qs.due = true, append(qs.due, w)
	}
}

// wake wakes the watches that are due, and returns their number.
func (qs *queues) wake() int {
	due := qs.due
	qs.due = nil
	for _, w := range due {
		w.due = false
		signal(w.ready)
	}
	return len(due)
}

func (qs *queues) takeFull() (full []*watch) {
	full, qs.full = qs.full, nil
	for _, w := range full {
		w.full = false
	}
	return full
}

// take returns the waiting changes of w. They count until release or the next take.
func (qs *queues) take(w *watch) []*Change {
	qs.release(w)
	w.taken, w.waiting, w.bytes = w.waiting, nil, 0
	batch := make([]*Change, len(w.taken))
	for i, c := range w.taken {
		batch[i] = &c.Change
	}
	return batch
}

func (qs *queues) release(w *watch) {
	for _, c := range w.taken {
		c.holders--
		if c.holders == 0 {
			qs.bytes -= c.bytes
		}
	}
	qs.bytes -= pointerBytes * len(w.taken)
	w.taken = nil
}
