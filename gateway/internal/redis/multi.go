package redis

import (
	"context"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// multi holds the commands between MULTI and EXEC.
type multi struct {
	steps  []step
	db     layout.Database // of the next command: a queued SELECT changes it
	bytes  int             // of the connection's memory
	doomed bool            // a command was refused
}

// stepBytes is the memory of a queued command without its arguments.
const stepBytes = 256

// watch holds the keys of WATCH.
type watch struct {
	keys  map[string]client.Condition
	bytes int
	// lost says that a WATCH has failed. The client may have sent MULTI and EXEC behind it, and they must not run unguarded.
	lost bool
}

func (c *conn) begin(*call) resp.Value {
	if c.multi != nil {
		return resp.Error("ERR MULTI calls can not be nested")
	}
	c.multi = &multi{db: c.db}
	return resp.OK
}

// refused notes that a command did not pass its checks. v is nil for an unknown command.
func (c *conn) refused(v *verb) {
	switch {
	case c.multi != nil && v != nil && v.name == "exec":
		c.endMulti()
	case c.multi != nil:
		c.doom()
	case v != nil && v.name == "watch":
		c.watch.lost = true
	}
}

// doom makes EXEC fail. The queued commands are no longer needed.
func (c *conn) doom() {
	c.memory.Add(-c.multi.bytes)
	c.multi = &multi{db: c.multi.db, doomed: true}
}

func (s *Server) multiTooLarge() error {
	return limitf("the MULTI has more than %d MiB: split it", s.maxCommand()>>20)
}

// queue adds a command to the MULTI.
func (c *conn) queue(call call, r *request) resp.Value {
	m := c.multi
	s, refusal := c.newStep(call, m.db)
	switch {
	case refusal.Failed():
	case call.local != nil && call.traits&afterExec == 0:
		refusal = resp.Errorf("LIMIT Command not allowed inside a transaction: Kring cannot run %s atomically with other commands",
			strings.ToUpper(call.name))
	case m.bytes+r.bytes+stepBytes > c.maxCommand():
		refusal = answerOf(c.multiTooLarge())
	case m.doomed:
		return resp.Status("QUEUED")
	default:
		if err := c.takeMemory(stepBytes); err != nil {
			refusal = answerOf(err)
		}
	}
	if refusal.Failed() {
		c.doom()
		return refusal
	}
	if call.name == "select" {
		if db, answer := parseDatabase(call.args[1]); !answer.Failed() {
			m.db = db
		}
	}
	m.steps, m.bytes = append(m.steps, s), m.bytes+r.bytes+stepBytes
	r.bytes = 0 // the MULTI now has the request's memory
	return resp.Status("QUEUED")
}

func (c *conn) endMulti() {
	if c.multi != nil {
		c.memory.Add(-c.multi.bytes)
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
	case m.doomed:
		return resp.Error("EXECABORT Transaction discarded because of previous errors.")
	case c.watch.lost:
		return resp.NullArray
	}
	t, refusal := c.taskOfMulti(m)
	if refusal.Failed() {
		return refusal
	}
	// Conditions of WATCH must not fail other tasks. Commands that run after the transaction must precede the next one.
	// A large MULTI must run while its memory is counted.
	alone := t.watched != nil || m.bytes > maxReadAheadBytes/maxReadAhead ||
		slices.ContainsFunc(t.steps, func(s step) bool { return s.verb != nil && s.local != nil })
	if alone {
		c.runPipeline()
	}
	c.enqueue(t, m.bytes)
	if alone {
		c.runPipeline()
	}
	return answered
}

func (c *conn) taskOfMulti(m *multi) (*task, resp.Value) {
	// The rights were checked when each command was queued. A token that has ended since then does not reach EXEC.
	t := &task{verb: verbs["exec"], steps: m.steps, multi: true, watched: c.watch.keys, socket: c.tcp}
	for i := range t.steps {
		s := &t.steps[i]
		if s.name == "script" && len(s.args) == 3 && s.word(1) == "load" {
			if _, err := c.scripts.compile(s.args[2]); err != nil { // now, because a later step may call it
				*s = step{fixed: refusalOfText(err)}
			}
			continue
		}
		switch refusal := c.findScript(s); {
		case refusal.Failed() && codeOf(refusal) == codeUnavailable:
			return nil, refusal
		case refusal.Failed():
			*s = step{fixed: refusal}
		}
		t.uses, t.writes = append(t.uses, s.uses...), t.writes || s.writes()
	}
	if len(t.steps) == 0 {
		t.answer = resp.Array()
	}
	return t, resp.Null
}

// runAfterExec runs the commands of a committed MULTI that concern the connection or the server.
func (c *conn) runAfterExec(t *task) {
	if !t.multi || t.answer.Kind != resp.KindArray {
		return
	}
	for i := range t.steps {
		if s := &t.steps[i]; s.verb != nil && s.local != nil {
			t.answer.Items[i] = s.local(c, &s.call)
		}
	}
}

func (c *conn) unwatch(*call) resp.Value {
	c.memory.Add(-c.watch.bytes)
	c.watch = watch{}
	return resp.OK
}

func (c *conn) watchKeys(call *call) resp.Value {
	if c.multi != nil {
		return resp.Error("ERR WATCH inside MULTI is not allowed")
	}
	if err := c.addWatches(call); err != nil {
		c.watch.lost = true
		return answerOf(c.explain(ofRead(err)))
	}
	return resp.OK
}

// addWatches notes the version of each key. For an absent key, it notes since when it is absent.
func (c *conn) addWatches(call *call) error {
	var keys []string
	for _, key := range call.args[1:] {
		u, err := useOf(key, command.Looks, c.db, call.rights)
		if err != nil {
			return err
		}
		if _, known := c.watch.keys[u.key]; !known {
			keys = append(keys, u.key)
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	if len(keys)+len(c.watch.keys) > c.maxKeys() {
		return c.tooManyKeys()
	}
	memory := &core.Charge{Memory: c.Answers, Caller: c.share()}
	for size := len(keys); len(keys) > 0; {
		piece := keys[:min(size, len(keys))]
		results, err := core.Read(c.inShare(), memory, c.waitFor(memory), func(ctx context.Context) ([]client.OpResult, int, error) {
			ctx, cancel := context.WithTimeout(ctx, c.config.commandTimeout)
			defer cancel()
			results, err := c.Client.Atomic(ctx, getsOf(piece))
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
	if err := c.takeMemory(len(key) + opBytes); err != nil {
		return err
	}
	if c.watch.keys == nil {
		c.watch.keys = map[string]client.Condition{}
	}
	c.watch.keys[key], c.watch.bytes = condition, c.watch.bytes+len(key)+opBytes
	return nil
}
