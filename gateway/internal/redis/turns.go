package redis

import (
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// turns lets one round at a time write a key at this gateway. Concurrent attempts of one key would mostly conflict.
//
// A job joins the newest round that has any of its keys, unless that has begun or is full. The jobs of a round run in one attempt,
// and share one write. So the more jobs wait, the fewer writes they need. A round waits only for older rounds, so rounds cannot
// deadlock or starve.
type turns struct {
	mu      sync.Mutex
	queues  map[string][]*round // the rounds that have a key, the oldest first
	last    uint64
	timeout time.Duration // of a job
}

// round is jobs that run together. Until it begins, turns.mu guards its fields.
type round struct {
	number uint64
	jobs   []*job
	keys   []string
	tasks  int
	behind int  // so many of its keys belong to an older round
	bulk   bool // it runs a bulk task; turns.mu guards this

	turn chan struct{} // when behind reaches 0, it gets a value for the job that runs the round
	done chan struct{} // nil if the round had its turn at once
}

// These bounds keep a round short, also for the clients of other gateways that wait for its keys.
const (
	maxRoundTasks = 2048
	maxRoundKeys  = 1000
)

var errNoTurn = kverr.New(kverr.Unavailable, "earlier commands on the key took too long: nothing was written, so try again")

// take waits for the turn of j. It returns the round that the caller must run and end. It returns nil if j has ended instead:
// in a round that another job has run, or at its deadline.
func (t *turns) take(j *job) *round {
	patience := time.Until(j.deadline) // first, because other rounds can move the deadline
	r, waits := t.join(j)
	if !waits {
		return r
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	for {
		select {
		case <-r.turn:
			return r
		case <-r.done: // the round keeps j's deadline
			return nil
		case <-timer.C:
			if longer := t.waitsLonger(r, j); longer > 0 {
				timer.Reset(longer)
			} else if t.leave(r, j) {
				j.err = errNoTurn
				return nil
			}
		}
	}
}

func (t *turns) join(j *job) (r *round, waits bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range j.keys {
		if queue := t.queues[key]; len(queue) > 0 && (r == nil || queue[len(queue)-1].number > r.number) {
			r = queue[len(queue)-1]
		}
	}
	if r == nil || !t.fits(r, j) {
		t.last++
		r = &round{number: t.last}
	}
	r.jobs, r.tasks = append(r.jobs, j), r.tasks+len(j.tasks)
	for _, key := range j.keys {
		queue := t.queues[key]
		if len(queue) > 0 && queue[len(queue)-1] == r {
			continue
		}
		t.queues[key], r.keys, r.behind = append(queue, r), append(r.keys, key), r.behind+min(len(queue), 1)
	}
	if r.behind > 0 && r.done == nil {
		r.turn, r.done = make(chan struct{}, 1), make(chan struct{})
	}
	return r, r.behind > 0
}

func (t *turns) fits(r *round, j *job) bool {
	if r.behind == 0 || r.tasks+len(j.tasks) > maxRoundTasks || j.watches() || r.jobs[0].watches() {
		return false
	}
	keys := len(r.keys)
	for _, key := range j.keys {
		if queue := t.queues[key]; len(queue) == 0 || queue[len(queue)-1] != r {
			keys++
		}
	}
	return keys <= maxRoundKeys
}

// prolong says that the round that has these keys runs a bulk task, or computes for long.
func (t *turns) prolong(keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range keys {
		if queue := t.queues[key]; len(queue) > 0 {
			queue[0].bulk = true
		}
	}
}

// waitsLonger returns how much longer a job may wait, after its time seems to be over.
func (t *turns) waitsLonger(r *round, j *job) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.behind == 0 {
		return 0
	}
	if slices.ContainsFunc(j.keys, func(key string) bool { return t.queues[key][0].bulk }) {
		t.renew(j)
	}
	return time.Until(j.deadline)
}

// renew gives a job its whole time again, because the wait for a bulk task does not count. It must not run after its client has left.
func (t *turns) renew(j *job) {
	switch {
	case !j.tasks[0].clientLeft():
		j.deadline, j.renewed = time.Now().Add(t.timeout), true
	case j.renewed:
		j.deadline = time.Now()
	}
}

// leave takes a job out of its round, and reports whether that was still possible.
func (t *turns) leave(r *round, j *job) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.behind == 0 {
		return false
	}
	r.jobs, r.tasks = slices.DeleteFunc(r.jobs, func(other *job) bool { return other == j }), r.tasks-len(j.tasks)
	if len(r.jobs) == 0 {
		t.release(r)
	}
	return true
}

func (t *turns) end(r *round) {
	t.mu.Lock()
	t.release(r)
	t.mu.Unlock()
	if r.done != nil {
		close(r.done)
	}
}

// release passes each key of r to the next round that has it.
func (t *turns) release(r *round) {
	if r.bulk {
		t.renewBehind(r)
	}
	for _, key := range r.keys {
		i := slices.Index(t.queues[key], r)
		queue := slices.Delete(t.queues[key], i, i+1)
		if len(queue) == 0 {
			delete(t.queues, key)
			continue
		}
		t.queues[key] = queue
		if next := queue[0]; i == 0 {
			next.behind--
			if next.behind == 0 {
				next.turn <- struct{}{}
			}
		}
	}
}

// renewBehind renews the jobs that wait for a key of r.
func (t *turns) renewBehind(r *round) {
	behind := map[*round]bool{}
	for _, key := range r.keys {
		for _, next := range t.queues[key] {
			if next.behind > 0 {
				behind[next] = true
			}
		}
	}
	for next := range behind {
		for _, j := range next.jobs {
			t.renew(j)
		}
	}
}
