package redis

import (
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// keyScheduler lets one round at a time write a key at this gateway. Concurrent attempts of one key would mostly conflict.
//
// A job joins the newest round that has any of its keys, unless that has begun or is full. The jobs of a round run in one attempt,
// and share one write. So the more jobs wait, the fewer writes they need. A round waits only for older rounds, so rounds cannot
// deadlock or starve.
type keyScheduler struct {
	mu              sync.Mutex
	roundsByKey     map[string][]*round // the rounds that have a key, the oldest first
	lastRoundNumber uint64
	jobTimeout      time.Duration
}

// round is jobs that run together. Until it begins, keyScheduler.mu guards its fields.
type round struct {
	number      uint64
	jobs        []*job
	keys        []string
	taskCount   int
	blockedKeys int  // so many of its keys belong to an older round
	longRunning bool // it runs a bulk task; keyScheduler.mu guards this

	runnable chan struct{} // when blockedKeys reaches 0, it gets a value for the job that runs the round
	done     chan struct{} // nil if the round had its turn at once
}

// These bounds keep a round short, also for the clients of other gateways that wait for its keys.
const (
	maxRoundTasks = 2048
	maxRoundKeys  = 1000
)

var errKeyQueueTimeout = kverr.New(kverr.Unavailable, "earlier commands on the key took too long: nothing was written, so try again")

// awaitRound waits for the turn of j. It returns the round that the caller must run and end. It returns nil if j has ended instead:
// in a round that another job has run, or at its deadline.
func (s *keyScheduler) awaitRound(j *job) *round {
	timeout := time.Until(j.deadline) // first, because other rounds can move the deadline
	r, waits := s.joinRound(j)
	if !waits {
		return r
	}
	if len(j.keys) == 1 { // more jobs with several keys would only conflict more
		leaveGates(j.tasks)
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case <-r.runnable:
			return r
		case <-r.done: // the round keeps j's deadline
			return nil
		case <-timer.C:
			if longer := s.remainingWait(r, j); longer > 0 {
				timer.Reset(longer)
			} else if s.leaveRound(r, j) {
				j.err = errKeyQueueTimeout
				return nil
			}
		}
	}
}

func (s *keyScheduler) joinRound(j *job) (r *round, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range j.keys {
		if queue := s.roundsByKey[key]; len(queue) > 0 && (r == nil || queue[len(queue)-1].number > r.number) {
			r = queue[len(queue)-1]
		}
	}
	if r == nil || !s.canJoin(r, j) {
		s.lastRoundNumber++
		r = &round{number: s.lastRoundNumber}
	}
	r.jobs, r.taskCount = append(r.jobs, j), r.taskCount+len(j.tasks)
	for _, key := range j.keys {
		queue := s.roundsByKey[key]
		if len(queue) > 0 && queue[len(queue)-1] == r {
			continue
		}
		s.roundsByKey[key], r.keys, r.blockedKeys = append(queue, r), append(r.keys, key), r.blockedKeys+min(len(queue), 1)
	}
	if r.blockedKeys > 0 && r.done == nil {
		r.runnable, r.done = make(chan struct{}, 1), make(chan struct{})
	}
	return r, r.blockedKeys > 0
}

func (s *keyScheduler) canJoin(r *round, j *job) bool {
	if r.blockedKeys == 0 || r.taskCount+len(j.tasks) > maxRoundTasks || j.hasWatchedKeys() || r.jobs[0].hasWatchedKeys() {
		return false
	}
	keys := len(r.keys)
	for _, key := range j.keys {
		if queue := s.roundsByKey[key]; len(queue) == 0 || queue[len(queue)-1] != r {
			keys++
		}
	}
	return keys <= maxRoundKeys
}

// markLongRunning says that the round that has these keys runs a bulk task, or computes for long.
func (s *keyScheduler) markLongRunning(keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		if queue := s.roundsByKey[key]; len(queue) > 0 {
			queue[0].longRunning = true
		}
	}
}

// remainingWait returns how much longer a job may wait, after its time seems to be over.
func (s *keyScheduler) remainingWait(r *round, j *job) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.blockedKeys == 0 {
		return 0
	}
	if slices.ContainsFunc(j.keys, func(key string) bool { return s.roundsByKey[key][0].longRunning }) {
		s.resetDeadline(j)
	}
	return time.Until(j.deadline)
}

// resetDeadline gives a job its whole time again, because the wait for a bulk task does not count. It must not run after its client has left.
func (s *keyScheduler) resetDeadline(j *job) {
	switch {
	case !j.tasks[0].clientLeft():
		j.deadline, j.deadlineExtended = time.Now().Add(s.jobTimeout), true
	case j.deadlineExtended:
		j.deadline = time.Now()
	}
}

// leaveRound takes a job out of its round, and reports whether that was still possible.
func (s *keyScheduler) leaveRound(r *round, j *job) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.blockedKeys == 0 {
		return false
	}
	r.jobs, r.taskCount = slices.DeleteFunc(r.jobs, func(other *job) bool { return other == j }), r.taskCount-len(j.tasks)
	if len(r.jobs) == 0 {
		s.releaseKeys(r)
	}
	return true
}

func (s *keyScheduler) finishRound(r *round) {
	s.mu.Lock()
	s.releaseKeys(r)
	s.mu.Unlock()
	if r.done != nil {
		close(r.done)
	}
}

// releaseKeys passes each key of r to the next round that has it.
func (s *keyScheduler) releaseKeys(r *round) {
	if r.longRunning {
		s.resetWaitingDeadlines(r)
	}
	for _, key := range r.keys {
		i := slices.Index(s.roundsByKey[key], r)
		queue := slices.Delete(s.roundsByKey[key], i, i+1)
		if len(queue) == 0 {
			delete(s.roundsByKey, key)
			continue
		}
		s.roundsByKey[key] = queue
		if next := queue[0]; i == 0 {
			next.blockedKeys--
			if next.blockedKeys == 0 {
				next.runnable <- struct{}{}
			}
		}
	}
}

// resetWaitingDeadlines renews the jobs that wait for a key of r.
func (s *keyScheduler) resetWaitingDeadlines(r *round) {
	behind := map[*round]bool{}
	for _, key := range r.keys {
		for _, next := range s.roundsByKey[key] {
			if next.blockedKeys > 0 {
				behind[next] = true
			}
		}
	}
	for next := range behind {
		for _, j := range next.jobs {
			s.resetDeadline(j)
		}
	}
}
