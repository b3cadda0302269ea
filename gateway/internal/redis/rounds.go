package redis

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

// job is the tasks of one connection that run in one attempt.
type job struct {
	tasks    []*task
	keys     []string // sorted; empty if the job needs no turn
	deadline time.Time
	renewed  bool // the wait for a bulk task has moved the deadline
	err      error
}

// errNextRound makes a job take another turn. In its round, it could wait for the memory of answers that leave only
// when that round ends.
var errNextRound = errors.New("the job must run in a later round")

// perform runs tasks in one attempt, and sets their answers. After an error, the answers are not valid.
func (s *Server) perform(tasks []*task) error {
	j := &job{tasks: tasks, keys: keysToWrite(tasks), deadline: time.Now().Add(s.config.commandTimeout)}
	if len(j.keys) > s.maxKeys() {
		return s.tooManyKeys()
	}
	// A job that will wait for a partition takes no turn. It would hold up the jobs that need only its other keys.
	if len(j.keys) == 0 || len(j.keys) > 1 && s.anyOffline(j.keys) {
		s.runRound([]*job{j})
		return j.err
	}
	for j.err = errNextRound; errors.Is(j.err, errNextRound); {
		if r := s.turns.take(j); r != nil {
			s.runRound(r.jobs)
			s.turns.end(r)
		}
	}
	return j.err
}

// keysToWrite returns all declared keys of the tasks that write. Reads need no turn, because they disturb no other attempt.
func keysToWrite(tasks []*task) (keys []string) {
	for _, t := range tasks {
		if t.writes {
			for _, u := range t.uses {
				if u.access&unwritable == 0 {
					keys = append(keys, u.key)
				}
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// clientLeft reports whether the connection of the task has ended.
func (t *task) clientLeft() bool { return t.socket != nil && socket.Finished(t.socket) }

// watches reports whether j is an EXEC after WATCH. Its conditions must not fail other jobs.
func (j *job) watches() bool { return j.tasks[0].watched != nil }

// runRound runs jobs in one attempt, and sets their errors. If that fails and nothing was written, it runs them in halves. So a job
// that fails, fails alone. It returns the time that did not count against their deadlines.
func (s *Server) runRound(jobs []*job) (excused time.Duration) {
	tasks, deadline, oneKey := slices.Clip(jobs[0].tasks), jobs[0].deadline, len(jobs[0].keys) == 1
	for _, j := range jobs[1:] {
		tasks, oneKey = append(tasks, j.tasks...), oneKey && len(j.keys) == 1
		if j.deadline.Before(deadline) {
			deadline = j.deadline
		}
	}
	limit := s.newTimeLimit(tasks, deadline)
	err := s.settle(tasks, limit, oneKey || len(tasks) == 1)
	excused = limit.deadline.Sub(deadline)
	for _, j := range jobs {
		j.err, j.deadline = err, j.deadline.Add(excused)
	}
	if err == nil || len(jobs) == 1 || uncertain(err) || kverr.CodeOf(err) == kverr.Busy {
		return excused
	}
	now := time.Now()
	later := slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return !now.Before(j.deadline) })
	if len(later) < len(jobs) {
		later = s.runOfflineApart(later)
	}
	if len(later) == 0 {
		return excused
	}
	half := (len(later) + 1) / 2
	more := s.runRound(later[:half])
	for _, j := range later[half:] {
		j.err, j.deadline = errNextRound, j.deadline.Add(more)
	}
	if half < len(later) && !slices.ContainsFunc(tasks, (*task).holdsMemory) {
		more += s.runRound(later[half:])
	}
	return excused + more
}

func (t *task) holdsMemory() bool { return t.held > 0 }

// runOfflineApart fails the jobs that need an offline partition, after a round has waited for it in vain. It returns the others.
func (s *Server) runOfflineApart(jobs []*job) []*job {
	return slices.DeleteFunc(jobs, func(j *job) bool { return len(j.keys) > 1 && s.anyOffline(j.keys) })
}

// triesOfManyKeys is how often an attempt of several tasks and keys may conflict. Smaller attempts then conflict less.
const triesOfManyKeys = 4

// settle runs tasks until their attempt commits. Without persist, it gives up after a few conflicts. It ends limit.
func (s *Server) settle(tasks []*task, limit *timeLimit, persist bool) (err error) {
	defer func() { // other connections wait for this round, so it must end
		if r := recover(); r != nil {
			s.reportPanic(r)
			err = errPanic
		}
	}()
	defer limit.end()
	if done, err := s.direct(limit.ctx, tasks); done {
		return err
	}
	lessons := lessons{mostServed: maxServed}
	for conflicts := 0; ; {
		err := s.runAttempt(limit, tasks, &lessons)
		if errors.Is(err, errServeFewer) || errors.Is(err, core.ErrNoRoom) {
			continue
		}
		if errors.Is(err, errBulk) {
			return s.settleBulk(tasks[0], limit.deadline.Add(-s.config.commandTimeout))
		}
		if !errors.Is(err, errConflict) {
			return err
		}
		s.metrics.repeats.Inc()
		conflicts++
		if !persist && conflicts == triesOfManyKeys || limit.ctx.Err() != nil {
			return err
		}
		if conflicts == 1 { // the next try waits for a reservation
			continue
		}
		select {
		case <-time.After(time.Duration(rand.Int64N(int64(min(conflicts, 20)) * int64(time.Millisecond) / 2))):
		case <-limit.ctx.Done():
			return err
		}
	}
}
