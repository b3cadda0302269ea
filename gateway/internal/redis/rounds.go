package redis

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// job is the tasks of one connection that run in one view.
type job struct {
	tasks    []*task
	keys     []string // sorted; empty if no task writes
	deadline time.Time
	err      error

	// Guarded by turns.mu.
	held  int           // the job has the turn of so many of its keys
	rides bool          // another job runs this one in its round
	wake  chan struct{} // held has risen, or the round that this job rides in has ended
}

// turns lets one job at a time write a key at this gateway. Concurrent views of one key would mostly conflict.
//
// A job takes its keys in sorted order, so jobs cannot deadlock. It then takes along the waiting jobs that have the same
// keys. They run in one view, and share one write.
type turns struct {
	mu     sync.Mutex
	queues map[string][]*job // a key is present while a job has its turn; the jobs wait for it
}

// maxRoundTasks bounds the time that a round spends on its tasks.
const maxRoundTasks = 1024

var errNoTurn = kverr.New(kverr.Unavailable, "earlier commands on the key took too long: nothing was written, so try again")

// perform runs tasks in one view, and sets their answers. After an error, the answers are not valid.
func (s *Server) perform(tasks []*task) error {
	if err := s.Requests.Take(1); err != nil {
		return err
	}
	defer s.Requests.Release(1)
	j := &job{tasks: tasks, keys: keysToWrite(tasks), deadline: time.Now().Add(s.config.commandTimeout)}
	if len(j.keys) > client.MaxAtomicOps {
		return errTooManyKeys
	}
	if round := s.turns.take(j); round != nil {
		s.runRound(round)
		s.turns.end(round)
	}
	return j.err
}

// keysToWrite returns all declared keys of the tasks that write. Reads need no turn, because they disturb no other view.
func keysToWrite(tasks []*task) (keys []string) {
	for _, t := range tasks {
		if t.writes {
			for _, u := range t.uses {
				keys = append(keys, u.key)
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// take waits for the turn of all keys of j. It returns the jobs of the round, with j as the first. It returns nil if j
// has ended instead: in the round of another job, or at its deadline.
func (t *turns) take(j *job) []*job {
	if len(j.keys) == 0 {
		return []*job{j}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for j.held < len(j.keys) {
		key := j.keys[j.held]
		if _, taken := t.queues[key]; !taken {
			t.queues[key] = nil
			j.held++
		} else if !t.await(j, key) {
			return nil
		}
	}
	round, tasks := []*job{j}, len(j.tasks)
	t.queues[j.keys[0]] = slices.DeleteFunc(t.queues[j.keys[0]], func(other *job) bool {
		other.rides = tasks < maxRoundTasks && slices.Equal(other.keys, j.keys) && !j.watches() && !other.watches()
		if other.rides {
			round, tasks = append(round, other), tasks+len(other.tasks)
		}
		return other.rides
	})
	return round
}

// watches reports whether j is an EXEC after WATCH. Its conditions must not fail other jobs.
func (j *job) watches() bool { return j.tasks[0].watched != nil }

// await queues j for a key, and reports whether j has got its turn. It releases mu while it waits.
func (t *turns) await(j *job, key string) bool {
	before := j.held
	j.wake = make(chan struct{})
	t.queues[key] = append(t.queues[key], j)
	t.mu.Unlock()
	timer := time.NewTimer(time.Until(j.deadline))
	defer timer.Stop()
	select {
	case <-j.wake:
	case <-timer.C:
	}
	t.mu.Lock()
	switch {
	case j.rides:
		t.mu.Unlock()
		<-j.wake // the round keeps j's deadline
		t.mu.Lock()
		return false
	case j.held > before:
		return true
	}
	t.queues[key] = slices.DeleteFunc(t.queues[key], func(other *job) bool { return other == j })
	t.release(j)
	j.err = errNoTurn
	return false
}

// end ends a round.
func (t *turns) end(round []*job) {
	if round[0].held == 0 {
		return
	}
	t.mu.Lock()
	t.release(round[0])
	t.mu.Unlock()
	for _, j := range round[1:] {
		close(j.wake)
	}
}

// release passes each key of j to the job that has waited longest for it.
func (t *turns) release(j *job) {
	for _, key := range j.keys[:j.held] {
		queue := t.queues[key]
		if len(queue) == 0 {
			delete(t.queues, key)
			continue
		}
		next := queue[0]
		t.queues[key] = slices.Delete(queue, 0, 1)
		next.held++
		close(next.wake)
	}
}

// runRound runs jobs that have the same keys, and sets their errors.
func (s *Server) runRound(jobs []*job) {
	tasks, deadline := jobs[0].tasks, jobs[0].deadline
	for _, j := range jobs[1:] {
		tasks = append(slices.Clip(tasks), j.tasks...)
		if j.deadline.Before(deadline) {
			deadline = j.deadline
		}
	}
	// A pipeline over several keys gets one try. Its tasks then run one after the other.
	repeat := len(jobs[0].keys) == 1 || len(tasks) == len(jobs)
	err := s.settle(tasks, deadline, repeat)
	for _, j := range jobs {
		j.err = err
	}
	switch now := time.Now(); {
	case err == nil || len(jobs) == 1 || uncertain(err):
	case isLimit(err):
		half := len(jobs) / 2
		s.runRound(jobs[:half])
		s.runRound(jobs[half:])
	case !now.Before(deadline):
		if later := slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return !now.Before(j.deadline) }); len(later) > 0 {
			s.runRound(later)
		}
	}
}

// settle runs tasks until their view commits. With repeat, it tries again after a conflict.
func (s *Server) settle(tasks []*task, deadline time.Time, repeat bool) (err error) {
	defer func() { // other connections wait for this round, so it must end
		if r := recover(); r != nil {
			s.reportPanic(r)
			err = errPanic
		}
	}()
	ctx, cancel := context.WithDeadline(s.ctx, deadline)
	defer cancel()
	if done, err := s.direct(ctx, tasks); done {
		return err
	}
	var reservation client.Reservation
	for try := 0; ; try++ {
		err := s.runView(ctx, tasks, reservation)
		if !errors.Is(err, errConflict) {
			return err
		}
		s.metrics.repeats.Inc()
		if !repeat {
			return err
		}
		// Writers at other gateways could win every time. The reservation makes them wait for this view.
		reservation = client.NewReservation()
		select {
		case <-time.After(time.Duration(rand.Int64N(int64(min(try, 20))*int64(time.Millisecond) + 1))):
		case <-ctx.Done():
			return err
		}
	}
}
