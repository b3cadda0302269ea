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
	reading
	pass
	computing
	tasks     []*task
	limit     *timeLimit
	ctx       context.Context // of limit
	lessons   *lessons
	env       command.Env
	keyLimit  int
	shared    bool           // it runs several tasks
	mayBeBulk bool           // it runs one task, which is no bulk task yet
	writes    bool           // a task may write
	first     pubsub.Receipt // of the first message, after the commit
	memory    *core.Charge
	base      int // of memory, before the attempt
	began     time.Time
	waited    time.Duration // for the reads of keys, for a processor, and for other scripts
	pagesRead int
	staged    bool // a tree has stored pages before the commit
}

// pass is one run of an attempt's tasks. It holds the keys that they have used, with their changes.
type pass struct {
	slots        map[string]*slot
	messages     []pubsub.Message
	bytes        int                          // of the transaction that would commit the attempt
	pageOps      int                          // of that transaction
	covered      int                          // the most of those bytes that the gateway has counted; see room
	answered     int                          // bytes of all answers
	hits, misses int64                        // see countLookups
	takes        bool                         // a blocking command has removed an element
	guards       map[ring.PartitionID]*guards // of a bulk task
	cached       *command.Entry               // see storeCached

	ready    []string // keys whose waiters are still to be served
	served   []service
	unserved []string // keys whose waiters need another attempt
	delayed  bool     // a waiter needs a partition that is offline
}

// slot is one key of an attempt.
type slot struct {
	entry    *command.Entry // nil: absent
	access   command.Access // of its first use
	fetched  bool
	version  uint64 // as fetched; 0: absent
	used     bool   // a command has depended on the fetched state, so the commit needs its version as a condition
	changed  bool
	anchored bool // attempt.pageOps counts its anchor
	bytes    int  // of attempt.bytes
	decoded  int  // of attempt.memory: what the entry needs besides the stored value
}

var (
	errTooManyBytes = &limitError{
		message: fmt.Sprintf("a command, MULTI or script may write at most %d MiB: split it", client.MaxAtomicBytes>>20), ofAttempt: true,
	}
	// errWatchFailed says that a key has changed since WATCH.
	errWatchFailed = errors.New("a watched key has changed")
)

// runAttempt runs tasks and commits their changes. After an error that is not uncertain, nothing was written.
func (s *Server) runAttempt(limit *timeLimit, tasks []*task, lessons *lessons) error {
	at := &attempt{
		Server: s, tasks: tasks, limit: limit, ctx: limit.ctx,
		lessons: lessons, shared: len(tasks) > 1, began: time.Now(), keyLimit: s.maxKeys(),
		env: command.Env{MaxValue: int(s.Limits.MaxValueBytes), MaxAnswer: s.maxAnswer()}, memory: tasks[0].memory,
	}
	if at.memory == nil || at.shared {
		at.memory = &core.Charge{Memory: s.Answers, Caller: tasks[0].caller}
	}
	at.base = at.memory.Used()
	if err := at.awaitMemory(lessons.memory - at.base); err != nil {
		return err
	}
	at.known, at.env.Host = map[string]*client.OpResult{}, pageHost{at}
	at.env.Room = at.room
	at.mayBeBulk = len(tasks) == 1 && len(tasks[0].steps) > 0 && lessons.bulk == nil
	if b := lessons.bulk; b != nil {
		at.known, at.reads = b.known, 2 // Earlier tries have read at several moments, so the commit must confirm the keys.
		if b.guarded {
			at.keyLimit = client.MaxGuardedOps
		}
	}
	if s.level() >= ring.TreeLevel {
		at.env.PageBytes = s.config.pageBytes
	}
	defer func() {
		at.releaseServed() // after a panic
		at.rest()
		lessons.memory = max(lessons.memory, at.memory.Lacking())
		at.memory.Set(at.base)
	}()
	err := at.endService(tasks, at.run(tasks))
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
	at.storeCached(tasks[0])
	for _, t := range tasks {
		if t.published > 0 {
			t.receipt = at.first.Plus(t.published - 1)
		}
	}
	at.passMemory()
	return nil
}

// errOutOfTurn ends a task that has run ahead of earlier ones, and has found no spare memory.
var errOutOfTurn = kverr.New(kverr.Busy, "the command must wait for earlier ones")

// awaitMemory waits for the bytes that an earlier try has lacked. The wait does not count against the time limit.
func (at *attempt) awaitMemory(bytes int) error {
	if bytes <= 0 {
		return nil
	}
	if at.memory.Memory == at.ReadAhead {
		return errOutOfTurn
	}
	at.turns.prolong(keysToWrite(at.tasks))
	err := at.memory.Wait(at.limit.base, admission.Request{Cost: bytes, Deadline: at.latest(), Gone: at.abandoned})
	if err == nil && at.excuse(time.Since(at.began)) != nil {
		at.memory.Add(-bytes)
		return at.Answers.Full
	}
	at.memory.Try(-at.used())
	return err
}

// used returns the memory that the attempt uses.
func (at *attempt) used() int { return at.memory.Used() - at.base }

// passMemory leaves the attempt's memory to its tasks, because their answers point into the values that were read.
func (at *attempt) passMemory() {
	if core.Counted(at.answered) == 0 {
		return
	}
	left := at.used()
	if at.memory == at.tasks[0].memory {
		at.base += left
		return
	}
	var last *task
	for _, t := range at.tasks {
		if len(t.steps) > 0 && left > 0 {
			own := min(t.answer.Size(), left)
			at.Answers.Charge(t.caller, own)
			t.held, left, last = t.held+own, left-own, t
		}
	}
	if last != nil {
		at.Answers.Charge(last.caller, left)
		last.held += left
	}
}

// releaseAnswer returns the memory of a task's answer.
func (s *Server) releaseAnswer(t *task) {
	s.Answers.Charge(t.caller, -t.held)
	t.held = 0
	if t.memory != nil {
		t.memory.Close()
	}
}

func (at *attempt) run(tasks []*task) error {
	uses, err := at.prefetch(tasks, at.lessons)
	if err != nil {
		return err
	}
	for {
		err := at.runPass(tasks, uses)
		switch {
		case errors.Is(err, errBulk):
			return err
		case len(at.guessed) > 0 && at.lessons.bulk != nil:
			at.releaseServed()
			return at.readGuesses()
		case len(at.guessed) > 0:
			right, failure := at.checkGuesses()
			if failure != nil {
				return failure
			}
			if !right {
				at.releaseServed()
				at.memory.Try(-at.used())
				continue
			}
		}
		at.lessons.work = max(at.lessons.work, time.Since(at.workBegan))
		if err != nil {
			return err
		}
		return at.commit(tasks[0].watched)
	}
}

func (at *attempt) runPass(tasks []*task, uses []use) error {
	defer at.rest()
	at.pass, at.env.Now = pass{slots: make(map[string]*slot, len(uses))}, wallclock.Now().UnixMilli()
	for _, t := range tasks {
		for i := range t.steps {
			at.covered += sizeOf(t.steps[i].args) // the connection counts what it has received
		}
	}
	if b := at.lessons.bulk; b != nil {
		if err := at.take(b.bytes); err != nil {
			return err
		}
	}
	if err := at.fetch(uses); err != nil {
		return err
	}
	for _, u := range uses {
		// A waiter before an EXEC could change a watched key, and the condition of WATCH would still hold.
		if at.writes && !at.headOnly && tasks[0].watched == nil && at.slots[u.key].fetched && at.waiters.Any(u.key) {
			at.ready = append(at.ready, u.key)
		}
	}
	if err := at.serveAll(); err != nil {
		return err
	}
	for batch := range slices.Chunk(tasks, expectEvery) {
		if len(batch) > 1 {
			var steps []*step
			for _, t := range batch {
				for i := range t.steps[:min(len(t.steps), 4)] {
					steps = append(steps, &t.steps[i])
				}
			}
			if err := at.expect(steps); err != nil {
				return err
			}
		}
		for _, t := range batch {
			if err := at.runOwnTime(t); err != nil {
				return err
			}
			if err := at.serveAll(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (at *attempt) runTask(t *task) (err error) {
	t.published = 0
	bytes := 0
	if t.multi {
		t.answer = resp.Array(make([]resp.Value, len(t.steps))...)
	}
	for i := range t.steps {
		if i%expectEvery == 0 && len(t.steps) > 4 {
			var steps []*step
			for j := i; j < min(i+expectEvery, len(t.steps)); j++ {
				steps = append(steps, &t.steps[j])
			}
			if err := at.expect(steps); err != nil {
				return err
			}
		}
		used := at.used()
		answer, err := at.runStep(t, &t.steps[i])
		if limit, ok := errors.AsType[*limitError](err); ok && !t.multi && t.steps[0].script == nil && !limit.ofAttempt {
			answer, err = answerOf(err), nil // the command has changed nothing, so it fails alone
		}
		if err != nil {
			return err
		}
		if t.multi {
			t.answer.Items[i] = answer
		} else {
			t.answer = answer
		}
		size := answer.Size()
		bytes, at.answered = bytes+size, at.answered+size-resp.ItemBytes
		if bytes > at.maxAnswer() {
			return at.answerTooLarge()
		}
		// The text of an answer usually is that of a value, which is counted. But answers can repeat a value, or keep
		// one that a later command has replaced.
		if err := at.take(max(len(answer.Items)*resp.ItemBytes-(at.used()-used), at.answered-at.used(), 0)); err != nil {
			return err
		}
	}
	return nil
}

// take counts memory until the attempt's answers are encoded.
func (at *attempt) take(bytes int) error {
	if limit := int(at.Limits.MaxAnswerBytes); at.memory.Used()+bytes > limit {
		return &limitError{message: fmt.Sprintf("the command needs more than the %d MiB that this gateway has for values and scripts: split it, or give the gateway more memory", limit>>20), ofAttempt: true}
	}
	if !at.memory.Try(bytes) {
		return core.ErrNoRoom
	}
	return nil
}

// room counts the attempt's writes, and so many further bytes. It counts their peak, because a new value mostly replaces one.
func (at *attempt) room(bytes int) error {
	more := at.bytes + bytes - at.covered
	if more <= 0 {
		return nil
	}
	if err := at.take(more); err != nil {
		return err
	}
	at.covered += more
	return nil
}

func sizeOf(args []string) (bytes int) {
	for _, arg := range args {
		bytes += len(arg) + resp.ArgumentBytes
	}
	return bytes
}

func (at *attempt) runStep(t *task, s *step) (resp.Value, error) {
	switch {
	case s.verb == nil || s.local != nil:
		return s.fixed, nil
	case s.script != nil:
		return at.evaluate(t, s)
	case s.inAttempt != nil:
		return s.inAttempt(at, t, s.args)
	}
	result, err := at.apply(operation{s.spec, s.args, s.db, s.rights, s.uses}, nil)
	if s.spec.Blocks && !t.multi {
		t.wait, t.undo = result.Wait, result.Undo
		at.takes = at.takes || result.Wait == nil && s.spec.Writes()
	}
	return result.Answer, err
}

// outOfTime returns the error of an attempt whose deadline has passed. That is limit only if the attempt's own work has used most of
// the time. Otherwise, the time went into reads, earlier tries, or the wait for a turn.
func (at *attempt) outOfTime(limit error) error {
	if time.Since(at.began)-at.waited > at.config.commandTimeout/2 {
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
