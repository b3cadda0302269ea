package script

import (
	"errors"
	"fmt"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script/lua"
)

// globals has the global variables of all scripts. Each run has a copy, with its own KEYS and ARGV.
var globals = func() *lua.Table {
	l := lua.Standard()
	l["redis"], l["cjson"], l["bit"], l["pcall"] = redisLibrary(), jsonLibrary(), bitLibrary(), pcall
	l["cmsgpack"], l["struct"] = msgpackLibrary(), structLibrary()
	l["_G"], l["KEYS"], l["ARGV"] = false, false, false
	t := l.Table()
	t.SetMetatable(lua.Library{"__index": func(c *lua.Call) []lua.Value {
		name, ok := lua.AsString(c.Arg(2))
		if !ok {
			c.Errorf("Second argument to luaProtectedTableError must be a string or number")
		}
		c.Errorf("Script attempted to access nonexistent global variable '%.128s'", name)
		return nil
	}}.Table())
	return t
}()

// pcall is that of Redis, which replaces an error such as {err = "ERR no"} with its text.
func pcall(c *lua.Call) []lua.Value {
	results, raised := c.ProtectedCall(c.RequiredArg(1), c.Args[1:]...)
	if raised == nil {
		return append(lua.Values(true), results...)
	}
	if _, ok := raised.Value.(*lua.Table); !ok {
		return lua.Values(false, raised.Value)
	}
	field := c.Index(raised.Value, "err")
	if _, ok := lua.AsString(field); ok {
		return lua.Values(false, field)
	}
	return lua.Values(false, raised.Value, field)
}

// execution is one run of a script.
type execution struct {
	*lua.State
	host           Host
	chargedSteps   int // steps that the host has counted
	protocol       int // RESP version of the answers that redis.call converts
	allocatedBytes int
	reservedBytes  int // bytes charged to the host
}

func executionOf(c *lua.Call) *execution { return c.Host.(*execution) }

// budget is an execution as a lua.Budget.
type budget execution

func (b *budget) CheckSteps(steps int) error {
	if steps > MaxSteps {
		return LimitError(fmt.Sprintf("the script took more than %d steps: split its work", MaxSteps))
	}
	more := steps - b.chargedSteps
	b.chargedSteps = steps
	return b.host.ChargeSteps(more)
}

// Charge needs no reservation from the host for the first bytes of a script.
func (b *budget) Charge(bytes int) error {
	const free, portion = 32 << 10, 128 << 10
	b.allocatedBytes += min(bytes, MaxBytes+1)
	switch needed := b.allocatedBytes - free - b.reservedBytes; {
	case b.allocatedBytes > MaxBytes:
		return LimitError(fmt.Sprintf("the script allocated more than %d MiB: split its work", MaxBytes>>20))
	case needed > 0:
		b.reservedBytes += needed + portion
		return b.host.ChargeMemory(needed + portion)
	}
	return nil
}

// Run runs the script. If the script ends, also with an error of its own, Run returns its answer. If the script was
// stopped, Run returns a LimitError or the error of the Host. The caller must then drop the script's writes.
func (s *Script) Run(host Host, keys, args []string) (answer resp.Value, stopped error) {
	r, own := &execution{host: host, protocol: 2}, globals.Clone()
	r.State = lua.NewState(own, (*budget)(r))
	r.Host = r
	err := r.Run(func() {
		r.Set(own, "_G", own)
		r.Set(own, "KEYS", r.stringArray(keys))
		r.Set(own, "ARGV", r.stringArray(args))
		own.Freeze()
		results := append(r.Invoke(s.program.Function()), nil)
		answer = r.toRESP(results[0], 0)
	})
	if raised, ok := errors.AsType[*lua.Error](err); ok {
		err = r.Run(func() { answer = r.errorAnswer(s, raised) })
	}
	return answer, err
}

func (e *execution) stringArray(texts []string) *lua.Table {
	const headerBytes = 16 // the request has the bytes
	t := e.NewTable()
	e.ChargeMemory(headerBytes * len(texts))
	for i, s := range texts {
		e.SetElement(t, i+1, s)
	}
	return t
}

// errorAnswer returns the answer to an error that the script has not caught.
func (e *execution) errorAnswer(s *Script, raised *lua.Error) resp.Value {
	text := "ERR " + lua.ToString(raised.Value)
	if t, ok := raised.Value.(*lua.Table); ok {
		if field, ok := e.Get(t, "err").(string); ok {
			text = field
		}
	}
	return resp.Errorf("%.4096s script: %s, on @%s:%d.", text, s.SHA, sourceName, raised.Line)
}
