// Package pacer makes a node's background work pause for requests. Without pauses, a request waits behind that work for a whole time
// slice of Go's scheduler. That is 10 ms, and it happens at each step of the request, on several nodes. jobs.go lists all jobs.
//
// A store and its node share one Pacer. It takes no other lock while it holds its own, and it holds none during a pause.
package pacer

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

const (
	longestPause = 250 * time.Millisecond // so a job notices soon that it has become urgent
	movingFor    = 3 * time.Second        // after a move's last pause; it bridges the decisions between two moves
)

// Urgency says which pauses a job can afford at the moment.
type Urgency uint8

const (
	CanWait Urgency = iota // the job also makes way for moves
	Due                    // it takes only its usual pauses
	Urgent                 // it does not pause
)

// UrgentIf returns Urgent or CanWait.
func UrgentIf(urgent bool) Urgency {
	if urgent {
		return Urgent
	}
	return CanWait
}

// Owner is a store that has a Pacer.
type Owner interface{ Pacer() *Pacer }

// Pacer is safe for concurrent use.
type Pacer struct {
	mu       sync.Mutex
	cores    float64
	moved    time.Time
	movesCPU time.Duration // see TakeMovesCPU
	lanes    [len(jobs)]lane

	requests requests
}

type lane struct {
	usual part
	cpu   cpuEstimate
	paid  time.Time     // when the job's work so far is within its share
	turn  chan struct{} // full while a worker pauses; workers pause one after the other, so that requests run between any two turns
}

// New returns a Pacer for a node with a whole processor or more.
func New() *Pacer {
	p := &Pacer{cores: 1}
	for job := range jobs {
		p.lanes[job] = lane{usual: jobs[job].usual, turn: make(chan struct{}, 1)}
	}
	return p
}

// SetCores sets the node's CPU quota, which must be positive. Below one core, all shares are parts of the quota.
func (p *Pacer) SetCores(cores float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cores = cores
}

// SetShare replaces a job's usual share. With 0, the job does not pause.
func (p *Pacer) SetShare(job Job, share float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lanes[job].usual.share = share
}

// Rest pauses after one turn of work, until the job is within its share or ctx ends. Most workers use Begin, which times the turns.
func (p *Pacer) Rest(ctx context.Context, job Job, worked time.Duration, urgency Urgency) {
	paid, pauses := p.charge(job, worked, urgency)
	if !pauses {
		return
	}
	select {
	case <-ctx.Done():
	case p.lanes[job].turn <- struct{}{}:
		backoff.Pause(ctx, max(time.Until(paid), jobs[job].shortest))
		<-p.lanes[job].turn
	}
}

// charge adds a turn to a job's work. It returns when that is paid for, and whether the worker pauses.
func (p *Pacer) charge(job Job, worked time.Duration, urgency Urgency) (paid time.Time, pauses bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	rule, lane, now := &jobs[job], &p.lanes[job], time.Now()
	part, cpu := lane.usual, lane.cpu.of(worked)
	if rule.moves {
		cpu *= chunkOverhead
		p.movesCPU += cpu
	}
	yieldsToMoves := rule.besideMoves.share > 0 && now.Sub(p.moved) < movingFor
	if urgency == CanWait && yieldsToMoves {
		part = rule.besideMoves
	}
	if urgency == Urgent || part.share == 0 {
		return now, false
	}
	if rule.moves {
		p.moved = now
	}
	worked = min(worked, part.counted)
	lasts := float64(worked) / part.share
	if p.cores < 1 {
		lasts = max(lasts, float64(cpu)/min(part.share, mostOfQuota)/p.cores)
	}
	owed := max(lane.paid.Sub(now), -worked-rule.madeUp) + time.Duration(lasts)
	lane.paid = now.Add(min(owed, longestPause))
	return lane.paid, owed > 0 || rule.shortest > 0
}

// Work is one worker of a job. Only one goroutine may use it.
type Work struct {
	Worked time.Duration // in all finished turns

	pacer   *Pacer
	job     Job
	urgency func() Urgency
	resumed time.Time
}

// Begin starts a worker's first turn. The worker calls urgency at the end of each turn; nil: CanWait.
func (p *Pacer) Begin(job Job, urgency func() Urgency) *Work {
	if urgency == nil {
		urgency = func() Urgency { return CanWait }
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if lane := &p.lanes[job]; lane.paid.Before(now) {
		lane.paid = now // an idle job saves no time
	}
	return &Work{pacer: p, job: job, urgency: urgency, resumed: now}
}

// Pause pauses if the worker's turn is over, and otherwise only reads the clock. It returns early if ctx ends.
func (w *Work) Pause(ctx context.Context) {
	if worked := time.Since(w.resumed); worked >= jobs[w.job].turn {
		w.pacer.Rest(ctx, w.job, worked, w.urgency())
		w.Worked, w.resumed = w.Worked+worked, time.Now()
	}
}
