package lua

// flow says how a statement has ended.
type flow uint8

const (
	flowNext flow = iota
	flowBreak
	flowReturn // Call.results has the values, or the arguments of Call.tailCallee
)

type statement interface{ run(c *Call) flow }

type block []statement

func (b block) run(c *Call) flow {
	for _, s := range b {
		c.CountSteps(1)
		if f := s.run(c); f != flowNext {
			return f
		}
	}
	return flowNext
}

// iterate runs the body of a loop once. If the loop ends, it also returns how.
func (b block) iterate(c *Call) (f flow, ends bool) {
	c.CountSteps(1)
	if f = b.run(c); f == flowBreak {
		return flowNext, true
	}
	return f, f == flowReturn
}

func (e *callExpression) run(c *Call) flow {
	e.evalAll(c)
	return flowNext
}

type declaration struct {
	variables []*local
	values    expressionList
}

func (d *declaration) run(c *Call) flow {
	if len(d.variables) == 1 && len(d.values) == 1 {
		d.variables[0].create(c, d.values[0].eval(c))
	} else {
		initLocals(c, d.variables, d.values.values(c))
	}
	return flowNext
}

func initLocals(c *Call, variables []*local, values []Value) {
	for i, v := range variables {
		v.create(c, valueAt(values, i))
	}
}

type localFunction struct {
	variable *local
	function expression
}

func (f *localFunction) run(c *Call) flow {
	f.variable.create(c, nil)
	f.variable.assign(c, f.function.eval(c))
	return flowNext
}

// assignment evaluates the tables and keys of its targets, and then its values. It stores from right to left.
//
// If a table or key is a local variable, Lua reads it only when it stores. If a later target is that variable, Lua reads it there.
type assignment struct {
	targets, values expressionList
	line            int
}

func (a *assignment) run(c *Call) flow {
	var few [4]Value
	operands := few[:]
	if 2*len(a.targets) > len(few) {
		operands = make([]Value, 2*len(a.targets))
	}
	for i, target := range a.targets {
		switch target := target.(type) {
		case *index:
			operands[2*i] = evalUnlessLocal(c, target.left)
			operands[2*i+1] = evalUnlessLocal(c, target.right)
		case *local:
			a.copyOperands(c, operands[:2*i], target)
		}
	}
	if len(a.targets) == 1 && len(a.values) == 1 {
		a.store(c, 0, operands, a.values[0].eval(c))
		return flowNext
	}
	values := make([]Value, len(a.targets)) // surplus values must not stay in memory while a metamethod runs
	copy(values, a.values.values(c))
	for i := len(a.targets) - 1; i >= 0; i-- {
		a.store(c, i, operands, values[i])
	}
	return flowNext
}

// deferredOperand stands for an operand that is a local variable, until it is read.
type deferredOperand struct{}

func evalUnlessLocal(c *Call, e expression) Value {
	if _, ok := e.(*local); ok {
		return deferredOperand{}
	}
	return e.eval(c)
}

// copyOperands reads the operands of earlier targets that are the variable v.
func (a *assignment) copyOperands(c *Call, operands []Value, v *local) {
	for i := range operands {
		if _, ok := operands[i].(deferredOperand); ok && a.operand(i) == expression(v) {
			operands[i] = v.eval(c)
		}
	}
}

func (a *assignment) operand(i int) expression {
	if i%2 == 0 {
		return a.targets[i/2].(*index).left
	}
	return a.targets[i/2].(*index).right
}

func (a *assignment) store(c *Call, i int, operands []Value, value Value) {
	c.line = a.line
	switch target := a.targets[i].(type) {
	case *local:
		target.assign(c, value)
	case *upvalue:
		c.function.upvalues[target.index].value = value
	case *global:
		c.setIndex(c.globals, target.name, value, nil)
	case *index:
		for k := 2 * i; k < 2*i+2; k++ {
			if _, ok := operands[k].(deferredOperand); ok {
				operands[k] = a.operand(k).eval(c)
			}
		}
		c.setIndex(operands[2*i], operands[2*i+1], value, target.left)
	}
}

type ifStatement struct {
	branches  []branch
	otherwise block
}

type branch struct {
	condition expression
	body      block
}

func (s *ifStatement) run(c *Call) flow {
	for _, b := range s.branches {
		if IsTrue(b.condition.eval(c)) {
			return b.body.run(c)
		}
	}
	return s.otherwise.run(c)
}

type whileLoop branch

func (l *whileLoop) run(c *Call) flow {
	for IsTrue(l.condition.eval(c)) {
		if f, ends := l.body.iterate(c); ends {
			return f
		}
	}
	return flowNext
}

type repeatLoop branch

func (l *repeatLoop) run(c *Call) flow {
	for {
		if f, ends := l.body.iterate(c); ends || IsTrue(l.condition.eval(c)) {
			return f
		}
	}
}

type numericLoop struct {
	variable           *local
	first, limit, step expression
	body               block
	line               int
}

func (l *numericLoop) run(c *Call) flow {
	var numbers [3]float64
	for i, v := range [...]Value{l.first.eval(c), l.limit.eval(c), l.step.eval(c)} {
		var ok bool
		if numbers[i], ok = c.toNumber(v); !ok {
			c.line = l.line
			c.failf("'for' %s must be a number", [...]string{"initial value", "limit", "step"}[i])
		}
	}
	limit, step := numbers[1], numbers[2]
	// Lua steps back before the first round, which can change the last digits.
	for i := numbers[0] - step + step; step > 0 && i <= limit || !(step > 0) && limit <= i; i += step {
		l.variable.create(c, i)
		if f, ends := l.body.iterate(c); ends {
			return f
		}
	}
	return flowNext
}

type genericLoop struct {
	variables []*local
	values    expressionList
	body      block
	line      int
}

var forGeneratorInfo = variableInfo{"local", "(for generator)"}

func (l *genericLoop) run(c *Call) flow {
	values := l.values.values(c)
	iterator, state, control := valueAt(values, 0), valueAt(values, 1), valueAt(values, 2)
	for {
		c.line = l.line
		function, args := c.callable(iterator, []Value{state, control}, &variableInfo{})
		values = c.callNested(function, args, &forGeneratorInfo)
		if control = valueAt(values, 0); control == nil {
			return flowNext
		}
		initLocals(c, l.variables, values)
		if f, ends := l.body.iterate(c); ends {
			return f
		}
	}
}

type breakStatement struct{}

func (breakStatement) run(*Call) flow { return flowBreak }

type returnStatement struct{ values expressionList }

func (s *returnStatement) run(c *Call) flow {
	c.results = s.values.values(c)
	return flowReturn
}

// tailCall replaces the running function with another, so that the stack does not grow.
type tailCall struct{ call *callExpression }

func (t tailCall) run(c *Call) flow {
	f, args := t.call.prepare(c)
	if f.builtin != nil {
		c.results = c.call(f, args, &t.call.calleeInfo)
	} else {
		c.tailCallee, c.results = f, args
	}
	return flowReturn
}
