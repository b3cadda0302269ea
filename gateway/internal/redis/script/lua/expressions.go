package lua

// expression is a node that has a value.
type expression interface{ eval(c *Call) Value }

// multiValued is an expression that has any number of values at the end of a list. The caller must not change them.
type multiValued interface{ evalAll(c *Call) []Value }

type expressionList []expression

// appendTo evaluates the list.
func (l expressionList) appendTo(values []Value, c *Call) []Value {
	for i, e := range l {
		if open, ok := e.(multiValued); ok && i == len(l)-1 {
			rest := open.evalAll(c)
			c.CountSteps(len(rest) / 8)
			return append(values, rest...)
		}
		values = append(values, e.eval(c))
	}
	return values
}

func (l expressionList) values(c *Call) []Value { return l.appendTo(make([]Value, 0, len(l)), c) }

type constant struct{ value Value }

func (c *constant) eval(*Call) Value { return c.value }

// parentheses limit an expression to one value, and make it no target of an assignment.
type parentheses struct{ inner expression }

func (p *parentheses) eval(c *Call) Value { return p.inner.eval(c) }

// unparen returns an expression without its parentheses.
func unparen(e expression) expression {
	if p, ok := e.(*parentheses); ok {
		return p.inner
	}
	return e
}

// local is a local variable. If a closure captures it, its slot holds a cell.
type local struct {
	name           string
	owner          *prototype
	slot           int
	used, captured bool
}

func (l *local) eval(c *Call) Value {
	if l.captured {
		return c.slots[l.slot].(*cell).value
	}
	return c.slots[l.slot]
}

// create begins a new instance of the variable. Earlier closures keep theirs.
func (l *local) create(c *Call, value Value) {
	if l.captured {
		value = &cell{value}
	}
	c.slots[l.slot] = value
}

func (l *local) assign(c *Call, value Value) {
	if l.captured {
		c.slots[l.slot].(*cell).value = value
	} else {
		c.slots[l.slot] = value
	}
}

type upvalue struct {
	name  string
	index int
}

func (u *upvalue) eval(c *Call) Value { return c.function.upvalues[u.index].value }

type global struct {
	name Value // a string
	hash uint32
	line int
}

func (g *global) eval(c *Call) Value {
	if v := c.getHashed(c.globals, g.name, g.hash); v != nil {
		return v
	}
	c.line = g.line
	return c.index(c.globals, g.name, nil)
}

type varargs struct{}

func (varargs) eval(c *Call) Value      { return valueAt(c.Args, 0) }
func (varargs) evalAll(c *Call) []Value { return c.Args }

// operands are the two sides of an operation.
type operands struct{ left, right expression }

// evalBoth evaluates from left to right, with one exception. Lua uses a local variable in its register, so it sees what the right
// side has assigned to it.
func (o *operands) evalBoth(c *Call) (left, right Value) {
	if v, ok := o.left.(*local); ok {
		right = o.right.eval(c)
		return v.eval(c), right
	}
	left = o.left.eval(c)
	return left, o.right.eval(c)
}

type index struct {
	operands
	line int
}

func (i *index) eval(c *Call) Value {
	object, key := i.evalBoth(c)
	c.line = i.line
	return c.index(object, key, i.left)
}

type arithmetic struct {
	operands
	operator byte
	line     int
}

func (e *arithmetic) eval(c *Call) Value {
	a, b := e.evalBoth(c)
	if x, ok := a.(float64); ok {
		if y, ok := b.(float64); ok {
			return calculate(e.operator, x, y)
		}
	}
	c.line = e.line
	return c.arithmetic(e.operator, a, b, &e.operands)
}

type negation struct {
	operand expression
	line    int
}

func (n *negation) eval(c *Call) Value {
	v := n.operand.eval(c)
	c.line = n.line
	return c.arithmetic(opNegate, v, v, &operands{n.operand, n.operand})
}

type comparison struct {
	operands
	operator string
	line     int
}

func (e *comparison) eval(c *Call) Value {
	a, b := e.evalBoth(c)
	c.line = e.line
	switch e.operator {
	case "==":
		return c.equal(a, b)
	case "~=":
		return !c.equal(a, b)
	case "<":
		return c.less(a, b, false)
	case "<=":
		return c.less(a, b, true)
	case ">":
		return c.less(b, a, false)
	}
	return c.less(b, a, true)
}

type logical struct {
	left, right expression
	or          bool
}

func (l *logical) eval(c *Call) Value {
	if v := l.left.eval(c); IsTrue(v) == l.or {
		return v
	}
	return l.right.eval(c)
}

type not struct{ operand expression }

func (n *not) eval(c *Call) Value { return !IsTrue(n.operand.eval(c)) }

type length struct {
	operand expression
	line    int
}

func (l *length) eval(c *Call) Value {
	v := l.operand.eval(c)
	switch v := v.(type) {
	case string:
		return float64(len(v))
	case *Table:
		return float64(c.Length(v))
	}
	c.line = l.line
	c.failType("get length of", v, variableInfoOf(l.operand))
	return nil
}

type concatenation struct {
	operands expressionList
	line     int
}

func (e *concatenation) eval(c *Call) Value {
	values := make([]Value, len(e.operands))
	for i, operand := range e.operands {
		values[i] = operand.eval(c)
	}
	c.line = e.line
	return c.concatenate(values, e.operands)
}

type closure struct{ code *prototype }

func (e *closure) eval(c *Call) Value {
	c.ChargeMemory(closureBytes + upvalueBytes*len(e.code.captures))
	f := &Function{code: e.code, upvalues: make([]*cell, len(e.code.captures))}
	for i, origin := range e.code.captures {
		if origin.local != nil {
			f.upvalues[i] = c.slots[origin.local.slot].(*cell)
		} else {
			f.upvalues[i] = c.function.upvalues[origin.upvalue]
		}
	}
	return f
}

type callExpression struct {
	callee     expression // the object, in a method call
	method     Value      // a string; nil: none
	arguments  expressionList
	calleeInfo variableInfo
	line       int
}

// prepare returns the function and its arguments.
func (e *callExpression) prepare(c *Call) (*Function, []Value) {
	callee, args := e.callee.eval(c), make([]Value, 0, len(e.arguments)+1)
	if e.method != nil {
		c.line = e.line
		callee, args = c.index(callee, e.method, e.callee), append(args, callee)
	}
	args = e.arguments.appendTo(args, c)
	c.line = e.line
	return c.callable(callee, args, &e.calleeInfo)
}

func (e *callExpression) evalAll(c *Call) []Value {
	f, args := e.prepare(c)
	return c.call(f, args, &e.calleeInfo)
}

func (e *callExpression) eval(c *Call) Value { return valueAt(e.evalAll(c), 0) }

type tableConstructor struct {
	items               []constructorItem
	multiValuedTail     multiValued // the last item, if it can have many values
	arraySize, hashSize int         // the table's first size
}

// constructorItem is a key and a value. An element has no key.
type constructorItem struct {
	operands
	line int
}

// elementsPerStore is how many elements Lua collects before it stores them. That decides between {[1] = a, b} and its relatives.
const elementsPerStore = 50

func (tc *tableConstructor) eval(c *Call) Value {
	t, stored := c.newTable(tc.arraySize, tc.hashSize), 0
	waiting := make([]Value, 0, min(tc.arraySize, elementsPerStore))
	c.CountSteps(len(tc.items) / 2)
	for i := range tc.items {
		if len(waiting) == elementsPerStore {
			stored, waiting = c.storeElements(t, stored, waiting), waiting[:0]
		}
		if item := &tc.items[i]; item.left == nil {
			waiting = append(waiting, item.right.eval(c))
		} else {
			key, value := item.evalBoth(c)
			c.line = item.line
			c.Set(t, key, value)
		}
	}
	if tc.multiValuedTail != nil {
		waiting = append(waiting, tc.multiValuedTail.evalAll(c)...)
	}
	c.storeElements(t, stored, waiting)
	return t
}

// storeElements stores values behind the first elements of a new table, and returns the position of the last.
func (s *State) storeElements(t *Table, first int, values []Value) int {
	last := first + len(values)
	if len(values) > 0 {
		if last > len(t.array) {
			s.resize(t, last, len(t.nodes))
		}
		copy(t.array[first:], values)
	}
	return last
}
