package cold

import (
	"sync"
	"time"
)

// class is the priority of an operation.
type class uint8

const (
	ofLog      class = iota // never waits
	ofUrgent                // background work that requests wait for (priority.go)
	ofRequests              // and other random reads; Disk.Each limits those of jobs
	ofBackground
	classes
)

// requestsShare is how many slots requests get for each slot of background work, while both wait.
const requestsShare = 2

// operation is one read, write or sync of the device.
type operation struct {
	class class
	work  Work // only background operations have one
	write bool
	bytes int

	admitted chan struct{}
	started  time.Time
	load     int  // the slots in use at its start, with its own
	alone    bool // the device's queue was as short as it gets
}

// pieceSlots is the weight of a piece, which takes volumes one to six times as long as a block.
const pieceSlots = 3

func (o *operation) slots() int { return 1 + min(o.bytes, PieceBytes)*(pieceSlots-1)/PieceBytes }

// Use is what the device has done since the start.
type Use struct {
	Operations, Bytes uint64
	Busy              time.Duration // with at least one operation in progress
	Queued            time.Duration // with at least one operation waiting in the node
}

// queue keeps operations in the node until the device has room, because the device serves them in the order of their
// arrival. Each waiting operation blocks its goroutine, which bounds the queue.
type queue struct {
	mu      sync.Mutex
	depth   depth
	waiting [classes][]*operation
	running [classes]int
	waiters [works]int // unreleased calls of Prioritize
	load    int        // slots in use
	owed    int        // slots that requests get before the next background operation
	use     Use
	changed time.Time
	crowded time.Time // the last start of an operation that was not alone
}

// enter waits until the device may get o. The caller must then call leave.
func (q *queue) enter(o *operation) {
	q.mu.Lock()
	q.advance()
	if o.class == ofLog {
		q.start(o)
		q.mu.Unlock()
		return
	}
	o.admitted = make(chan struct{})
	q.enqueue(o)
	q.dispatch()
	q.mu.Unlock()
	<-o.admitted
}

// leave ends an operation that the device has served in the given time; 0: it has not reached the device.
func (q *queue) leave(o *operation, took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.advance()
	q.running[o.class]--
	q.load -= o.slots()
	if took > 0 {
		q.use.Operations += uint64(max((o.bytes+PieceBytes-1)/PieceBytes, 1))
		q.use.Bytes += uint64(o.bytes)
		if o.class != ofLog {
			o.alone = o.alone && q.crowded.Before(o.started) // a later one may have reached the device first
			q.depth.note(q.changed, o, took)
		}
	}
	q.dispatch()
}

// queued returns the number of waiting operations.
func (q *queue) queued() int {
	return len(q.waiting[ofUrgent]) + len(q.waiting[ofRequests]) + len(q.waiting[ofBackground])
}

// next returns the class that may start an operation. The class whose turn it is may always have one in progress, and
// so may requests and urgent work. So neither the log nor a stuck write blocks all reads.
func (q *queue) next(limit int) (_ class, ok bool) {
	// Requests keep as many operations in progress as urgent work, so that a long write stall does not stop the reads.
	order := [...]class{ofUrgent, ofBackground, ofRequests}
	if len(q.waiting[ofUrgent]) > 0 && q.running[ofUrgent] >= q.running[ofRequests] {
		order = [...]class{ofRequests, ofUrgent, ofBackground}
	}
	for _, c := range order {
		outOfTurn := c == ofBackground && q.owed > 0 && len(q.waiting[ofRequests]) > 0
		if len(q.waiting[c]) > 0 && !outOfTurn && (q.load < limit || q.running[c] == 0) {
			return c, true
		}
	}
	return 0, false
}

// dispatch starts waiting operations.
func (q *queue) dispatch() {
	for q.queued() > 0 {
		limit := q.depth.limit(q.changed)
		next, ok := q.next(limit)
		if !ok {
			return
		}
		o := q.waiting[next][0]
		q.waiting[next] = q.waiting[next][1:]
		if next == ofBackground {
			q.owed = requestsShare * o.slots()
		}
		if next == ofRequests {
			q.owed = max(q.owed-o.slots(), 0)
		}
		others := q.running[ofUrgent] + q.running[ofRequests] + q.running[ofBackground]
		o.alone = others == 0 || others == 1 && limit == 1
		if !o.alone {
			q.crowded = q.changed
		}
		q.start(o)
		close(o.admitted)
	}
}

func (q *queue) start(o *operation) {
	q.running[o.class]++
	q.load += o.slots()
	o.load, o.started = q.load, q.changed
}

// advance counts the time since the last change.
func (q *queue) advance() {
	now := time.Now()
	if q.load > 0 {
		q.use.Busy += now.Sub(q.changed)
	}
	if q.queued() > 0 {
		q.use.Queued += now.Sub(q.changed)
	}
	q.changed = now
}
