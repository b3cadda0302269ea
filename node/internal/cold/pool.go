package cold

import (
	"sync"
	"time"
)

// Pool runs a bounded number of reads at a time. It is safe for concurrent use.
type Pool struct {
	limit   func() int
	workers sync.WaitGroup

	mu            sync.Mutex
	waiting       []task
	popNewestNext bool            // the next worker takes the newest task
	running       int             // tasks, and helpers of Each
	idleWorkers   []chan struct{} // each wakes a worker
	wakePending   bool            // a worker is about to look for a task
	lastUsedAt    time.Time       // set by Go
	closed        bool
}

type task struct {
	run      func()
	queuedAt time.Time
}

// NewPool returns a pool whose concurrency limit may change. A caller of Go must close it.
func NewPool(limit func() int) *Pool { return &Pool{limit: limit} }

// Go queues a read, and never blocks. The caller must bound the number of its reads, for example by Load.
func (p *Pool) Go(read func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.lastUsedAt = time.Now()
		p.waiting = append(p.waiting, task{read, p.lastUsedAt})
		p.wakeWorker()
	}
}

// Load returns the number of reads that run or wait, and how long the oldest one in the queue has waited.
func (p *Pool) Load() (reads int, waited time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiting) > 0 {
		waited = time.Since(p.waiting[0].queuedAt)
	}
	return p.running + len(p.waiting), waited
}

// UsedWithin reports whether a read runs, or was queued within d.
func (p *Pool) UsedWithin(d time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running > 0 || time.Since(p.lastUsedAt) < d
}

// Close drops the reads in the queue, and waits for those that Go has started.
func (p *Pool) Close() {
	p.mu.Lock()
	for _, worker := range p.idleWorkers {
		close(worker)
	}
	p.closed = true
	p.waiting, p.idleWorkers = nil, nil
	p.mu.Unlock()
	p.workers.Wait()
}

func (p *Pool) hasWork() bool { return len(p.waiting) > 0 && p.running < p.limit() }

// wakeWorker wakes one worker at a time, which wakes the next. So few workers serve reads that do not block. mu must be held.
func (p *Pool) wakeWorker() {
	if p.wakePending || !p.hasWork() {
		return
	}
	p.wakePending = true
	if last := len(p.idleWorkers) - 1; last >= 0 {
		p.idleWorkers[last] <- struct{}{}
		p.idleWorkers = p.idleWorkers[:last]
		return
	}
	p.workers.Go(p.runWorker)
}

func (p *Pool) runWorker() {
	woken := make(chan struct{}, 1)
	for {
		p.mu.Lock()
		p.wakePending = false
		for p.hasWork() {
			read := p.popTask()
			p.running++
			p.wakeWorker()
			p.mu.Unlock()
			read()
			p.mu.Lock()
			p.running--
		}
		if p.closed {
			p.mu.Unlock()
			return
		}
		p.idleWorkers = append(p.idleWorkers, woken)
		p.mu.Unlock()
		<-woken
	}
}

// popTask takes the oldest and the newest task in turns. So a small request does not wait behind the thousands of keys of
// one transaction, and that transaction does not starve.
func (p *Pool) popTask() func() {
	var t task
	if last := len(p.waiting) - 1; p.popNewestNext {
		t, p.waiting[last] = p.waiting[last], task{}
		p.waiting = p.waiting[:last]
	} else {
		t, p.waiting[0] = p.waiting[0], task{}
		p.waiting = p.waiting[1:]
	}
	p.popNewestNext = !p.popNewestNext
	return t.run
}

// Each calls read for 0 to count-1, concurrently. After the first error it starts no further call, and
// returns that error. The caller reads too, and gets helpers only while the pool has room. So a read may call Each.
func (p *Pool) Each(count int, read func(i int) error) error {
	g := &group{pool: p, count: count, read: read}
	g.work(false)
	g.helpers.Wait()
	return g.err
}

// group is a call of Each. The pool's mu guards it.
type group struct {
	pool        *Pool
	read        func(int) error
	next, count int
	helpers     sync.WaitGroup
	err         error
}

func (g *group) work(isHelper bool) {
	p := g.pool
	p.mu.Lock()
	for g.next < g.count && g.err == nil {
		if isHelper && p.running+len(p.waiting) > p.limit() {
			break // the queue needs its slot
		}
		i := g.next
		g.next++
		g.maybeStartHelper()
		p.mu.Unlock()
		err := g.read(i)
		p.mu.Lock()
		if g.err == nil {
			g.err = err
		}
	}
	if isHelper {
		p.running--
		p.wakeWorker()
	}
	p.mu.Unlock()
}

func (g *group) maybeStartHelper() {
	p := g.pool
	if g.next < g.count && p.running+len(p.waiting) < p.limit() {
		p.running++
		g.helpers.Go(func() { g.work(true) })
	}
}
