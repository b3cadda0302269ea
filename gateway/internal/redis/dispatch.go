package redis

import (
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// trait is a property of a verb.
type trait uint8

const (
	beforeAuth trait = 1 << iota // needs no token
	subscribed                   // a subscriber may send it in RESP2
	immediate                    // MULTI does not queue it
	afterExec                    // MULTI queues it, and it runs after the transaction: it touches no key of the client
	stored                       // needs the cluster
	listing                      // reaches a whole database, which no transaction can
	// steering commands change the meaning of later ones, which the client may have sent already. So neither a rate limit nor
	// an overload refuses them. They also leave the pipeline running.
	steering
)

// verb is a command that the door knows. Exactly one of spec, inAttempt, evaluate and local is set.
type verb struct {
	name   string
	arity  int
	traits trait

	spec      *command.Spec                                       // a command on keys
	inAttempt func(*attempt, *task, []string) (resp.Value, error) // a command without keys that a MULTI or a script can run
	evaluate  *evalForm
	local     func(*conn, *call) resp.Value // runs alone, after all earlier commands of the connection
}

// call is a command that has passed the general checks.
type call struct {
	*verb
	args   []string
	rights *access.Holder // nil: the cluster has no tokens
}

// word returns argument i in lower case.
func (c *call) word(i int) string { return strings.ToLower(c.args[i]) }

// verbs has each command under its name in lower case and in upper case.
var verbs = map[string]*verb{}

func init() {
	add := func(v verb) { verbs[v.name], verbs[strings.ToUpper(v.name)] = &v, &v }
	for _, spec := range command.All() {
		add(verb{name: spec.Name, arity: spec.Arity, traits: stored, spec: spec})
	}
	for name, form := range evalForms {
		add(verb{name: name, arity: -3, traits: stored, evaluate: form})
	}
	for _, v := range []verb{
		{name: "ping", arity: -1, traits: subscribed, inAttempt: (*attempt).ping},
		{name: "echo", arity: 2, inAttempt: (*attempt).echo},
		{name: "time", arity: 1, inAttempt: (*attempt).time},
		{name: "publish", arity: 3, traits: stored, inAttempt: (*attempt).publish},

		{name: "hello", arity: -1, traits: beforeAuth, local: (*conn).hello},
		{name: "auth", arity: -2, traits: beforeAuth, local: (*conn).auth},
		{name: "quit", arity: -1, traits: beforeAuth | subscribed | immediate, local: (*conn).quit},
		{name: "reset", arity: 1, traits: beforeAuth | subscribed | immediate, local: (*conn).reset},
		{name: "select", arity: 2, traits: steering | afterExec, local: (*conn).selectDatabase},
		{name: "client", arity: -2, traits: afterExec, local: (*conn).client},
		{name: "info", arity: -1, traits: afterExec, local: (*conn).info},
		{name: "command", arity: -1, traits: afterExec, local: (*conn).describeCommands},
		{name: "config", arity: -2, traits: afterExec, local: (*conn).settings},
		{name: "wait", arity: 3, traits: afterExec | stored, local: (*conn).wait},
		{name: "script", arity: -2, traits: afterExec | stored, local: (*conn).script},

		{name: "multi", arity: 1, traits: steering | immediate, local: (*conn).begin},
		{name: "exec", arity: 1, traits: steering | immediate, local: (*conn).exec},
		{name: "discard", arity: 1, traits: steering | immediate, local: (*conn).discard},
		{name: "watch", arity: -2, traits: immediate | stored, local: (*conn).watchKeys},
		{name: "unwatch", arity: 1, traits: steering | afterExec, local: (*conn).unwatch},

		{name: "scan", arity: -2, traits: stored | listing, local: (*conn).scan},
		{name: "keys", arity: 2, traits: stored | listing, local: (*conn).keys},
		{name: "dbsize", arity: 1, traits: stored | listing, local: (*conn).size},
		{name: "flushdb", arity: -1, traits: stored | listing, local: (*conn).flushKeys},
		{name: "flushall", arity: -1, traits: stored | listing, local: (*conn).flushKeys},

		{name: "subscribe", arity: -2, traits: subscribed | stored, local: (*conn).subscribe},
		{name: "psubscribe", arity: -2, traits: subscribed | stored, local: (*conn).subscribe},
		{name: "unsubscribe", arity: -1, traits: subscribed, local: (*conn).unsubscribe},
		{name: "punsubscribe", arity: -1, traits: subscribed, local: (*conn).unsubscribe},
		{name: "pubsub", arity: -2, traits: afterExec | stored, local: (*conn).pubsub},
	} {
		add(v)
	}
}

func verbOf(name string) *verb {
	const longest = 32
	if v := verbs[name]; v != nil || len(name) > longest {
		return v
	}
	return verbs[strings.ToLower(name)]
}

// answered is the result of a local command that has sent or queued its answer itself.
var answered = resp.Value{Kind: resp.KindPush}

// dispatch runs a command, queues it in a MULTI, or adds it to the pipeline.
func (c *conn) dispatch(r *request) {
	if len(r.Args) == 0 && r.Refused == nil {
		return
	}
	call, refusal := c.check(r)
	c.stats.begin(call.verb, refusal)
	if c.subscriber != nil && !refusal.Failed() && call.local == nil {
		c.deliverEarlierMessages()
	}
	switch {
	case c.closing:
	case refusal.Failed():
		c.refused(call.verb)
		c.observeRefusal(&call, refusal)
		c.enqueueAnswer(refusal)
	case c.multi != nil && call.traits&immediate == 0:
		c.enqueueAnswer(c.queue(call, r))
	case call.local != nil:
		c.runLocal(&call)
	case call.name == "ping" && c.subscriber != nil && c.protocol == 2 && len(call.args) <= 2:
		c.enqueueAnswer(resp.Bulks([]string{"pong", strings.Join(call.args[1:], "")}))
	default:
		began := time.Now()
		t := c.newTask(call) // may read a script from the cluster
		c.noteAnswer(t.answer, time.Since(began))
		if len(t.steps) == 0 {
			c.observeRefusal(&call, t.answer)
		}
		if s := t.single(); s != nil && s.spec.Blocks {
			c.runBlocking(t, r.bytes)
		} else {
			c.enqueue(t, r.bytes)
		}
	}
}

func (c *conn) runLocal(call *call) {
	if call.traits&steering == 0 {
		c.runPipeline()
	}
	if call.traits&stored != 0 {
		err := c.mayBegin()
		if err == nil && call.traits&listing != 0 {
			defer c.leave()
			err = c.enter([]*task{{steps: []step{{call: *call}}}}, 0, 0)
		}
		if err != nil {
			c.refused(call.verb)
			c.stats.end(call.verb, answerOf(err), 0)
			c.enqueueAnswer(answerOf(err))
			return
		}
	}
	began := time.Now()
	if answer := call.local(c, call); answer.Kind != answered.Kind {
		c.noteAnswer(answer, time.Since(began))
		c.stats.end(call.verb, answer, time.Since(began))
		c.observeLocal(call, answer)
		if call.traits&listing != 0 {
			c.leave()
			c.Observe(time.Since(began), false)
			c.encode(answer, core.NoLatency)
			c.passOn(c.listed.Close)
			return
		}
		c.enqueueAnswer(answer)
	}
}

// check returns the call, or an error answer. With an error, the call has its verb if that is known.
func (c *conn) check(r *request) (out call, refusal resp.Value) {
	if len(r.Args) > 0 {
		out = call{verb: verbOf(r.Args[0]), args: r.Args}
	}
	switch {
	case r.Refused != nil:
		return out, answerOf(r.Refused)
	case out.verb == nil:
		return out, c.unknown(r.Args[0])
	case !command.Fits(out.arity, len(r.Args)):
		return out, command.WrongArity(out.name)
	case out.spec.CheckSubcommand(r.Args).Failed():
		return out, out.spec.CheckSubcommand(r.Args)
	case c.subscriber != nil && c.protocol == 2 && out.traits&subscribed == 0:
		return out, resp.Errorf("ERR Can't execute '%s': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
			out.name)
	}
	c.metrics.commands.WithLabelValues(out.name).Inc()
	c.lastCommand = out.name
	if out.traits&beforeAuth != 0 {
		return out, resp.Null
	}
	var err error
	if out.rights, err = c.authorize(out.traits); err != nil {
		return out, answerOf(c.explain(err))
	}
	if out.traits&stored == 0 {
		return out, resp.Null
	}
	if level, known := c.Client.Level(); known && level < ring.AnyKeysLevel {
		return out, resp.Errorf("LIMIT Redis commands need cluster level %d, and this cluster has level %d: once all members run this "+
			"release, run 'kring level raise'", ring.AnyKeysLevel, level)
	}
	return out, resp.Null
}

// authorize checks the token and its rate. A steering command gets no rights, and must not use them.
func (c *conn) authorize(traits trait) (*access.Holder, error) {
	rights, err := c.caller.Rights()
	c.trusted = err == nil
	switch {
	case traits&steering != 0 && kverr.CodeOf(err) != kverr.Unauthenticated:
		return nil, nil
	case err != nil:
		return nil, err
	case rights != nil && c.caller.Anonymous():
		c.Anonymous.Inc()
	}
	return rights, rights.Take()
}

// explain records a refusal of the caller in the audit log, and returns the error in Redis's terms.
func (c *conn) explain(err error) error {
	code := kverr.CodeOf(err)
	if code == kverr.Unauthenticated || code == kverr.Forbidden {
		c.caller.LogRefusal(err, "protocol", "redis", "from", c.socket.RemoteAddr().String())
	}
	if code == kverr.Unauthenticated && c.caller.Anonymous() {
		return kverr.New(code, "Authentication required. Send a token as the password.")
	}
	return err
}

func (c *conn) unknown(name string) resp.Value {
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
		c.answer(v, core.NoLatency)
		return
	}
	c.enqueue(&task{answer: v}, v.Size())
}
