package redis

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring/client"
)

// view is one try to run tasks. It holds the keys that they have read, with their changes.
type view struct {
	*Server
	ctx         context.Context
	reservation client.Reservation
	env         command.Env
	shared      bool // it runs several tasks
	slots       map[string]*slot
	messages    []message
	first       receipt // of the first message, after the commit
	reads       int     // requests to the cluster
	bytes       int     // of the transaction that would commit the view
	memory      allowance
	began       time.Time
	waited      time.Duration // for the reads
}

// slot is one key of a view.
type slot struct {
	entry   *command.Entry // nil: absent
	fetched bool
	version uint64 // as fetched; 0: absent
	used    bool   // a command has depended on the fetched state, so the commit needs its version as a condition
	changed bool
	bytes   int // of view.bytes
}

var (
	errTooManyKeys = &limitError{
		message: fmt.Sprintf("a command, MULTI or script may use at most %d keys: split it", client.MaxAtomicOps), ofView: true,
	}
	errTooManyBytes = &limitError{
		message: fmt.Sprintf("a command, MULTI or script may write at most %d MiB: split it", client.MaxAtomicBytes>>20), ofView: true,
	}
	// errWatchFailed says that a key has changed since WATCH.
	errWatchFailed = errors.New("a watched key has changed")
)

// runView runs tasks and commits their changes. After an error that is not uncertain, nothing was written.
func (s *Server) runView(ctx context.Context, tasks []*task, reservation client.Reservation) error {
	v := &view{
		Server: s, ctx: ctx, reservation: reservation, shared: len(tasks) > 1, slots: map[string]*slot{}, began: time.Now(),
		env: command.Env{MaxValue: int(s.Limits.MaxValueBytes), MaxAnswer: s.maxAnswer()}, memory: allowance{budget: s.Answers},
	}
	defer func() { v.memory.release(v.memory.used) }()
	err := v.run(tasks)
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
	tasks[len(tasks)-1].held = v.memory.pass() // the answers point into the values that were read
	return nil
}

func (v *view) run(tasks []*task) error {
	if err := v.prefetch(tasks); err != nil {
		return err
	}
	v.env.Now = time.Now().UnixMilli()
	for _, t := range tasks {
		if err := v.runTask(t); err != nil {
			return err
		}
	}
	return v.commit(tasks[0].watched)
}

func (v *view) runTask(t *task) (err error) {
	t.published = 0
	bytes := 0
	if t.multi {
		t.answer = resp.Array(make([]resp.Value, len(t.steps))...)
	}
	for i := range t.steps {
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
		if err := v.take(max(len(answer.Items)*resp.ItemBytes, size-v.memory.used)); err != nil {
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
	return v.apply(s.spec, s.args, s.db, s.uses)
}

// apply runs a command on keys. After an error, the command has changed nothing.
func (v *view) apply(spec *command.Spec, args []string, db database, uses []use) (resp.Value, error) {
	if v.ctx.Err() != nil { // a long MULTI on large collections can take any time
		return resp.Null, v.outOfTime(limitf("the commands took more than %v: send fewer at once", v.config.commandTimeout))
	}
	if err := v.fetch(uses, false); err != nil {
		return resp.Null, err
	}
	for _, u := range uses {
		v.assumeStored(u)
	}
	if !spec.Writes() {
		return spec.Run(v.env, keyspace{v, db}, args), nil
	}
	before, bytes := v.save(args, uses), v.bytes
	answer := spec.Run(v.env, keyspace{v, db}, args)
	err := v.recount(uses)
	if err != nil {
		for i, u := range uses {
			s := v.slots[u.key]
			before[i].used = s.used // the refusal depends on the value too
			*s = before[i]
		}
		v.bytes = bytes
	}
	return answer, err
}

// assumeStored prepares an entry that an earlier command of the view has created. The next command must see it as if it had
// been stored meanwhile: with the default TTL of its key, which PERSIST can remove.
func (v *view) assumeStored(u use) {
	e, table := v.slots[u.key].entry, v.Client.Table()
	if u.access&command.Looks == 0 || e == nil || e.Origin != nil || table == nil {
		return
	}
	if millis := int64(table.Settings.DefaultTTLs.MillisOf(resp.Bytes(u.key))); millis > 0 && e.Expiry.At == 0 {
		e.Expiry = command.Expiry{At: v.env.Now + millis, Left: millis, Relative: true}
	}
	if e.Expiry.At != 0 {
		e.Origin = &client.Attributes{ContentType: e.Type.ContentType()}
	}
}

// outOfTime returns the error of a view whose deadline has passed. That is limit only if the view's own work has used most of
// the time. Otherwise, the time went into reads, earlier tries, or the wait for a turn.
func (v *view) outOfTime(limit error) error {
	if time.Since(v.began)-v.waited > v.config.commandTimeout/2 {
		return limit
	}
	return errWaitedTooLong
}

// save returns copies of the slots, to undo a command that exceeds a limit. It copies a collection only if that can happen.
func (v *view) save(args []string, uses []use) []slot {
	growth := 8 << 10 // the longest result of HINCRBYFLOAT, and the attributes' share
	for _, arg := range args {
		growth += len(arg) + resp.ArgumentBytes
	}
	saved, clones := make([]slot, len(uses)), map[*command.Entry]*command.Entry(nil)
	for i, u := range uses {
		saved[i] = *v.slots[u.key]
		e := saved[i].entry
		if e == nil || u.access&command.Writes == 0 {
			continue
		}
		if size := e.Size() + growth; e.Type != command.String && len(uses) == 1 && size <= v.env.MaxValue &&
			v.bytes+size+attributeBytes(e) <= client.MaxAtomicBytes {
			continue
		}
		if clones == nil {
			clones = map[*command.Entry]*command.Entry{}
		}
		if clones[e] == nil {
			clones[e] = e.Clone()
		}
		saved[i].entry = clones[e]
	}
	return saved
}

// opBytes is what a key adds to a transaction besides its name and value: a header, a condition and an expiry.
const opBytes = 128

// recount checks the limits after a command has changed keys.
func (v *view) recount(uses []use) error {
	for _, u := range uses {
		s, bytes := v.slots[u.key], 0
		if s.changed && s.entry != nil {
			if u.key == emptyKey {
				return errEmptyKey
			}
			if size := s.entry.Size(); size > v.env.MaxValue {
				return limitf("the %s would have %d bytes, and this gateway allows %d (--max-value-bytes)", s.entry.Type, size, v.env.MaxValue)
			}
			bytes = s.entry.Size() + attributeBytes(s.entry)
		}
		v.bytes, s.bytes = v.bytes+bytes-s.bytes, bytes
	}
	if v.bytes > client.MaxAtomicBytes && v.operations() > 1 {
		return errTooManyBytes
	}
	return nil
}

// operations returns the size of the transaction that would commit the view. All messages together are one operation.
func (v *view) operations() int { return len(v.slots) + min(len(v.messages), 1) }

// keyspace shows one database of a view to a command.
type keyspace struct {
	v  *view
	db database
}

func (k keyspace) Get(key string) *command.Entry {
	s := k.v.slots[k.db.nameOf(key)]
	s.used = s.used || !s.changed
	return s.entry
}

func (k keyspace) Put(key string, e *command.Entry) {
	s := k.v.slots[k.db.nameOf(key)]
	s.entry, s.changed = e, true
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
