package redis

import (
	"net"
	"slices"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// task is what must be atomic: one command, one script, or the commands of a MULTI. A task without steps has its answer
// from the beginning. If it has uses, it makes an attempt serve the waiters of those keys.
type task struct {
	verb    *verb // for which INFO counts the answer; nil: none
	steps   []step
	multi   bool
	watched map[string]client.Condition // of WATCH, by stored key
	uses    []use                       // the keys that the steps declare
	writes  bool                        // a step may write
	caller  admission.Caller            // whose share of the memory it uses
	memory  *core.Charge                // of its attempts without other tasks; nil: each has its own
	socket  *net.TCPConn                // of its client; nil: unknown

	// The results of the last run.
	answer    resp.Value
	wait      *command.Wait  // of a blocking command that has found nothing
	undo      []string       // see command.Result
	published int            // the number of its last message in the attempt, from 1; 0: it has none
	receipt   pubsub.Receipt // of that message, once the attempt is committed
	held      int            // of the gateway's budget for answers, until the answer is encoded
}

// step is one command of a task.
type step struct {
	call
	db     layout.Database
	uses   []use
	script *script.Script
	wrote  map[scriptWrite]bool // by the last run of the script
	// fixed is the answer of a step without a verb: a command of a MULTI that failed its checks, or runs after it.
	fixed resp.Value
}

// use says what a step does with a stored key.
type use struct {
	key    string
	access command.Access
}

// unwritable marks the use of a key that the caller may only read. Such a use takes no turn and no reservation, because both
// delay writers.
const unwritable command.Access = 1 << 7

// newTask returns the task of a single command.
func (c *conn) newTask(call call) *task {
	s, refusal := c.newStep(call, c.db)
	if !refusal.Failed() {
		refusal = c.findScript(&s)
	}
	if refusal.Failed() {
		return &task{verb: call.verb, answer: refusal}
	}
	return &task{verb: call.verb, steps: []step{s}, uses: s.uses, writes: s.writes(), socket: c.tcp}
}

// newStep checks the keys of a command, and the caller's rights to them.
func (c *conn) newStep(call call, db layout.Database) (s step, refusal resp.Value) {
	s = step{call: call, db: db}
	var err error
	switch {
	case call.spec != nil:
		s.uses, err = usesOf(call.spec, call.args, db, call.rights)
	case call.evaluate != nil:
		return s, s.declareKeys()
	case call.name == "publish":
		err = call.rights.Write(resp.Bytes(call.args[1]))
	}
	if err != nil {
		return s, answerOf(c.explain(err))
	}
	return s, resp.Null
}

func usesOf(spec *command.Spec, args []string, db layout.Database, rights *access.Holder) (uses []use, err error) {
	for key, how := range spec.Keys(args) {
		u, err := useOf(key, how, db, rights)
		if err != nil {
			return nil, err
		}
		uses = append(uses, u)
	}
	return uses, nil
}

func useOf(key string, how command.Access, db layout.Database, rights *access.Holder) (use, error) {
	stored, err := storedKey(db, key)
	switch {
	case err != nil:
		return use{}, err
	case stored == layout.EmptyKey: // is always absent, so it needs no right
		return use{stored, how}, nil
	case how&command.Writes != 0: // the right to write includes the right to read
		return use{stored, how}, rights.Write(resp.Bytes(stored))
	}
	if rights != nil && rights.Write(resp.Bytes(stored)) != nil {
		how |= unwritable
	}
	return use{stored, how}, rights.Read(resp.Bytes(stored))
}

func (s *step) writes() bool {
	if s.script != nil {
		return !s.evaluate.readOnly && !s.script.ReadOnly
	}
	return s.verb != nil && s.spec != nil && s.spec.Writes()
}

// needsCluster reports whether the task can wait for the cluster.
func (t *task) needsCluster() bool {
	return len(t.watched) > 0 || slices.ContainsFunc(t.steps, func(s step) bool { return s.verb != nil && s.traits&stored != 0 })
}

// single returns the only step of a task if that is a command on keys, and otherwise nil.
func (t *task) single() *step {
	if t.multi || len(t.steps) != 1 || t.steps[0].spec == nil {
		return nil
	}
	return &t.steps[0]
}
