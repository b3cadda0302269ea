package redis

import (
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
)

// commandFlags are the properties of a commandDef.
type commandFlags uint8

const (
	flagNoAuth                commandFlags = 1 << iota // needs no token
	flagAllowedWhenSubscribed                          // a subscriber may send it in RESP2
	flagNotQueued                                      // MULTI does not queue it
	flagRunsAfterExec                                  // MULTI queues it, and it runs after the transaction: it touches no key of the client
	flagNeedsCluster
	flagWholeDatabase // reaches a whole database, which no transaction can
	// flagChangesConnState commands change the meaning of later ones, which the client may have sent already. So neither a rate limit nor
	// an overload refuses them. They also leave the pipeline running.
	flagChangesConnState
)

// commandDef is a command that the frontend knows. Exactly one of spec, attemptHandler, evalForm and connHandler is
// set.
type commandDef struct {
	name  string
	arity int
	flags commandFlags

	spec           *command.Spec                                       // a command on keys
	attemptHandler func(*attempt, *task, []string) (resp.Value, error) // a command without keys that a MULTI or a script can run
	evalForm       *evalForm
	connHandler    func(*conn, *call) resp.Value // runs alone, after all earlier commands of the connection
}

// call is a command that has passed the general checks.
type call struct {
	*commandDef
	args   []string
	rights *access.Holder // nil: the cluster has no tokens
}

// lowerArg returns argument i in lower case.
func (c *call) lowerArg(i int) string { return strings.ToLower(c.args[i]) }

// commandTable has each command under its name in lower case and in upper case.
var commandTable = map[string]*commandDef{}

func init() {
	add := func(v commandDef) { commandTable[v.name], commandTable[strings.ToUpper(v.name)] = &v, &v }
	for _, spec := range command.All() {
		add(commandDef{name: spec.Name, arity: spec.Arity, flags: flagNeedsCluster, spec: spec})
	}
	for name, form := range evalForms {
		add(commandDef{name: name, arity: -3, flags: flagNeedsCluster, evalForm: form})
	}
	for _, v := range []commandDef{
		{name: "ping", arity: -1, flags: flagAllowedWhenSubscribed, attemptHandler: (*attempt).ping},
		{name: "echo", arity: 2, attemptHandler: (*attempt).echo},
		{name: "time", arity: 1, attemptHandler: (*attempt).time},
		{name: "publish", arity: 3, flags: flagNeedsCluster, attemptHandler: (*attempt).publish},

		{name: "hello", arity: -1, flags: flagNoAuth, connHandler: (*conn).hello},
		{name: "auth", arity: -2, flags: flagNoAuth, connHandler: (*conn).auth},
		{name: "quit", arity: -1, flags: flagNoAuth | flagAllowedWhenSubscribed | flagNotQueued, connHandler: (*conn).quit},
		{name: "reset", arity: 1, flags: flagNoAuth | flagAllowedWhenSubscribed | flagNotQueued, connHandler: (*conn).reset},
		{name: "select", arity: 2, flags: flagChangesConnState | flagRunsAfterExec, connHandler: (*conn).selectDatabase},
		{name: "client", arity: -2, flags: flagRunsAfterExec, connHandler: (*conn).clientCommand},
		{name: "info", arity: -1, flags: flagRunsAfterExec, connHandler: (*conn).info},
		{name: "command", arity: -1, flags: flagRunsAfterExec, connHandler: (*conn).describeCommands},
		{name: "config", arity: -2, flags: flagRunsAfterExec, connHandler: (*conn).configCommand},
		{name: "wait", arity: 3, flags: flagRunsAfterExec | flagNeedsCluster, connHandler: (*conn).waitCommand},
		{name: "script", arity: -2, flags: flagRunsAfterExec | flagNeedsCluster, connHandler: (*conn).scriptCommand},

		{name: "multi", arity: 1, flags: flagChangesConnState | flagNotQueued, connHandler: (*conn).beginMulti},
		{name: "exec", arity: 1, flags: flagChangesConnState | flagNotQueued, connHandler: (*conn).exec},
		{name: "discard", arity: 1, flags: flagChangesConnState | flagNotQueued, connHandler: (*conn).discard},
		{name: "watch", arity: -2, flags: flagNotQueued | flagNeedsCluster, connHandler: (*conn).watchKeys},
		{name: "unwatch", arity: 1, flags: flagChangesConnState | flagRunsAfterExec, connHandler: (*conn).unwatch},

		{name: "scan", arity: -2, flags: flagNeedsCluster | flagWholeDatabase, connHandler: (*conn).scanCommand},
		{name: "keys", arity: 2, flags: flagNeedsCluster | flagWholeDatabase, connHandler: (*conn).keysCommand},
		{name: "dbsize", arity: 1, flags: flagNeedsCluster | flagWholeDatabase, connHandler: (*conn).dbSize},
		{name: "flushdb", arity: -1, flags: flagNeedsCluster | flagWholeDatabase, connHandler: (*conn).flushKeys},
		{name: "flushall", arity: -1, flags: flagNeedsCluster | flagWholeDatabase, connHandler: (*conn).flushKeys},

		{name: "subscribe", arity: -2, flags: flagAllowedWhenSubscribed | flagNeedsCluster, connHandler: (*conn).subscribe},
		{name: "psubscribe", arity: -2, flags: flagAllowedWhenSubscribed | flagNeedsCluster, connHandler: (*conn).subscribe},
		{name: "unsubscribe", arity: -1, flags: flagAllowedWhenSubscribed, connHandler: (*conn).unsubscribe},
		{name: "punsubscribe", arity: -1, flags: flagAllowedWhenSubscribed, connHandler: (*conn).unsubscribe},
		{name: "pubsub", arity: -2, flags: flagRunsAfterExec | flagNeedsCluster, connHandler: (*conn).pubsubCommand},
	} {
		add(v)
	}
}

func lookupCommand(name string) *commandDef {
	const longest = 32
	if v := commandTable[name]; v != nil || len(name) > longest {
		return v
	}
	return commandTable[strings.ToLower(name)]
}

// alreadyAnswered is the result of a connHandler that has sent or queued its answer itself.
var alreadyAnswered = resp.Value{Kind: resp.KindPush}

// dispatch runs a command, queues it in a MULTI, or adds it to the pipeline.
func (c *conn) dispatch(r *request) {
	if len(r.Args) == 0 && r.AdmitErr == nil {
		return
	}
	call, refusal := c.checkCommand(r)
	c.stats.recordCall(call.commandDef, refusal)
	if c.subscriber != nil && !refusal.IsError() && call.connHandler == nil {
		c.deliverEarlierMessages()
	}
	switch {
	case c.closing:
	case refusal.IsError():
		c.markRefused(call.commandDef)
		c.observeRefusal(&call, refusal)
		c.enqueueAnswer(refusal)
	case c.multi != nil && call.flags&flagNotQueued == 0:
		c.enqueueAnswer(c.queueInMulti(call, r))
	case call.connHandler != nil:
		c.runLocal(&call)
	case call.name == "ping" && c.subscriber != nil && c.protocol == 2 && len(call.args) <= 2:
		c.enqueueAnswer(resp.Bulks([]string{"pong", strings.Join(call.args[1:], "")}))
	default:
		began := time.Now()
		t := c.newTask(call) // may read a script from the cluster
		c.recordIfTimedOut(t.answer, time.Since(began))
		if len(t.steps) == 0 {
			c.observeRefusal(&call, t.answer)
		}
		if s := t.singleKeyCommand(); s != nil && s.spec.Blocks {
			c.runBlocking(t, r.bytes)
		} else {
			c.enqueueTask(t, r.bytes)
		}
	}
}

func (c *conn) runLocal(call *call) {
	if call.flags&flagChangesConnState == 0 {
		c.runPipeline()
	}
	arrived := time.Now()
	if call.flags&flagNeedsCluster != 0 {
		err := c.checkBacklog()
		if err == nil && call.flags&flagWholeDatabase != 0 {
			defer c.releaseAdmission()
			err = c.awaitAdmission([]*task{{steps: []step{{call: *call}}}}, 0, 0)
		}
		if err != nil {
			c.markRefused(call.commandDef)
			c.stats.recordAnswer(call.commandDef, errorAnswer(err), 0)
			c.observeRefusal(call, errorAnswer(err))
			c.enqueueAnswer(errorAnswer(err))
			return
		}
	}
	began := time.Now()
	if answer := call.connHandler(c, call); answer.Kind != alreadyAnswered.Kind {
		c.recordIfTimedOut(answer, time.Since(began))
		c.stats.recordAnswer(call.commandDef, answer, time.Since(began))
		c.observeLocal(call, answer, time.Since(arrived))
		if call.flags&flagWholeDatabase != 0 {
			c.releaseAdmission()
			c.recordAndEncodeAnswer(answer)
			c.flushIfLarge(c.listingMemory.Close)
			return
		}
		c.enqueueAnswer(answer)
	}
}

// checkCommand returns the call, or an error answer. With an error, the call has its commandDef if that is known.
func (c *conn) checkCommand(r *request) (out call, refusal resp.Value) {
	if len(r.Args) > 0 {
		out = call{commandDef: lookupCommand(r.Args[0]), args: r.Args}
	}
	switch {
	case r.AdmitErr != nil:
		return out, errorAnswer(r.AdmitErr)
	case out.commandDef == nil:
		return out, c.unknownCommand(r.Args[0])
	case !command.MatchesArity(out.arity, len(r.Args)):
		return out, command.WrongArity(out.name)
	case out.spec.CheckSubcommand(r.Args).IsError():
		return out, out.spec.CheckSubcommand(r.Args)
	case c.subscriber != nil && c.protocol == 2 && out.flags&flagAllowedWhenSubscribed == 0:
		return out, resp.Errorf("ERR Can't execute '%s': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
			out.name)
	}
	c.metrics.commands.WithLabelValues(out.name).Inc()
	c.lastCommand = out.name
	if out.flags&flagNoAuth != 0 {
		return out, resp.Null
	}
	var err error
	if out.rights, err = c.authorize(out.flags); err != nil {
		return out, errorAnswer(c.auditAuthError(err))
	}
	return out, resp.Null
}

// authorize checks the token and its rate. A command with flagChangesConnState gets no rights, and must not use them.
func (c *conn) authorize(traits commandFlags) (*access.Holder, error) {
	rights, err := c.caller.Rights()
	c.authenticated = err == nil
	switch {
	case traits&flagChangesConnState != 0 && kverr.CodeOf(err) != kverr.Unauthenticated:
		return nil, nil
	case err != nil:
		return nil, err
	case rights != nil && c.caller.Anonymous():
		c.AnonymousRequests.Inc()
	}
	return rights, rights.Take()
}

// auditAuthError records a refusal of the caller in the audit log, and returns the error in Redis's terms.
func (c *conn) auditAuthError(err error) error {
	code := kverr.CodeOf(err)
	if code == kverr.Unauthenticated || code == kverr.Forbidden {
		c.caller.LogRefusal(err, "protocol", "redis", "from", c.socket.RemoteAddr().String())
	}
	if code == kverr.Unauthenticated && c.caller.Anonymous() {
		return kverr.New(code, "Authentication required. Send a token as the password.")
	}
	return err
}

func (c *conn) unknownCommand(name string) resp.Value {
	switch name = strings.ToLower(name[:min(len(name), 128)]); name {
	case "post", "host:":
		// A web page can make a browser send HTTP to this port. The lines of the body would then run as commands.
		c.Log.Warn("a client has sent HTTP to the Redis port", "from", c.socket.RemoteAddr().String())
		c.closing = true
	case "cluster", "readonly", "readwrite", "asking":
		return resp.Error("ERR This instance has cluster support disabled")
	}
	c.metrics.commands.WithLabelValues("unknown").Inc()
	return resp.Errorf("ERR unknown command '%s', Kring does not serve it: docs/redis.md lists its commands", name)
}

// enqueueAnswer sends an answer after those of the pipeline.
func (c *conn) enqueueAnswer(v resp.Value) {
	if len(c.pipeline.tasks) == 0 {
		c.writeAnswer(v)
		return
	}
	c.enqueueTask(&task{answer: v}, v.Size())
}
