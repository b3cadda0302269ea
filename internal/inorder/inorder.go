// Package inorder runs tasks at the same time, and delivers their results in the order of the tasks.
package inorder

import (
	"context"
	"iter"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// Task is one call.
type Task[R any] struct {
	Key       string // tasks with the same key run one after another
	Bytes     int64  // what the task keeps in memory until its result is delivered
	Exclusive bool   // the task runs after all earlier tasks, and before all later ones
	// Pipelined says that Run makes at most one call of the cluster's client, a write of Key, through Pipeline. Such a
	// task starts as soon as the previous task of its key has sent its write.
	Pipelined bool
	Run       func(ctx context.Context) R
}

// Limit bounds the tasks whose results are not yet delivered. A single task may exceed Bytes.
type Limit struct {
	Tasks int
	Bytes int64
	// IdleInterval is how long Run waits for a result before it calls idle, and between its further calls. 0: Run calls idle
	// at once, and once for each wait.
	IdleInterval time.Duration
}

// runningTask is a task whose result is not yet delivered.
type runningTask[R any] struct {
	done   chan struct{}
	result R
	weight int64
}

// Run runs all tasks and calls deliver for each result. When it has to wait for the next result, it calls idle, which may
// send what deliver has collected. Run stops at the first error of deliver or idle, or when ctx ends, and returns
// that error. It returns after all tasks that it started.
//
// Run takes the next task on a goroutine of its own. If that may block, deliver and idle must unblock it before they
// return an error.
func Run[R any](ctx context.Context, limit Limit, tasks iter.Seq[Task[R]], deliver func(R) error, idle func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	minWeight := max(limit.Bytes/int64(limit.Tasks), 1) // each task takes at least its share, so this bounds their number
	room := semaphore.NewWeighted(minWeight * int64(limit.Tasks))
	queue := make(chan *runningTask[R], limit.Tasks)
	running.Go(func() {
		defer close(queue)
		newest := map[string]predecessor{}
		for task := range tasks {
			s := &runningTask[R]{done: make(chan struct{}), weight: min(max(task.Bytes, minWeight), minWeight*int64(limit.Tasks))}
			if task.Exclusive {
				s.weight = minWeight * int64(limit.Tasks)
			}
			if room.Acquire(ctx, s.weight) != nil {
				return
			}
			before := newest[task.Key]
			if len(newest) >= 2*limit.Tasks {
				pruneDone(newest)
			}
			write := newWrite(ctx, task.Pipelined)
			newest[task.Key] = predecessor{s.done, write}
			running.Go(func() {
				defer close(s.done)
				if write != nil {
					write.begin(before)
					s.result = task.Run(write)
					write.end()
					return
				}
				before.wait()
				s.result = task.Run(ctx)
			})
			queue <- s
		}
	})
	for {
		s, err := nextFinished(queue, limit.IdleInterval, idle)
		if err != nil {
			return err
		}
		if s == nil {
			return ctx.Err()
		}
		if err := deliver(s.result); err != nil {
			return err
		}
		room.Release(s.weight)
	}
}

func pruneDone(newest map[string]predecessor) {
	for key, task := range newest {
		if task.isDone() {
			delete(newest, key)
		}
	}
}

// nextFinished returns the next task once it is done, or nil after the last.
func nextFinished[R any](queue chan *runningTask[R], idleInterval time.Duration, idle func() error) (*runningTask[R], error) {
	s, more, err := await(queue, idleInterval, idle)
	if err != nil || !more {
		return nil, err
	}
	_, _, err = await(s.done, idleInterval, idle)
	return s, err
}

// await receives from c. While there is nothing, it calls idle.
func await[T any](c <-chan T, idleInterval time.Duration, idle func() error) (value T, more bool, err error) {
	select {
	case value, more = <-c:
		return value, more, nil
	default:
	}
	if idleInterval == 0 {
		if err := idle(); err != nil {
			return value, false, err
		}
		value, more = <-c
		return value, more, nil
	}
	ticker := time.NewTicker(idleInterval)
	defer ticker.Stop()
	for {
		select {
		case value, more = <-c:
			return value, more, nil
		case <-ticker.C:
			if err := idle(); err != nil {
				return value, false, err
			}
		}
	}
}
