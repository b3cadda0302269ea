package lua

import (
	"fmt"
	"slices"
)

// Budget bounds a State. An error of its methods stops the program, which cannot catch it.
type Budget interface {
	// CheckSteps gets the number of steps so far, every few hundred steps. A step is a statement, a call, or as much other work.
	CheckSteps(steps int) error
	// Charge gets memory before it is allocated. Nothing is returned when it becomes garbage.
	Charge(bytes int) error
}

// State runs functions. It is not safe for concurrent use.
type State struct {
	// Host belongs to the caller, for its Builtins.
	Host any

	globals *Table
	budget  Budget
	steps   int
	checkAt int     // steps at which to ask the budget
	random  *uint64 // of math.random; nil: not used yet

	stack
	stackCharged int
}

// stack describes the calls in progress.
type stack struct {
	top    *Call
	depth  int
	nested int // calls from Go
	bytes  int
}

// Limits of the stack. The first two are those of Lua 5.1.
const (
	maxDepth      = 19_999
	maxNested     = 198
	maxStackBytes = 40 << 20
)

// The memory of a call, and of each level of its function's tree. Go's stack can be twice as large as its content.
const (
	callBytes  = 768
	levelBytes = 256
)

// NewState returns a state with these global variables.
func NewState(globals *Table, budget Budget) *State { return &State{globals: globals, budget: budget} }

// Call is a call in progress.
type Call struct {
	*State
	// Args has the arguments of a Builtin. Of a closure, it has those after the parameters.
	Args []Value

	caller   *Call
	function *Function
	origin   *origin // of the function
	line     int
	replaced int // functions that have ended with a tail call

	slots     []Value
	results   []Value
	successor *Function // of a tail call
}

// Error is an error that a program has raised.
type Error struct {
	Value Value
	Line  int // of the innermost closure
}

func (e *Error) Error() string { return ToString(e.Value) }

// stop is the panic that ends a program.
type stop struct{ err error }

// Stop ends the program. Run returns err.
func (*State) Stop(err error) { panic(stop{err}) }

// Step counts work.
func (s *State) Step(steps int) {
	s.steps += steps
	if s.steps >= s.checkAt {
		s.CheckBudget()
	}
}

// CheckBudget asks the budget now. It is for work whose time no steps describe.
func (s *State) CheckBudget() {
	const stepsPerCheck = 256
	s.checkAt = s.steps + stepsPerCheck
	if err := s.budget.CheckSteps(s.steps); err != nil {
		s.Stop(err)
	}
}

// stepCompare counts the comparison of v with another value.
func (s *State) stepCompare(v Value) {
	if text, ok := v.(string); ok {
		s.Step(len(text) / 256)
	}
}

// Charge counts memory before it is allocated.
func (s *State) Charge(bytes int) {
	if err := s.budget.Charge(bytes); err != nil {
		s.Stop(err)
	}
}

// Text counts a short string that was built already, or one of the host.
func (s *State) Text(text string) Value {
	s.Charge(stringBytes + len(text))
	return text
}

// Run calls f, which may use the state. It returns an *Error if the program raises one, or the error that has stopped it.
func (s *State) Run(f func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case stop:
			err = r.err
		default:
			panic(r)
		}
	}()
	if raised := s.protect(f); raised != nil {
		return raised
	}
	return nil
}

func (s *State) protect(f func()) (raised *Error) {
	before := s.stack
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Error:
			s.stack, raised = before, r
		default:
			panic(r)
		}
	}()
	f()
	return nil
}

// Try is Invoke, and returns an error that the function raises.
func (s *State) Try(function Value, args ...Value) (results []Value, raised *Error) {
	const unwindSteps = 20
	if raised = s.protect(func() { results = s.Invoke(function, args...) }); raised != nil {
		s.Step(unwindSteps)
	}
	return results, raised
}

// Invoke calls a value from Go.
func (s *State) Invoke(function Value, args ...Value) []Value {
	f, args := s.callable(function, args, &origin{})
	return s.callNested(f, args, nil)
}

func (s *State) callNested(f *Function, args []Value, from *origin) []Value {
	if s.nested > maxNested {
		s.failf("C stack overflow")
	}
	s.nested++
	results := s.call(f, args, from)
	s.nested--
	return results
}

// callable returns the function that a call of v runs, and its arguments.
func (s *State) callable(v Value, args []Value, from *origin) (*Function, []Value) {
	if f, ok := v.(*Function); ok {
		return f, args
	}
	f, ok := s.metamethod(v, "__call").(*Function)
	if !ok {
		s.failType("call", v, *from)
	}
	return f, slices.Concat([]Value{v}, args)
}

func (s *State) call(f *Function, args []Value, from *origin) []Value {
	before := s.stack
	c := &Call{State: s, caller: s.top, origin: from}
	for c.successor, c.results = f, args; c.successor != nil; c.replaced++ {
		s.stack = before
		c.function, c.Args, c.successor, c.results = c.successor, c.results, nil, nil
		s.push(c)
		if c.function.builtin != nil {
			c.results = c.function.builtin(c)
		} else {
			c.bindParameters()
			c.function.code.body.run(c)
		}
	}
	s.stack = before
	return c.results
}

func (s *State) push(c *Call) {
	bytes := s.bytes + callBytes + slotBytes*len(c.Args)
	if code := c.function.code; code != nil {
		bytes += 2*slotBytes*code.slots + levelBytes*code.height
	} else {
		bytes += 4 * levelBytes
	}
	if s.depth == maxDepth || bytes > maxStackBytes {
		s.failf("stack overflow")
	}
	s.reserveStack(bytes)
	s.Step(1)
	s.top, s.depth, s.bytes = c, s.depth+1, bytes
}

// reserveStack counts the stack when it reaches a new height.
func (s *State) reserveStack(bytes int) {
	if bytes > s.stackCharged {
		s.Charge(bytes - s.stackCharged)
		s.stackCharged = bytes
	}
}

// Recurse counts the stack of a Builtin whose recursion has reached a depth.
func (s *State) Recurse(depth int) { s.reserveStack(s.bytes + depth*4*levelBytes) }

func (c *Call) bindParameters() {
	code := c.function.code
	c.slots = make([]Value, code.slots)
	createAll(c, code.parameters, c.Args)
	c.Args = c.Args[min(len(code.parameters), len(c.Args)):]
	switch {
	case code.arg == nil:
	case code.usesDots:
		code.arg.create(c, nil)
	default:
		t := c.newTable(len(c.Args), 1)
		copy(t.array, c.Args)
		c.Set(t, "n", float64(len(c.Args)))
		code.arg.create(c, t)
	}
}

// Raise raises an error.
func (s *State) Raise(v Value) {
	e := &Error{Value: v}
	for c := s.top; c != nil && e.Line == 0; c = c.caller {
		e.Line = c.line
	}
	s.Step(s.depth / 8) // Go unwinds the stack
	panic(e)
}

// where returns the position of a call as the beginning of a message. Level 0 is the running function, and 1 its caller.
func (s *State) where(level int) string {
	c := s.top
	for ; c != nil && level > 0; c = c.caller {
		s.Step(1)
		level -= 1 + c.replaced
	}
	if c == nil || level < 0 || c.function.code == nil {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", c.function.code.source, c.line)
}

// failf raises an error of the language.
func (s *State) failf(format string, args ...any) {
	s.Raise(s.Text(s.where(0) + fmt.Sprintf(format, args...)))
}

// Errorf raises the error of a Builtin, with the position of its call.
func (s *State) Errorf(format string, args ...any) {
	s.Raise(s.Text(s.where(1) + fmt.Sprintf(format, args...)))
}

func (s *State) failType(action string, v Value, from origin) {
	if from.kind == "" {
		s.failf("attempt to %s a %s value", action, TypeOf(v))
	}
	s.failf("attempt to %s %s '%s' (a %s value)", action, from.kind, from.name, TypeOf(v))
}
