package script

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// maxSequence bounds the elements that a table has in a row from 1. gopher-lua keeps smaller integer keys in one slice
// without gaps, so that t[n] = 1 allocates 16n bytes.
const maxSequence = 1<<18 - 1

func init() {
	lua.MaxArrayIndex = maxSequence + 1 // gopher-lua has no other way to set it
	lua.CompatVarArg = false            // the table "arg" of Lua 5.0 would be an uncounted allocation
}

var machines = sync.Pool{New: func() any { return newMachine() }}

// machine is an interpreter with its libraries.
type machine struct {
	context.Context // only so that machine is a context: see Done

	// threads has one thread for each level of pcall. After an error, gopher-lua closes all upvalues of a thread, also
	// those of functions that continue. In a thread of its own, a failed function closes only its own.
	threads  []*lua.LState
	depth    int
	globals  *lua.LTable
	readOnly map[*lua.LTable]bool
	null     *lua.LUserData // cjson.null

	// The rest belongs to one run.
	host      Host
	deadline  time.Time
	protocol  int // of the answers that redis.call converts
	random    *rand.Rand
	steps     int
	nextCheck int // steps at which to look at the clock
	bytes     int
	taken     int // of the host's memory
	stopped   error
}

func newMachine() *machine {
	vm := lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: 1000, MinimizeStackMemory: true, RegistrySize: 256, RegistryGrowStep: 512, RegistryMaxSize: 1 << 15,
	})
	m := &machine{Context: context.Background(), threads: []*lua.LState{vm}, readOnly: map[*lua.LTable]bool{}, null: vm.NewUserData()}
	m.openLibraries(vm)
	vm.SetContext(m)
	return m
}

var closed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Done counts a step, because gopher-lua calls it before each instruction. After a stop, every instruction fails. So pcall
// cannot keep a stopped script alive.
func (m *machine) Done() <-chan struct{} {
	if m.count(1) {
		return nil
	}
	return closed
}

// Err returns why the script was stopped.
func (m *machine) Err() error {
	if m.stopped == nil {
		return nil
	}
	return errStopped
}

var errStopped = errors.New("the script was stopped")

// count adds steps, and reports whether the script may continue.
func (m *machine) count(steps int) bool {
	const stepsPerCheck = 256 // one step can compare two strings of many megabytes
	m.steps += steps
	if m.steps >= m.nextCheck && m.stopped == nil {
		m.nextCheck = m.steps + stepsPerCheck
		switch {
		case m.steps > MaxSteps:
			m.stopped = LimitError(fmt.Sprintf("the script took more than %d steps: split its work", MaxSteps))
		case time.Now().After(m.deadline):
			m.stopped = ErrOutOfTime
		}
	}
	return m.stopped == nil
}

// step counts the work of a library function.
func (m *machine) step(vm *lua.LState, steps int) {
	if !m.count(steps) {
		vm.RaiseError("%v", errStopped)
	}
}

// charge counts memory before it is allocated. The first bytes of a script need no reservation from the host.
func (m *machine) charge(vm *lua.LState, bytes int) {
	const free, portion = 32 << 10, 128 << 10
	m.bytes += min(bytes, MaxBytes+1)
	switch needed := m.bytes - free - m.taken; {
	case m.bytes > MaxBytes:
		m.stop(vm, LimitError(fmt.Sprintf("the script allocated more than %d MiB: split its work", MaxBytes>>20)))
	case needed > 0:
		if err := m.host.Take(needed + portion); err != nil {
			m.stop(vm, err)
		}
		m.taken += needed + portion
	}
}

func (m *machine) stop(vm *lua.LState, why error) {
	if m.stopped == nil {
		m.stopped = why
	}
	vm.RaiseError("%v", errStopped)
}

func (m *machine) run(s *Script, host Host, keys, args []string, deadline time.Time) (answer resp.Value, stopped error) {
	m.host, m.deadline, m.protocol, m.random = host, deadline, 2, nil
	m.steps, m.nextCheck, m.bytes, m.taken = 0, 0, 0, 0
	vm := m.threads[0]
	vm.Push(vm.NewFunction(func(vm *lua.LState) int {
		m.globals.RawSetString("KEYS", m.sequence(vm, keys))
		m.globals.RawSetString("ARGV", m.sequence(vm, args))
		vm.Push(vm.NewFunctionFromProto(s.code))
		vm.Call(0, 1)
		answer = m.toRESP(vm, vm.Get(-1), 0)
		return 0
	}))
	err := vm.PCall(0, 0, nil)
	m.host = nil
	m.globals.RawSetString("KEYS", lua.LNil)
	m.globals.RawSetString("ARGV", lua.LNil)
	if failure, ok := errors.AsType[*lua.ApiError](err); ok {
		answer = failureOf(s, failure)
	}
	return answer, m.stopped
}

var lineInTrace = regexp.MustCompile(sourceName + `:\d+`)

// failureOf returns the answer to an error that the script has not caught.
func failureOf(s *Script, failure *lua.ApiError) resp.Value {
	text, ok := errorField(failure.Object)
	if !ok {
		text = "ERR " + toString(failure.Object)
	}
	return resp.Errorf("%.4096s script: %s, on @%s.", text, s.SHA, lineInTrace.FindString(failure.StackTrace))
}

// errorField returns the text of a table such as {err = "ERR no"}.
func errorField(v lua.LValue) (string, bool) {
	if t, ok := v.(*lua.LTable); ok {
		text, ok := t.RawGetString("err").(lua.LString)
		return string(text), ok
	}
	return "", false
}

// protect calls a function, and returns its results or its error.
func (m *machine) protect(vm *lua.LState, call []lua.LValue) (results []lua.LValue, failure lua.LValue) {
	const maxDepth = 16
	if m.depth == maxDepth {
		vm.RaiseError("pcall is nested more than %d times", maxDepth)
	}
	if m.depth+1 == len(m.threads) {
		vm.RemoveContext() // or NewThread would derive a context, with a goroutine
		thread, _ := vm.NewThread()
		vm.SetContext(m)
		thread.SetContext(m)
		m.threads = append(m.threads, thread)
	}
	m.depth++
	thread := m.threads[m.depth]
	defer func() {
		thread.SetTop(0)
		m.depth--
	}()
	for _, v := range call {
		thread.Push(v)
	}
	if err, ok := errors.AsType[*lua.ApiError](thread.PCall(len(call)-1, lua.MultRet, nil)); ok {
		m.charge(vm, len(err.StackTrace)+len(toString(err.Object)))
		m.step(vm, 100)
		return nil, err.Object
	}
	return arguments(thread, 1), nil
}

// arguments returns the values on the stack from position first on.
func arguments(vm *lua.LState, first int) []lua.LValue {
	values := make([]lua.LValue, 0, max(vm.GetTop()-first+1, 0))
	for i := first; i <= vm.GetTop(); i++ {
		values = append(values, vm.Get(i))
	}
	return values
}

// results returns values from a library function.
func results(vm *lua.LState, values ...lua.LValue) int {
	for _, v := range values {
		vm.Push(v)
	}
	return len(values)
}
