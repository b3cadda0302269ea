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
	results, raised := c.Try(c.Any(1), c.Args[1:]...)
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

// run is one run of a script.
type run struct {
	*lua.State
	host     Host
	steps    int // that the host has counted
	protocol int // of the answers that redis.call converts
	bytes    int
	taken    int // of the host's memory
}

func runOf(c *lua.Call) *run { return c.Host.(*run) }

// budget is a run as a lua.Budget.
type budget run

func (b *budget) CheckSteps(steps int) error {
	if steps > MaxSteps {
		return LimitError(fmt.Sprintf("the script took more than %d steps: split its work", MaxSteps))
	}
	more := steps - b.steps
	b.steps = steps
	return b.host.Compute(more)
}

// Charge needs no reservation from the host for the first bytes of a script.
func (b *budget) Charge(bytes int) error {
	const free, portion = 32 << 10, 128 << 10
	b.bytes += min(bytes, MaxBytes+1)
	switch needed := b.bytes - free - b.taken; {
	case b.bytes > MaxBytes:
		return LimitError(fmt.Sprintf("the script allocated more than %d MiB: split its work", MaxBytes>>20))
	case needed > 0:
		b.taken += needed + portion
		return b.host.Take(needed + portion)
	}
	return nil
}

// Run runs the script. If the script ends, also with an error of its own, Run returns its answer. If the script was
// stopped, Run returns a LimitError or the error of the Host. The caller must then drop the script's writes.
func (s *Script) Run(host Host, keys, args []string) (answer resp.Value, stopped error) {
	r, own := &run{host: host, protocol: 2}, globals.Clone()
	r.State = lua.NewState(own, (*budget)(r))
	r.Host = r
	err := r.Run(func() {
		r.Set(own, "_G", own)
		r.Set(own, "KEYS", r.sequence(keys))
		r.Set(own, "ARGV", r.sequence(args))
		own.Freeze()
		results := append(r.Invoke(s.program.Function()), nil)
		answer = r.toRESP(results[0], 0)
	})
	if raised, ok := errors.AsType[*lua.Error](err); ok {
		err = r.Run(func() { answer = r.failure(s, raised) })
	}
	return answer, err
}

func (r *run) sequence(texts []string) *lua.Table {
	const headerBytes = 16 // the request has the bytes
	t := r.NewTable()
	r.Charge(headerBytes * len(texts))
	for i, s := range texts {
		r.SetElement(t, i+1, s)
	}
	return t
}

// failure returns the answer to an error that the script has not caught.
func (r *run) failure(s *Script, raised *lua.Error) resp.Value {
	text := "ERR " + lua.ToString(raised.Value)
	if t, ok := raised.Value.(*lua.Table); ok {
		if field, ok := r.Get(t, "err").(string); ok {
			text = field
		}
	}
	return resp.Errorf("%.4096s script: %s, on @%s:%d.", text, s.SHA, sourceName, raised.Line)
}
