package cold

import (
	"sync"
	"time"
)

type priorityClass uint8

const (
	classLog     priorityClass = iota // never waits
	classUrgent                       // background work that requests wait for (priority.go)
	classRequest                      // reads of requests and other random reads; Disk.Each limits those of jobs
	classBackground
	numClasses
)

// requestWeight is how many slots requests get for each slot of background work, while both wait.
const requestWeight = 2

// operation is one read, write or sync of the device.
type operation struct {
	class    priorityClass
	workKind WorkKind // only background operations have one
	write    bool
	bytes    int

	admitted          chan struct{}
	startedAt         time.Time
	slotsInUseAtStart int  // the slots in use at its start, with its own
	uncontended       bool // the device's queue was as short as it gets
}

// pieceSlots is the weight of a piece, which takes volumes one to six times as long as a block.
const pieceSlots = 3

func (o *operation) slots() int { return 1 + min(o.bytes, PieceBytes)*(pieceSlots-1)/PieceBytes }

// Usage is what the device has done since the start.
type Usage struct {
	Operations, Bytes uint64
	BusyTime          time.Duration // time with at least one operation in progress
	DataTime          time.Duration // the same without small writes to the log, which merge as the load grows
	QueuedTime        time.Duration // time with at least one operation waiting in the node
}

// queue keeps operations in the node until the device has room, because the device serves them in the order of their
// arrival. Each waiting operation blocks its goroutine, which bounds the queue.
type queue struct {
	mu                  sync.Mutex
	depth               depthController
	waiting             [numClasses][]*operation
	running             [numClasses]int
	priorityRefs        [numWorkKinds]int // unreleased calls of Prioritize
	slotsInUse          int
	slotsOwedToRequests int // slots that requests get before the next background operation
	usage               Usage
	updatedAt           time.Time
	lastContendedAt     time.Time // the last start of an operation that was not alone
}

// acquire waits until the device may get o. The caller must then call release.
func (q *queue) acquire(o *operation) {
	q.mu.Lock()
	q.accrueUsage()
	if o.class == classLog {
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

// release ends an operation that the device has served in the given time; 0: it has not reached the device.
func (q *queue) release(o *operation, took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.accrueUsage()
	q.running[o.class]--
	q.slotsInUse -= o.slots()
	if took > 0 {
		q.usage.Operations += uint64(max((o.bytes+PieceBytes-1)/PieceBytes, 1))
		q.usage.Bytes += uint64(o.bytes)
		if o.class != classLog {
			o.uncontended = o.uncontended && q.lastContendedAt.Before(o.startedAt) // a later one may have reached the device first
			q.depth.observeLatency(q.updatedAt, o, took)
		}
	}
	q.dispatch()
}

func (q *queue) queuedCount() int {
	return len(q.waiting[classUrgent]) + len(q.waiting[classRequest]) + len(q.waiting[classBackground])
}

// nextClass returns the class that may start an operation. The class whose turn it is may always have one in progress, and
// so may requests and urgent work. So neither the log nor a stuck write blocks all reads.
func (q *queue) nextClass(limit int) (_ priorityClass, ok bool) {
	// Requests keep as many operations in progress as urgent work, so that a long write stall does not stop the reads.
	order := [...]priorityClass{classUrgent, classBackground, classRequest}
	if len(q.waiting[classUrgent]) > 0 && q.running[classUrgent] >= q.running[classRequest] {
		order = [...]priorityClass{classRequest, classUrgent, classBackground}
	}
	for _, c := range order {
		outOfTurn := c == classBackground && q.slotsOwedToRequests > 0 && len(q.waiting[classRequest]) > 0
		if len(q.waiting[c]) > 0 && !outOfTurn && (q.slotsInUse < limit || q.running[c] == 0) {
			return c, true
		}
	}
	return 0, false
}

// dispatch starts waiting operations.
func (q *queue) dispatch() {
	for q.queuedCount() > 0 {
		limit := q.depth.limit(q.updatedAt)
		next, ok := q.nextClass(limit)
		if !ok {
			return
		}
		o := q.waiting[next][0]
		q.waiting[next] = q.waiting[next][1:]
		if next == classBackground {
			q.slotsOwedToRequests = requestWeight * o.slots()
		}
		if next == classRequest {
			q.slotsOwedToRequests = max(q.slotsOwedToRequests-o.slots(), 0)
		}
		others := q.running[classUrgent] + q.running[classRequest] + q.running[classBackground]
		o.uncontended = others == 0 || others == 1 && limit == 1
		if !o.uncontended {
			q.lastContendedAt = q.updatedAt
		}
		q.start(o)
		close(o.admitted)
	}
}

func (q *queue) start(o *operation) {
	q.running[o.class]++
	q.slotsInUse += o.slots()
	o.slotsInUseAtStart, o.startedAt = q.slotsInUse, q.updatedAt
}

// accrueUsage counts the time since the last change.
func (q *queue) accrueUsage() {
	now := time.Now()
	if q.slotsInUse > 0 {
		q.usage.BusyTime += now.Sub(q.updatedAt)
	}
	if q.slotsInUse > q.running[classLog] {
		q.usage.DataTime += now.Sub(q.updatedAt)
	}
	if q.queuedCount() > 0 {
		q.usage.QueuedTime += now.Sub(q.updatedAt)
	}
	q.updatedAt = now
}
