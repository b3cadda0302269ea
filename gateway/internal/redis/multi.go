package redis

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// multiState holds the commands between MULTI and EXEC.
type multiState struct {
	steps   []step
	db      layout.Database // the database of the next command: a queued SELECT changes it
	bytes   int             // its part of the connection's memory
	aborted bool            // a command was refused
}

// stepOverheadBytes is the memory of a queued command without its arguments.
const stepOverheadBytes = 256

// watchState holds the keys of WATCH.
type watchState struct {
	keys  map[string]client.Condition
	bytes int
	// failed says that a WATCH has failed. The client may have sent MULTI and EXEC behind it, and they must not run unguarded.
	failed bool
}

func (c *conn) beginMulti(*call) resp.Value {
	if c.multi != nil {
		return resp.Error("ERR MULTI calls can not be nested")
	}
	c.multi = &multiState{db: c.db}
	return resp.OK
}

// markRefused records that a command did not pass its checks. v is nil for an unknown command.
func (c *conn) markRefused(v *commandDef) {
	switch {
	case c.multi != nil && v != nil && v.name == "exec":
		c.endMulti()
	case c.multi != nil:
		c.abortMulti()
	case v != nil && v.name == "watch":
		c.watch.failed = true
	}
}

// abortMulti makes EXEC fail. The queued commands are no longer needed.
func (c *conn) abortMulti() {
	c.commandMemory.Add(-c.multi.bytes)
	c.multi = &multiState{db: c.multi.db, aborted: true}
}

func (s *Server) multiTooLarge() error {
	return limitErrorf("the MULTI has more than %d MiB: split it", s.commandByteLimit()>>20)
}

// queueInMulti adds a command to the MULTI.
func (c *conn) queueInMulti(call call, r *request) resp.Value {
	m := c.multi
	s, refusal := c.newStep(call, m.db)
	switch {
	case refusal.IsError():
	case call.connHandler != nil && call.flags&flagRunsAfterExec == 0:
		refusal = resp.Errorf("LIMIT Command not allowed inside a transaction: Kring cannot run %s atomically with other commands",
			strings.ToUpper(call.name))
	case m.bytes+r.bytes+stepOverheadBytes > c.commandByteLimit():
		refusal = errorAnswer(c.multiTooLarge())
	case m.aborted:
		return resp.Status("QUEUED")
	default:
		if err := c.reserveMemory(stepOverheadBytes); err != nil {
			refusal = errorAnswer(err)
		}
	}
	if refusal.IsError() {
		c.abortMulti()
		return refusal
	}
	if call.name == "select" {
		if db, answer := parseDatabase(call.args[1]); !answer.IsError() {
			m.db = db
		}
	}
	m.steps, m.bytes = append(m.steps, s), m.bytes+r.bytes+stepOverheadBytes
	r.bytes = 0 // the MULTI now has the request's memory
	return resp.Status("QUEUED")
}

func (c *conn) endMulti() {
	if c.multi != nil {
		c.commandMemory.Add(-c.multi.bytes)
	}
	c.multi = nil
	c.unwatch(nil)
}

func (c *conn) discard(*call) resp.Value {
	if c.multi == nil {
		return resp.Error("ERR DISCARD without MULTI")
	}
	c.endMulti()
	return resp.OK
}

func (c *conn) exec(*call) resp.Value {
	m := c.multi
	if m == nil {
		return resp.Error("ERR EXEC without MULTI")
	}
	defer c.endMulti()
	switch {
	case m.aborted:
		return resp.Error("EXECABORT Transaction discarded because of previous errors.")
	case c.watch.failed:
		return resp.NullArray
	}
	t, refusal := c.taskOfMulti(m)
	if refusal.IsError() {
		return refusal
	}
	// Conditions of WATCH must not fail other tasks. Commands that run after the transaction must precede the next one.
	// A large MULTI must run while its memory is counted.
	alone := t.watchedKeys != nil || m.bytes > maxReadAheadBytes/maxReadAheadCommands ||
		slices.ContainsFunc(t.steps, func(s step) bool { return s.commandDef != nil && s.connHandler != nil })
	if alone {
		c.runPipeline()
	}
	c.enqueueTask(t, m.bytes)
	if alone {
		c.runPipeline()
	}
	return alreadyAnswered
}

func (c *conn) taskOfMulti(m *multiState) (*task, resp.Value) {
	// The rights were checked when each command was queued. A token that has ended since then does not reach EXEC.
	t := &task{commandDef: commandTable["exec"], steps: m.steps, isMulti: true, watchedKeys: c.watch.keys, socket: c.tcp}
	for i := range t.steps {
		s := &t.steps[i]
		if s.name == "script" && len(s.args) == 3 && s.lowerArg(1) == "load" {
			if _, err := c.scripts.compile(s.args[2]); err != nil { // now, because a later step may call it
				*s = step{fixedAnswer: compileErrorAnswer(err)}
			}
			continue
		}
		switch refusal := c.findScript(s); {
		case refusal.IsError() && errorCodeOf(refusal) == codeUnavailable:
			return nil, refusal
		case refusal.IsError():
			*s = step{fixedAnswer: refusal}
		}
		t.keyAccesses, t.mayWrite = append(t.keyAccesses, s.keyAccesses...), t.mayWrite || s.mayWrite()
	}
	if len(t.steps) == 0 {
		t.answer = resp.Array()
	}
	return t, resp.Null
}

// runAfterExec runs the commands of a committed MULTI that concern the connection or the server.
func (c *conn) runAfterExec(t *task) {
	if !t.isMulti || t.answer.Kind != resp.KindArray {
		return
	}
	for i := range t.steps {
		if s := &t.steps[i]; s.commandDef != nil && s.connHandler != nil {
			t.answer.Items[i] = s.connHandler(c, &s.call)
		}
	}
}

func (c *conn) unwatch(*call) resp.Value {
	c.commandMemory.Add(-c.watch.bytes)
	c.watch = watchState{}
	return resp.OK
}

func (c *conn) watchKeys(call *call) resp.Value {
	if c.multi != nil {
		return resp.Error("ERR WATCH inside MULTI is not allowed")
	}
	if err := c.addWatches(call); err != nil {
		c.watch.failed = true
		return errorAnswer(c.auditAuthError(asReadError(err)))
	}
	return resp.OK
}

// addWatches records the version of each key. For an absent key, it records since when it is absent.
func (c *conn) addWatches(call *call) error {
	var keys []string
	for _, key := range call.args[1:] {
		u, err := authorizeKey(key, command.ReadsMeta, c.db, call.rights)
		if err != nil {
			return err
		}
		if _, known := c.watch.keys[u.key]; !known {
			keys = append(keys, u.key)
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	if len(keys)+len(c.watch.keys) > client.MaxAtomicOps {
		return tooManyKeys(client.MaxAtomicOps)
	}
	memory := &core.MemoryCharge{Memory: c.AnswerMemory, Caller: c.admissionCaller()}
	for size := len(keys); len(keys) > 0; {
		piece := keys[:min(size, len(keys))]
		results, err := core.ReadMetered(c.callerContext(), memory, c.memoryWaitFunc(memory), func(ctx context.Context) ([]client.OpResult, int, error) {
			turn, err := c.Admission.Enter(ctx, admission.Read, nil, admission.Request{
				Caller: memory.Caller, Cost: admission.Cost(len(piece), 0),
				Deadline: time.Now().Add(c.config.clientTimeout), MaxStall: c.config.commandTimeout,
			})
			if err != nil {
				return nil, 0, err
			}
			defer turn.End()
			ctx, cancel := context.WithTimeout(admission.WithTurn(ctx, turn), c.config.commandTimeout)
			defer cancel()
			results, err := c.Client.Atomic(ctx, getOpsFor(piece))
			return results, 0, err // only the versions stay
		})
		if kverr.CodeOf(err) == kverr.ValueTooLarge && size > 1 { // the keys need not be of one moment
			size /= 2
			continue
		}
		if err != nil {
			return err
		}
		for i, key := range piece {
			if err := c.addWatch(key, &results[i]); err != nil {
				return err
			}
		}
		keys = keys[len(piece):]
	}
	return nil
}

func (c *conn) addWatch(key string, r *client.OpResult) error {
	condition := client.Condition{IfVersions: []uint64{r.Version}}
	switch {
	case kverr.CodeOf(r.Err) == kverr.NotFound:
		condition = client.Condition{AbsentSince: r.Absence, IfAbsent: true}
	case r.Err != nil:
		return r.Err
	}
	if err := c.reserveMemory(len(key) + opOverheadBytes); err != nil {
		return err
	}
	if c.watch.keys == nil {
		c.watch.keys = map[string]client.Condition{}
	}
	c.watch.keys[key], c.watch.bytes = condition, c.watch.bytes+len(key)+opOverheadBytes
	return nil
}
