package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/wallclock"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// attempt is one try to run tasks.
type attempt struct {
	*Server
	readState
	passState
	cpuUsage
	tasks           []*task
	timeLimit       *timeLimit
	ctx             context.Context // the context of timeLimit
	hints           *retryHints
	env             command.Env
	keyLimit        int
	hasManyTasks    bool
	mayBeBulk       bool           // it runs one task, which is no bulk task yet
	mayWrite        bool           // a task may write
	firstReceipt    pubsub.Receipt // the receipt of the first message; set after the commit
	memory          *core.MemoryCharge
	baseMemoryBytes int // the size of the memory charge before the attempt
	began           time.Time
	waitTime        time.Duration // time spent waiting for the reads of keys, for a processor, and for other scripts
	pagesRead       int
	hasStagedPages  bool // a tree has stored pages before the commit
}

// passState is one run of an attempt's tasks. It holds the keys that they have used, with their changes.
type passState struct {
	keyStates       map[string]*keyState
	messages        []pubsub.Message
	txnBytes        int // size of the transaction that would commit the attempt
	pageOps         int // page operations in that transaction
	chargedTxnBytes int // the peak of txnBytes that the gateway has charged; see chargeWriteBytes
	answerBytes     int
	hits, misses    int64                               // see countLookups
	poppedElement   bool                                // a blocking command has removed an element
	absenceGuards   map[ring.PartitionID]*absenceGuards // used only by a bulk task
	cachedResult    *command.Entry                      // see storeCachedResult

	readyKeys              []string // keys whose waiters are still to be served
	servedWaiters          []servedWaiter
	unservedKeys           []string // keys whose waiters need another attempt
	waiterPartitionOffline bool     // a waiter needs a partition that is offline
}

// keyState is one key of an attempt.
type keyState struct {
	entry         *command.Entry // nil: absent
	access        command.Access // the access of its first use
	fetched       bool
	version       uint64 // the fetched version; 0: absent
	inReadSet     bool   // a command has depended on the fetched state, so the commit needs its version as a condition
	changed       bool
	anchorCounted bool // attempt.pageOps counts its anchor
	txnBytes      int  // its part of attempt.txnBytes
	decodedBytes  int  // its part of attempt.memory: what the entry needs besides the stored value
}

var (
	errTooManyBytes = &limitError{
		message: fmt.Sprintf("a command, MULTI or script may write at most %d MiB: split it", client.MaxAtomicBytes>>20), wholeAttempt: true,
	}
	// errWatchFailed says that a key has changed since WATCH.
	errWatchFailed = errors.New("a watched key has changed")
)

// runAttempt runs tasks and commits their changes. After an error with a known outcome, nothing was written.
func (s *Server) runAttempt(limit *timeLimit, tasks []*task, hints *retryHints) error {
	at := &attempt{
		Server: s, tasks: tasks, timeLimit: limit, ctx: limit.ctx,
		hints: hints, hasManyTasks: len(tasks) > 1, began: time.Now(), keyLimit: client.MaxAtomicOps,
		env: command.Env{MaxValueBytes: int(s.Limits.MaxValueBytes), MaxAnswerBytes: s.answerByteLimit()}, memory: tasks[0].memory,
	}
	if at.memory == nil || at.hasManyTasks {
		at.memory = &core.MemoryCharge{Memory: s.AnswerMemory, Caller: tasks[0].caller}
	}
	for _, t := range tasks {
		if len(t.steps) > 0 {
			t.answer = resp.Value{} // that of an earlier try holds values for which nothing is charged
		}
	}
	at.baseMemoryBytes = at.memory.Used()
	if err := at.awaitMemory(hints.neededMemory - at.baseMemoryBytes); err != nil {
		return err
	}
	at.readCache, at.env.Host = map[string]*client.OpResult{}, pageHost{at}
	at.env.ReserveMemory = at.chargeWriteBytes
	at.mayBeBulk = len(tasks) == 1 && len(tasks[0].steps) > 0 && hints.bulk == nil
	if b := hints.bulk; b != nil {
		at.readCache, at.readCount = b.readCache, 2 // Earlier tries have read at several moments, so the commit must confirm the keys.
		at.keyLimit = client.MaxGuardedOps
	}
	at.env.PageBytes = s.config.pageBytes
	defer func() {
		at.releaseServedWaiters() // needed after a panic
		at.releaseCPU()
		hints.neededMemory = max(hints.neededMemory, at.memory.TakeNeededBytes())
		at.memory.Set(at.baseMemoryBytes)
	}()
	err := at.finishServedWaiters(tasks, at.run(tasks))
	at.endReservation()
	if errors.Is(err, errWatchFailed) {
		tasks[0].answer = resp.NullArray
		return nil
	}
	if err != nil {
		return err
	}
	at.stats.lookups.hits.Add(at.hits)
	at.stats.lookups.misses.Add(at.misses)
	at.storeCachedResult(tasks[0])
	for _, t := range tasks {
		if t.lastMessageNumber > 0 {
			t.receipt = at.firstReceipt.Offset(t.lastMessageNumber - 1)
		}
	}
	at.transferMemoryToTasks()
	return nil
}

// errNoReadAheadMemory ends a task that has run ahead of earlier ones, and has found no spare memory.
var errNoReadAheadMemory = kverr.New(kverr.Busy, "the command must wait for earlier ones")

// awaitMemory waits for the bytes that an earlier try has lacked. The wait does not count against the time limit.
func (at *attempt) awaitMemory(bytes int) error {
	if bytes <= 0 {
		return nil
	}
	if at.memory.Memory == at.ReadAheadMemory {
		return errNoReadAheadMemory
	}
	at.scheduler.markLongRunning(keysToWrite(at.tasks))
	leaveGates(at.tasks)
	err := at.memory.WaitAdd(at.timeLimit.parent, admission.Request{Cost: bytes, Deadline: at.hardDeadline(), CallerGone: at.clientGaveUp})
	if err == nil && at.extendDeadline(time.Since(at.began)) != nil {
		at.memory.Add(-bytes)
		return at.AnswerMemory.ErrFull
	}
	at.memory.TryAdd(-at.memoryUsed())
	return err
}

// memoryUsed returns the memory that the attempt uses.
func (at *attempt) memoryUsed() int { return at.memory.Used() - at.baseMemoryBytes }

// transferMemoryToTasks leaves the attempt's memory to its tasks, because their answers point into the values that were read.
func (at *attempt) transferMemoryToTasks() {
	if core.ChargedBytes(at.answerBytes) == 0 {
		return
	}
	left := at.memoryUsed()
	if at.memory == at.tasks[0].memory {
		at.baseMemoryBytes += left
		return
	}
	var last *task
	for _, t := range at.tasks {
		if len(t.steps) > 0 && left > 0 {
			own := min(t.answer.Size(), left)
			at.AnswerMemory.Charge(t.caller, own)
			t.chargedBytes, left, last = t.chargedBytes+own, left-own, t
		}
	}
	if last != nil {
		at.AnswerMemory.Charge(last.caller, left)
		last.chargedBytes += left
	}
}

// releaseAnswerMemory returns the memory of a task's answer.
func (s *Server) releaseAnswerMemory(t *task) {
	s.AnswerMemory.Charge(t.caller, -t.chargedBytes)
	t.chargedBytes = 0
	if t.memory != nil {
		t.memory.Close()
	}
}

func (at *attempt) run(tasks []*task) error {
	uses, err := at.prefetch(tasks, at.hints)
	if err != nil {
		return err
	}
	for {
		err := at.runPass(tasks, uses)
		switch {
		case errors.Is(err, errRetryAsBulk):
			return err
		case len(at.assumedAbsent) > 0 && at.hints.bulk != nil:
			at.releaseServedWaiters()
			return at.readAssumedAbsent()
		case len(at.assumedAbsent) > 0:
			right, failure := at.verifyAssumedAbsent()
			if failure != nil {
				return failure
			}
			if !right {
				at.releaseServedWaiters()
				at.memory.TryAdd(-at.memoryUsed())
				continue
			}
		}
		at.hints.maxWorkDuration = max(at.hints.maxWorkDuration, time.Since(at.workBegan))
		if err != nil {
			return err
		}
		return at.commit(tasks[0].watchedKeys)
	}
}

func (at *attempt) runPass(tasks []*task, uses []keyAccess) error {
	defer at.releaseCPU()
	at.passState, at.env.NowMillis = passState{keyStates: make(map[string]*keyState, len(uses))}, wallclock.Now().UnixMilli()
	for _, t := range tasks {
		for i := range t.steps {
			at.chargedTxnBytes += argsBytes(t.steps[i].args) // the connection counts what it has received
		}
	}
	if b := at.hints.bulk; b != nil {
		if err := at.chargeMemory(b.readCacheBytes); err != nil {
			return err
		}
	}
	if err := at.fetchKeys(uses); err != nil {
		return err
	}
	for _, u := range uses {
		// A waiter before an EXEC could change a watched key, and the condition of WATCH would still hold.
		if at.mayWrite && !at.skipValues && tasks[0].watchedKeys == nil && at.keyStates[u.key].fetched && at.waiters.HasWaiters(u.key) {
			at.readyKeys = append(at.readyKeys, u.key)
		}
	}
	if err := at.serveReadyKeys(); err != nil {
		return err
	}
	for batch := range slices.Chunk(tasks, stepsPerPagePrefetch) {
		if len(batch) > 1 {
			var steps []*step
			for _, t := range batch {
				for i := range t.steps[:min(len(t.steps), 4)] {
					steps = append(steps, &t.steps[i])
				}
			}
			if err := at.prefetchPages(steps); err != nil {
				return err
			}
		}
		for _, t := range batch {
			if err := at.runTaskExtendingDeadline(t); err != nil {
				return err
			}
			if err := at.serveReadyKeys(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (at *attempt) runTask(t *task) (err error) {
	t.lastMessageNumber = 0
	bytes := 0
	if t.isMulti {
		t.answer = resp.Array(make([]resp.Value, len(t.steps))...)
	}
	for i := range t.steps {
		if i%stepsPerPagePrefetch == 0 && len(t.steps) > 4 {
			var steps []*step
			for j := i; j < min(i+stepsPerPagePrefetch, len(t.steps)); j++ {
				steps = append(steps, &t.steps[j])
			}
			if err := at.prefetchPages(steps); err != nil {
				return err
			}
		}
		used := at.memoryUsed()
		answer, err := at.runStep(t, &t.steps[i])
		if limit, ok := errors.AsType[*limitError](err); ok && !t.isMulti && t.steps[0].script == nil && !limit.wholeAttempt {
			answer, err = errorAnswer(err), nil // the command has changed nothing, so it fails alone
		}
		if err != nil {
			return err
		}
		if t.isMulti {
			t.answer.Items[i] = answer
		} else {
			t.answer = answer
		}
		size := answer.Size()
		bytes, at.answerBytes = bytes+size, at.answerBytes+size-resp.ItemOverheadBytes
		if bytes > at.answerByteLimit() {
			return at.answerTooLarge()
		}
		// The text of an answer usually is that of a value, which is counted. But answers can repeat a value, or keep
		// one that a later command has replaced.
		if err := at.chargeMemory(max(len(answer.Items)*resp.ItemOverheadBytes-(at.memoryUsed()-used), at.answerBytes-at.memoryUsed(), 0)); err != nil {
			return err
		}
	}
	return nil
}

// chargeMemory counts memory until the attempt's answers are encoded.
func (at *attempt) chargeMemory(bytes int) error {
	if limit := int(at.Limits.MaxAnswerBytes); at.memory.Used()+bytes > limit {
		return &limitError{message: fmt.Sprintf("the command needs more than the %d MiB that this gateway has for values and scripts: split it, or give the gateway more memory", limit>>20), wholeAttempt: true}
	}
	if !at.memory.TryAdd(bytes) {
		return core.ErrNoMemory
	}
	return nil
}

// chargeWriteBytes counts the attempt's writes, and so many further bytes. It counts their peak, because a new value mostly replaces one.
func (at *attempt) chargeWriteBytes(bytes int) error {
	more := at.txnBytes + bytes - at.chargedTxnBytes
	if more <= 0 {
		return nil
	}
	if err := at.chargeMemory(more); err != nil {
		return err
	}
	at.chargedTxnBytes += more
	return nil
}

func argsBytes(args []string) (bytes int) {
	for _, arg := range args {
		bytes += len(arg) + resp.ArgumentOverheadBytes
	}
	return bytes
}

func (at *attempt) runStep(t *task, s *step) (resp.Value, error) {
	switch {
	case s.commandDef == nil || s.connHandler != nil:
		return s.fixedAnswer, nil
	case s.script != nil:
		return at.runScript(t, s)
	case s.attemptHandler != nil:
		return s.attemptHandler(at, t, s.args)
	}
	result, err := at.applyCommand(operation{s.spec, s.args, s.db, s.rights, s.keyAccesses}, nil)
	if s.spec.Blocks && !t.isMulti {
		t.wait, t.undoCommand = result.Wait, result.Undo
		at.poppedElement = at.poppedElement || result.Wait == nil && s.spec.Writes()
	}
	return result.Answer, err
}

// deadlineError returns the error of an attempt whose deadline has passed. That is limit only if the attempt's own work has used most of
// the time. Otherwise, the time went into reads, earlier tries, or the wait for a turn.
func (at *attempt) deadlineError(limit error) error {
	if time.Since(at.began)-at.waitTime > at.config.commandTimeout/2 {
		return limit
	}
	return errWaitedTooLong
}

// nearDeadline reports whether the client of the cluster may have ended a call for lack of time.
func (at *attempt) nearDeadline() bool {
	deadline, _ := at.ctx.Deadline()
	return time.Until(deadline) < at.config.commandTimeout/4
}

func (*attempt) ping(_ *task, args []string) (resp.Value, error) {
	switch len(args) {
	case 1:
		return resp.Status("PONG"), nil
	case 2:
		return resp.Bulk(args[1]), nil
	}
	return command.WrongArity("ping"), nil
}

func (*attempt) echo(_ *task, args []string) (resp.Value, error) { return resp.Bulk(args[1]), nil }

func (*attempt) time(*task, []string) (resp.Value, error) {
	now := wallclock.Now()
	return resp.Bulks([]string{strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond() / 1000)}), nil
}
