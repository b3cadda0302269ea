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

	globals         *Table
	budget          Budget
	steps           int
	nextBudgetCheck int     // steps at which to ask the budget
	randomState     *uint64 // state of math.random; nil: not used yet

	stack
	stackCharged int
}

// stack describes the calls in progress.
type stack struct {
	top         *Call
	depth       int
	nativeDepth int // calls from Go
	stackBytes  int
}

// Limits of the stack. The first two are those of Lua 5.1.
const (
	maxDepth           = 19_999
	maxNativeCallDepth = 198
	maxStackBytes      = 40 << 20
)

// The memory of a call, and of each level of its function's tree. Go's stack can be twice as large as its content.
const (
	callFrameBytes      = 768
	treeLevelStackBytes = 256
)

// NewState returns a state with these global variables.
func NewState(globals *Table, budget Budget) *State { return &State{globals: globals, budget: budget} }

// Call is a call in progress.
type Call struct {
	*State
	// Args has the arguments of a Builtin. Of a closure, it has those after the parameters.
	Args []Value

	caller     *Call
	function   *Function
	calleeInfo *variableInfo
	line       int
	tailCalls  int // functions that have ended with a tail call

	slots      []Value
	results    []Value
	tailCallee *Function
}

// Error is an error that a program has raised.
type Error struct {
	Value Value
	Line  int // the line of the innermost closure
}

func (e *Error) Error() string { return ToString(e.Value) }

// stopPanic is the panic that ends a program.
type stopPanic struct{ err error }

// Stop ends the program. Run returns err.
func (*State) Stop(err error) { panic(stopPanic{err}) }

// CountSteps counts work.
func (s *State) CountSteps(steps int) {
	s.steps += steps
	if s.steps >= s.nextBudgetCheck {
		s.CheckBudget()
	}
}

// CheckBudget asks the budget now. It is for work whose time no steps describe.
func (s *State) CheckBudget() {
	const stepsPerCheck = 256
	s.nextBudgetCheck = s.steps + stepsPerCheck
	if err := s.budget.CheckSteps(s.steps); err != nil {
		s.Stop(err)
	}
}

// countCompareSteps counts the comparison of v with another value.
func (s *State) countCompareSteps(v Value) {
	if text, ok := v.(string); ok {
		s.CountSteps(len(text) / 256)
	}
}

// ChargeMemory counts memory before it is allocated.
func (s *State) ChargeMemory(bytes int) {
	if err := s.budget.Charge(bytes); err != nil {
		s.Stop(err)
	}
}

// NewString counts a short string that was built already, or one of the host.
func (s *State) NewString(text string) Value {
	s.ChargeMemory(stringBytes + len(text))
	return text
}

// Run calls f, which may use the state. It returns an *Error if the program raises one, or the error that has stopped it.
func (s *State) Run(f func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case stopPanic:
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

// ProtectedCall is Invoke, and returns an error that the function raises.
func (s *State) ProtectedCall(function Value, args ...Value) (results []Value, raised *Error) {
	const unwindSteps = 20
	if raised = s.protect(func() { results = s.Invoke(function, args...) }); raised != nil {
		s.CountSteps(unwindSteps)
	}
	return results, raised
}

// Invoke calls a value from Go.
func (s *State) Invoke(function Value, args ...Value) []Value {
	f, args := s.callable(function, args, &variableInfo{})
	return s.callNested(f, args, nil)
}

func (s *State) callNested(f *Function, args []Value, from *variableInfo) []Value {
	if s.nativeDepth > maxNativeCallDepth {
		s.failf("C stack overflow")
	}
	s.nativeDepth++
	results := s.call(f, args, from)
	s.nativeDepth--
	return results
}

// callable returns the function that a call of v runs, and its arguments.
func (s *State) callable(v Value, args []Value, from *variableInfo) (*Function, []Value) {
	if f, ok := v.(*Function); ok {
		return f, args
	}
	f, ok := s.metamethod(v, "__call").(*Function)
	if !ok {
		s.failType("call", v, *from)
	}
	return f, slices.Concat([]Value{v}, args)
}

func (s *State) call(f *Function, args []Value, from *variableInfo) []Value {
	before := s.stack
	c := &Call{State: s, caller: s.top, calleeInfo: from}
	for c.tailCallee, c.results = f, args; c.tailCallee != nil; c.tailCalls++ {
		s.stack = before
		c.function, c.Args, c.tailCallee, c.results = c.tailCallee, c.results, nil, nil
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
	bytes := s.stackBytes + callFrameBytes + slotBytes*len(c.Args)
	if code := c.function.code; code != nil {
		bytes += 2*slotBytes*code.slotCount + treeLevelStackBytes*code.treeHeight
	} else {
		bytes += 4 * treeLevelStackBytes
	}
	if s.depth == maxDepth || bytes > maxStackBytes {
		s.failf("stack overflow")
	}
	s.reserveStack(bytes)
	s.CountSteps(1)
	s.top, s.depth, s.stackBytes = c, s.depth+1, bytes
}

// reserveStack counts the stack when it reaches a new height.
func (s *State) reserveStack(bytes int) {
	if bytes > s.stackCharged {
		s.ChargeMemory(bytes - s.stackCharged)
		s.stackCharged = bytes
	}
}

// ChargeRecursion counts the stack of a Builtin whose recursion has reached a depth.
func (s *State) ChargeRecursion(depth int) {
	s.reserveStack(s.stackBytes + depth*4*treeLevelStackBytes)
}

func (c *Call) bindParameters() {
	code := c.function.code
	c.slots = make([]Value, code.slotCount)
	initLocals(c, code.parameters, c.Args)
	c.Args = c.Args[min(len(code.parameters), len(c.Args)):]
	switch {
	case code.arg == nil:
	case code.usesVarargs:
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
	s.CountSteps(s.depth / 8) // Go unwinds the stack
	panic(e)
}

// sourcePosition returns the position of a call as the beginning of a message. Level 0 is the running function, and 1 its caller.
func (s *State) sourcePosition(level int) string {
	c := s.top
	for ; c != nil && level > 0; c = c.caller {
		s.CountSteps(1)
		level -= 1 + c.tailCalls
	}
	if c == nil || level < 0 || c.function.code == nil {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", c.function.code.sourceName, c.line)
}

// failf raises an error of the language.
func (s *State) failf(format string, args ...any) {
	s.Raise(s.NewString(s.sourcePosition(0) + fmt.Sprintf(format, args...)))
}

// Errorf raises the error of a Builtin, with the position of its call.
func (s *State) Errorf(format string, args ...any) {
	s.Raise(s.NewString(s.sourcePosition(1) + fmt.Sprintf(format, args...)))
}

func (s *State) failType(action string, v Value, from variableInfo) {
	if from.kind == "" {
		s.failf("attempt to %s a %s value", action, TypeOf(v))
	}
	s.failf("attempt to %s %s '%s' (a %s value)", action, from.kind, from.name, TypeOf(v))
}
