// Package pacer makes a node's background work pause for requests. Without pauses, a request waits behind that work for a whole time
// slice of Go's scheduler. That is 10 ms, and it happens at each step of the request, on several nodes. jobs.go lists all jobs.
//
// A store and its node share one Pacer. It takes no other lock while it holds its own, and it holds none during a pause.
package pacer

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

const (
	maxPause      = 250 * time.Millisecond // so a job notices soon that it has become urgent
	maxQuotaShare = 0.8                    // no job gets more of a CPU quota below one core
)

// Urgency says which pauses a job can afford at the moment. Between CanWait and Due, it measures the job's backlog.
type Urgency float64

const (
	CanWait Urgency = iota // the job has its least share
	Due                    // it has its full share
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
	mu        sync.Mutex
	cores     float64
	jobStates [len(jobRules)]jobState

	requests requestCounter
}

type jobState struct {
	share      float64       // the part of a processor's time; 0: the job does not pause
	pauseUntil time.Time     // when the job's work so far is within its share
	pauseSlot  chan struct{} // full while a worker pauses; workers pause one after the other, so that requests run between any two turns
}

// New returns a Pacer for a node with a whole processor or more.
func New() *Pacer {
	p := &Pacer{cores: 1}
	for job := range jobRules {
		p.jobStates[job] = jobState{share: jobRules[job].share, pauseSlot: make(chan struct{}, 1)}
	}
	return p
}

// SetCores sets the node's CPU quota, which must be positive. Below one core, all shares are parts of the quota.
func (p *Pacer) SetCores(cores float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cores = cores
}

// SetShare gives a job a part of the node's CPU quota.
func (p *Pacer) SetShare(job Job, share float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobStates[job].share = share * max(p.cores, 1) // see SetCores
}

// PauseAfter pauses after one turn of work, until the job is within its share or ctx ends. Most workers use NewWorker,
// which times the turns.
func (p *Pacer) PauseAfter(ctx context.Context, job Job, worked time.Duration, urgency Urgency) {
	paid, pauses := p.chargeWork(job, worked, urgency)
	if !pauses {
		return
	}
	select {
	case <-ctx.Done():
	case p.jobStates[job].pauseSlot <- struct{}{}:
		backoff.Sleep(ctx, time.Until(paid))
		<-p.jobStates[job].pauseSlot
	}
}

// chargeWork adds a turn to a job's work. It returns when that is paid for, and whether the worker pauses.
func (p *Pacer) chargeWork(job Job, worked time.Duration, urgency Urgency) (paid time.Time, pauses bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	rule, lane, now := &jobRules[job], &p.jobStates[job], time.Now()
	share, least := lane.share, rule.minShare
	if urgency == Urgent || share == 0 {
		return now, false
	}
	least *= max(p.cores, 1)
	if least > 0 && least < share {
		share = least * math.Pow(share/least, float64(urgency))
	}
	if p.cores < 1 {
		share = min(share, maxQuotaShare) * p.cores
	}
	worked = min(worked, rule.maxTurn)
	owed := max(lane.pauseUntil.Sub(now), -worked-rule.maxCredit) + time.Duration(float64(worked)/share)
	lane.pauseUntil = now.Add(min(owed, maxPause))
	return lane.pauseUntil, owed > 0
}

// Worker is one worker of a job. Only one goroutine may use it.
type Worker struct {
	WorkTime time.Duration // the sum of all finished turns

	pacer     *Pacer
	job       Job
	urgency   func() Urgency
	resumedAt time.Time
}

// NewWorker starts a worker's first turn. The worker calls urgency at the end of each turn; nil: CanWait.
func (p *Pacer) NewWorker(job Job, urgency func() Urgency) *Worker {
	if urgency == nil {
		urgency = func() Urgency { return CanWait }
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if lane := &p.jobStates[job]; lane.pauseUntil.Before(now) {
		lane.pauseUntil = now // an idle job saves no time
	}
	return &Worker{pacer: p, job: job, urgency: urgency, resumedAt: now}
}

// Pause pauses if the worker's turn is over, and otherwise only reads the clock. It returns early if ctx ends.
func (w *Worker) Pause(ctx context.Context) {
	if worked := time.Since(w.resumedAt); worked >= jobRules[w.job].timeSlice {
		w.pacer.PauseAfter(ctx, w.job, worked, w.urgency())
		w.WorkTime, w.resumedAt = w.WorkTime+worked, time.Now()
	}
}
