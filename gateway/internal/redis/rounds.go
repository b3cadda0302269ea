package redis

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// job is the tasks of one connection that run in one attempt.
type job struct {
	tasks            []*task
	keys             []string // sorted; empty if the job needs no turn
	deadline         time.Time
	deadlineExtended bool // the wait for a bulk task has moved the deadline
	err              error
}

// errRetryInNextRound makes a job take another turn. In its round, it could wait for the memory of answers that leave only
// when that round ends.
var errRetryInNextRound = errors.New("the job must run in a later round")

// executeTasks runs tasks in one attempt, and sets their answers. After an error, the answers are not valid.
func (s *Server) executeTasks(tasks []*task) error {
	j := &job{tasks: tasks, keys: keysToWrite(tasks), deadline: time.Now().Add(s.config.commandTimeout)}
	if len(j.keys) > client.MaxAtomicOps {
		return tooManyKeys(client.MaxAtomicOps)
	}
	// A job that will wait for a partition takes no turn. It would hold up the jobs that need only its other keys.
	if len(j.keys) == 0 || len(j.keys) > 1 && s.anyPartitionOffline(j.keys) {
		s.runRound([]*job{j})
		return j.err
	}
	for j.err = errRetryInNextRound; errors.Is(j.err, errRetryInNextRound); {
		if r := s.scheduler.awaitRound(j); r != nil {
			s.runRound(r.jobs)
			s.scheduler.finishRound(r)
		}
	}
	return j.err
}

// keysToWrite returns all declared keys of the tasks that write. Reads need no turn, because they disturb no other attempt.
func keysToWrite(tasks []*task) (keys []string) {
	for _, t := range tasks {
		if t.mayWrite {
			for _, u := range t.keyAccesses {
				if u.access&noWriteRight == 0 {
					keys = append(keys, u.key)
				}
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// clientLeft reports whether the connection of the task has ended.
func (t *task) clientLeft() bool { return t.socket != nil && socket.PeerClosed(t.socket) }

// hasWatchedKeys reports whether j is an EXEC after WATCH. Its conditions must not fail other jobs.
func (j *job) hasWatchedKeys() bool { return j.tasks[0].watchedKeys != nil }

// runRound runs jobs in one attempt, and sets their errors. If that fails and nothing was written, it runs them in halves. So a job
// that fails, fails alone. It returns the time that did not count against their deadlines.
func (s *Server) runRound(jobs []*job) (extension time.Duration) {
	tasks, deadline, oneKey := slices.Clip(jobs[0].tasks), jobs[0].deadline, len(jobs[0].keys) == 1
	for _, j := range jobs[1:] {
		tasks, oneKey = append(tasks, j.tasks...), oneKey && len(j.keys) == 1
		if j.deadline.Before(deadline) {
			deadline = j.deadline
		}
	}
	limit := s.newTimeLimit(tasks, deadline)
	err := s.runUntilCommitted(tasks, limit, oneKey || len(tasks) == 1)
	extension = limit.deadline.Sub(deadline)
	for _, j := range jobs {
		j.err, j.deadline = err, j.deadline.Add(extension)
	}
	if err == nil || len(jobs) == 1 || isOutcomeUnknown(err) || kverr.CodeOf(err) == kverr.Busy {
		return extension
	}
	now := time.Now()
	later := slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return !now.Before(j.deadline) })
	if len(later) < len(jobs) {
		later = s.dropOfflineJobs(later)
	}
	if len(later) == 0 {
		return extension
	}
	half := (len(later) + 1) / 2
	more := s.runRound(later[:half])
	for _, j := range later[half:] {
		j.err, j.deadline = errRetryInNextRound, j.deadline.Add(more)
	}
	if half < len(later) && !slices.ContainsFunc(tasks, (*task).holdsMemory) {
		more += s.runRound(later[half:])
	}
	return extension + more
}

func (t *task) holdsMemory() bool { return t.chargedBytes > 0 }

// dropOfflineJobs fails the jobs that need an offline partition, after a round has waited for it in vain. It returns the others.
func (s *Server) dropOfflineJobs(jobs []*job) []*job {
	return slices.DeleteFunc(jobs, func(j *job) bool { return len(j.keys) > 1 && s.anyPartitionOffline(j.keys) })
}

// maxMultiKeyConflicts is how often an attempt of several tasks and keys may conflict. Smaller attempts then conflict less.
const maxMultiKeyConflicts = 4

// runUntilCommitted runs tasks until their attempt commits. Without persist, it gives up after a few conflicts. It ends limit.
func (s *Server) runUntilCommitted(tasks []*task, limit *timeLimit, persist bool) (err error) {
	defer func() { // other connections wait for this round, so it must end
		if r := recover(); r != nil {
			s.reportPanic(r)
			err = errPanic
		}
	}()
	defer limit.release()
	if done, err := s.tryFastPath(limit.ctx, tasks); done {
		return err
	}
	hints := retryHints{maxWaiters: maxWaitersPerAttempt}
	for conflicts := 0; ; {
		err := s.runAttempt(limit, tasks, &hints)
		if errors.Is(err, errRetryWithFewerWaiters) || errors.Is(err, core.ErrNoMemory) {
			continue
		}
		if errors.Is(err, errRetryAsBulk) {
			return s.runBulkUntilCommitted(tasks[0], limit.deadline.Add(-s.config.commandTimeout))
		}
		if !errors.Is(err, errConflict) {
			return err
		}
		s.metrics.conflicts.Inc()
		conflicts++
		if !persist && conflicts == maxMultiKeyConflicts || limit.ctx.Err() != nil {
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
