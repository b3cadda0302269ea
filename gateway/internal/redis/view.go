package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// view is one try to run tasks.
type view struct {
	*Server
	reading
	pass
	ctx       context.Context
	lessons   *lessons
	env       command.Env
	keyLimit  int
	shared    bool    // it runs several tasks
	writes    bool    // a task may write
	first     receipt // of the first message, after the commit
	memory    allowance
	began     time.Time
	waited    time.Duration // for the reads of keys
	pagesRead int
}

// pass is one run of a view's tasks. It holds the keys that they have used, with their changes.
type pass struct {
	slots    map[string]*slot
	messages []message
	bytes    int  // of the transaction that would commit the view
	pageOps  int  // of that transaction
	takes    bool // a blocking command has removed an element

	ready    []string // keys whose waiters are still to be served
	served   []service
	unserved []string // keys whose waiters need another view
	delayed  bool     // a waiter needs a partition that is offline
}

// slot is one key of a view.
type slot struct {
	entry    *command.Entry // nil: absent
	fetched  bool
	version  uint64 // as fetched; 0: absent
	used     bool   // a command has depended on the fetched state, so the commit needs its version as a condition
	changed  bool
	anchored bool // view.pageOps counts its anchor
	bytes    int  // of view.bytes
}

var (
	errTooManyBytes = &limitError{
		message: fmt.Sprintf("a command, MULTI or script may write at most %d MiB: split it", client.MaxAtomicBytes>>20), ofView: true,
	}
	// errWatchFailed says that a key has changed since WATCH.
	errWatchFailed = errors.New("a watched key has changed")
)

// runView runs tasks and commits their changes. After an error that is not uncertain, nothing was written.
func (s *Server) runView(ctx context.Context, tasks []*task, lessons *lessons) error {
	v := &view{
		Server: s, ctx: ctx, lessons: lessons, shared: len(tasks) > 1, began: time.Now(), keyLimit: s.maxKeys(),
		env: command.Env{MaxValue: int(s.Limits.MaxValueBytes), MaxAnswer: s.maxAnswer()}, memory: allowance{budget: s.Answers},
	}
	v.known, v.env.Host = map[string]*client.OpResult{}, pageHost{v}
	if s.level() >= ring.TreeLevel {
		v.env.PageBytes = s.config.pageBytes
	}
	defer func() {
		v.releaseServed() // after a panic
		v.memory.release(v.memory.used)
	}()
	err := v.endService(tasks, v.run(tasks))
	if errors.Is(err, errWatchFailed) {
		tasks[0].answer = resp.NullArray
		return nil
	}
	if err != nil {
		return err
	}
	for _, t := range tasks {
		if t.published > 0 {
			t.receipt = receipt{v.first.parcel, v.first.index + t.published - 1}
		}
	}
	for _, t := range slices.Backward(tasks) {
		if len(t.steps) > 0 {
			t.held = v.memory.pass() // the answers point into the values that were read
			break
		}
	}
	return nil
}

func (v *view) run(tasks []*task) error {
	uses, err := v.prefetch(tasks, v.lessons)
	if err != nil {
		return err
	}
	for {
		err := v.runPass(tasks, uses)
		if len(v.guessed) > 0 {
			right, failure := v.checkGuesses()
			if failure != nil {
				return failure
			}
			if !right {
				v.releaseServed()
				v.memory.release(v.memory.used)
				continue
			}
		}
		if err != nil {
			return err
		}
		return v.commit(tasks[0].watched)
	}
}

func (v *view) runPass(tasks []*task, uses []use) error {
	v.pass, v.env.Now = pass{slots: make(map[string]*slot, len(uses))}, time.Now().UnixMilli()
	if err := v.fetch(uses); err != nil {
		return err
	}
	for _, u := range uses {
		if v.writes && !v.headOnly && v.slots[u.key].fetched && v.waiters.any(u.key) {
			v.ready = append(v.ready, u.key)
		}
	}
	if err := v.serveAll(); err != nil {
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
			if err := v.expect(steps); err != nil {
				return err
			}
		}
		for _, t := range batch {
			if err := v.runTask(t); err != nil {
				return err
			}
			if err := v.serveAll(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *view) runTask(t *task) (err error) {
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
			if err := v.expect(steps); err != nil {
				return err
			}
		}
		used := v.memory.used
		answer, err := v.runStep(t, &t.steps[i])
		if limit, ok := errors.AsType[*limitError](err); ok && !t.multi && t.steps[0].script == nil && !limit.ofView {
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
		bytes += size
		if bytes > v.maxAnswer() {
			return v.answerTooLarge()
		}
		// The text of an answer usually is that of a value, which is counted. But an answer can repeat a value.
		if err := v.take(max(len(answer.Items)*resp.ItemBytes-(v.memory.used-used), size-v.memory.used, 0)); err != nil {
			return err
		}
	}
	return nil
}

// take counts memory until the view's answers are encoded.
func (v *view) take(bytes int) error {
	if limit := int(v.Answers.Limit()); v.memory.used+bytes > limit {
		return &limitError{message: fmt.Sprintf("the command needs more than the %d MiB that this gateway has for values and scripts: split it", limit>>20), ofView: true}
	}
	return v.memory.take(bytes)
}

func (v *view) runStep(t *task, s *step) (resp.Value, error) {
	switch {
	case s.verb == nil || s.local != nil:
		return s.fixed, nil
	case s.script != nil:
		return v.evaluate(t, s)
	case s.inView != nil:
		return s.inView(v, t, s.args)
	}
	result, err := v.apply(operation{s.spec, s.args, s.db, s.rights, s.uses}, nil)
	if s.spec.Blocks && !t.multi {
		t.wait, t.undo = result.Wait, result.Undo
		v.takes = v.takes || result.Wait == nil && s.spec.Writes()
	}
	return result.Answer, err
}

// outOfTime returns the error of a view whose deadline has passed. That is limit only if the view's own work has used most of
// the time. Otherwise, the time went into reads, earlier tries, or the wait for a turn.
func (v *view) outOfTime(limit error) error {
	if time.Since(v.began)-v.waited > v.config.commandTimeout/2 {
		return limit
	}
	return errWaitedTooLong
}

// nearDeadline reports whether the client of the cluster may have ended a call for lack of time.
func (v *view) nearDeadline() bool {
	deadline, _ := v.ctx.Deadline()
	return time.Until(deadline) < v.config.commandTimeout/4
}

func (*view) ping(_ *task, args []string) (resp.Value, error) {
	switch len(args) {
	case 1:
		return resp.Status("PONG"), nil
	case 2:
		return resp.Bulk(args[1]), nil
	}
	return command.WrongArity("ping"), nil
}

func (*view) echo(_ *task, args []string) (resp.Value, error) { return resp.Bulk(args[1]), nil }

func (*view) time(*task, []string) (resp.Value, error) {
	now := time.Now()
	return resp.Bulks([]string{strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond() / 1000)}), nil
}
