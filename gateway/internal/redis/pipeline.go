package redis

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/inorder"
)

// pipeline holds the tasks of a connection that have not begun.
//
// Some clients send the commands of all their callers over one connection. If each write waited for the sync of the one
// before, they would get about 1,000 writes a second. So the tasks run in one attempt, and end in one transaction. That keeps
// their order: Redis may also run consecutive commands without interruption.
type pipeline struct {
	tasks         []*task
	keys, bytes   int
	admissionWait time.Duration // a part of the latency of each task
}

// maxPipelineKeys leaves room in a round for other pipelines.
const maxPipelineKeys = maxRoundKeys / 2

func (c *conn) enqueueTask(t *task, bytes int) {
	p := &c.pipeline
	if p.keys+len(t.keyAccesses) > maxPipelineKeys || p.bytes+bytes > maxReadAheadBytes {
		c.runPipeline()
	}
	p.tasks, p.keys, p.bytes = append(p.tasks, t), p.keys+len(t.keyAccesses), p.bytes+bytes
}

// runPipeline runs the waiting tasks, and answers them.
func (c *conn) runPipeline() {
	tasks := c.pipeline.tasks
	if len(tasks) == 0 {
		return
	}
	defer c.releaseAdmission()
	began := time.Now()
	err := c.awaitAdmission(tasks, c.pipeline.keys, c.pipeline.bytes)
	c.pipeline.admissionWait = time.Since(began)
	switch {
	case err != nil:
		c.refuseTasks(tasks, err, core.NoLatency)
	case c.config.KeyOrder && len(tasks) > 1:
		c.runByKey(tasks)
	default:
		c.runInOrder(tasks)
	}
	clear(tasks)
	c.pipeline = pipeline{tasks: tasks[:0]}
}

// runInOrder runs tasks in one attempt. If that fails in time and nothing was written, it runs them in smaller groups. So a
// command that fails, fails alone, and a hot key does not abort a long pipeline repeatedly.
func (c *conn) runInOrder(tasks []*task) {
	if slices.ContainsFunc(tasks, (*task).needsCluster) {
		if err := c.checkBacklog(); err != nil {
			c.refuseTasks(tasks, err, core.NoLatency)
			return
		}
	}
	began := time.Now()
	if len(tasks) == 1 {
		c.executeSingle(tasks[0])
		c.finishTask(tasks[0], time.Since(began))
		return
	}
	err := c.executeTasks(tasks)
	took := time.Since(began)
	if err == nil {
		for _, t := range tasks {
			c.finishTask(t, took)
		}
		return
	}
	c.recordIfTimedOut(errorAnswer(err), took)
	if isOutcomeUnknown(err) || c.backlog.timedOut {
		c.refuseTasks(tasks, err, took)
		return
	}
	size := 1
	if isLimitError(err) || errors.Is(err, errConflict) {
		size = (len(tasks) + 1) / 2
	}
	for group := range slices.Chunk(tasks, size) {
		if c.stopping.Load() { // the client would send unanswered commands again, so each gets an answer
			c.refuseTasks(group, errStopping, core.NoLatency)
			continue
		}
		c.runInOrder(group)
		if !errors.Is(err, errConflict) {
			c.flush() // the next group may take long
		}
	}
}

// refuseTasks answers tasks with an error. It still runs those that do not need the cluster.
func (c *conn) refuseTasks(tasks []*task, err error, took time.Duration) {
	for _, t := range tasks {
		if t.needsCluster() {
			t.fail(err)
		} else if len(t.steps) > 0 {
			c.executeSingle(t)
		}
		c.finishTask(t, took)
	}
}

// runByKey runs tasks with one key concurrently, unless they have the same key. All other tasks run alone.
func (c *conn) runByKey(tasks []*task) {
	type result struct {
		*task
		took time.Duration
		sent chan struct{} // closed once the task has its answer
	}
	if err := c.checkBacklog(); err != nil {
		c.refuseTasks(tasks, err, core.NoLatency)
		return
	}
	var refusal atomic.Pointer[error] // the error of the tasks that have not begun
	all := func(yield func(inorder.Task[result]) bool) {
		previous := make(chan struct{})
		close(previous)
		for _, t := range tasks {
			first, sent := previous, make(chan struct{})
			previous = sent
			work := inorder.Task[result]{Exclusive: len(t.steps) > 0, Run: func(context.Context) result {
				if err := refusal.Load(); err != nil && t.needsCluster() {
					t.fail(*err)
					return result{t, core.NoLatency, sent}
				}
				began := time.Now()
				c.executeWithReadAhead(t, first)
				if c.isTimeout(t.answer, time.Since(began)) { // now, because the next task of the key begins before this answer
					refusal.Store(new(error(errEarlierCommandTimedOut)))
				}
				return result{t, time.Since(began), sent}
			}}
			if t.singleKeyCommand() != nil && len(t.keyAccesses) == 1 {
				work.Key, work.Exclusive = t.keyAccesses[0].key, false
				t.memory = &core.MemoryCharge{Memory: c.ReadAheadMemory, Caller: t.caller}
			}
			if !yield(work) {
				return
			}
		}
	}
	// The tasks end with the server's context. Run itself must not end early, because each task needs its answer.
	err := inorder.Run(context.WithoutCancel(c.ctx), inorder.Limit{Tasks: 128, Bytes: maxReadAheadBytes}, all, func(r result) error {
		c.finishTask(r.task, r.took)
		close(r.sent)
		if err := c.checkBacklog(); err != nil {
			refusal.Store(&err)
		}
		return nil
	}, func() error { return nil })
	c.closing = c.closing || err != nil
}

// executeWithReadAhead is executeSingle for a task that may read ahead. Without spare memory, it runs once first is closed.
func (s *Server) executeWithReadAhead(t *task, first <-chan struct{}) {
	if t.memory != nil {
		if err := s.executeTasks([]*task{t}); !errors.Is(err, errNoReadAheadMemory) {
			t.fail(err)
			return
		}
		t.memory = nil
		<-first
	}
	s.executeSingle(t)
}

// executeSingle runs one task, and sets its answer.
func (s *Server) executeSingle(t *task) {
	if isSplittable(t) {
		s.executeInChunks(t)
		return
	}
	t.fail(s.executeTasks([]*task{t}))
}

// fail replaces the task's results with an error, unless err is nil.
func (t *task) fail(err error) {
	if err != nil && len(t.steps)+len(t.watchedKeys) > 0 {
		t.answer = errorAnswer(err)
	}
}

// finishTask answers a task that has run.
func (c *conn) finishTask(t *task, took time.Duration) {
	c.recordIfTimedOut(t.answer, took)
	c.stats.recordAnswer(t.commandDef, t.answer, took)
	t.countReceivers()
	c.runAfterExec(t)
	c.observeTask(t, took)
	c.recordAndEncodeAnswer(t.answer)
	t.answer = alreadyAnswered // the values must not stay in memory while the other tasks run
	c.flushIfLarge(func() { c.releaseAnswerMemory(t) })
}
