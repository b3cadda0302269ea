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
// from the beginning. If it has keyAccesses, it makes an attempt serve the waiters of those keys.
type task struct {
	commandDef  *commandDef // the command for which INFO counts the answer; nil: none
	steps       []step
	isMulti     bool
	watchedKeys map[string]client.Condition // the conditions of WATCH, by stored key
	keyAccesses []keyAccess                 // the keys that the steps declare
	mayWrite    bool                        // a step may write
	caller      admission.Caller            // the client whose share of the memory it uses
	turn        *admission.Turn             // that of its pipeline; nil: none
	memory      *core.MemoryCharge          // the charge of its attempts without other tasks; nil: each has its own
	socket      *net.TCPConn                // its client's socket; nil: unknown

	// The results of the last run.
	answer            resp.Value
	wait              *command.Wait  // set by a blocking command that has found nothing
	undoCommand       []string       // see command.Result
	lastMessageNumber int            // the number of its last message in the attempt, from 1; 0: it has none
	receipt           pubsub.Receipt // the receipt of that message, once the attempt is committed
	chargedBytes      int            // its part of the gateway's budget for answers, until the answer is encoded
}

// step is one command of a task.
type step struct {
	call
	db           layout.Database
	keyAccesses  []keyAccess
	script       *script.Script
	scriptWrites map[scriptWrite]bool // made by the last run of the script
	// fixedAnswer is the answer of a step without a commandDef: a command of a MULTI that failed its checks, or runs
	// after it.
	fixedAnswer resp.Value
}

// keyAccess says what a step does with a stored key.
type keyAccess struct {
	key    string
	access command.Access
}

// noWriteRight marks the access to a key that the caller may only read. Such an access takes no turn and no
// reservation, because both delay writers.
const noWriteRight command.Access = 1 << 7

// newTask returns the task of a single command.
func (c *conn) newTask(call call) *task {
	s, refusal := c.newStep(call, c.db)
	if !refusal.IsError() {
		refusal = c.findScript(&s)
	}
	if refusal.IsError() {
		return &task{commandDef: call.commandDef, answer: refusal}
	}
	return &task{commandDef: call.commandDef, steps: []step{s}, keyAccesses: s.keyAccesses, mayWrite: s.mayWrite(), socket: c.tcp}
}

// newStep checks the keys of a command, and the caller's rights to them.
func (c *conn) newStep(call call, db layout.Database) (s step, refusal resp.Value) {
	s = step{call: call, db: db}
	var err error
	switch {
	case call.spec != nil:
		s.keyAccesses, err = authorizeKeys(call.spec, call.args, db, call.rights)
	case call.evalForm != nil:
		return s, s.declareKeys()
	case call.name == "publish":
		err = call.rights.Write(resp.Bytes(call.args[1]))
	}
	if err != nil {
		return s, errorAnswer(c.auditAuthError(err))
	}
	return s, resp.Null
}

func authorizeKeys(spec *command.Spec, args []string, db layout.Database, rights *access.Holder) (uses []keyAccess, err error) {
	for key, how := range spec.Keys(args) {
		u, err := authorizeKey(key, how, db, rights)
		if err != nil {
			return nil, err
		}
		uses = append(uses, u)
	}
	return uses, nil
}

func authorizeKey(key string, how command.Access, db layout.Database, rights *access.Holder) (keyAccess, error) {
	stored, err := storedKey(db, key)
	switch {
	case err != nil:
		return keyAccess{}, err
	case stored == layout.EmptyKey: // is always absent, so it needs no right
		return keyAccess{stored, how}, nil
	case how&command.Writes != 0: // the right to write includes the right to read
		return keyAccess{stored, how}, rights.Write(resp.Bytes(stored))
	}
	if rights != nil && rights.Write(resp.Bytes(stored)) != nil {
		how |= noWriteRight
	}
	return keyAccess{stored, how}, rights.Read(resp.Bytes(stored))
}

func (s *step) mayWrite() bool {
	if s.script != nil {
		return !s.evalForm.readOnly && !s.script.ReadOnly
	}
	return s.commandDef != nil && s.spec != nil && s.spec.Writes()
}

// needsCluster reports whether the task can wait for the cluster.
func (t *task) needsCluster() bool {
	return len(t.watchedKeys) > 0 || slices.ContainsFunc(t.steps, func(s step) bool { return s.commandDef != nil && s.flags&flagNeedsCluster != 0 })
}

// singleKeyCommand returns the only step of a task if that is a command on keys, and otherwise nil.
func (t *task) singleKeyCommand() *step {
	if t.isMulti || len(t.steps) != 1 || t.steps[0].spec == nil {
		return nil
	}
	return &t.steps[0]
}
