package lua

// origin says where a value comes from, for errors. The zero value means that it has no name.
type origin struct{ kind, name string }

func originOf(e expression) origin {
	last, _ := lastOperand(e)
	switch e := last.(type) {
	case *local:
		return origin{"local", e.name}
	case *upvalue:
		return origin{"upvalue", e.name}
	case *global:
		return origin{"global", e.name.(string)}
	case *index:
		if k, ok := e.right.(*constant); ok {
			if name, ok := k.value.(string); ok {
				return origin{"field", BeforeZero(name)}
			}
		}
		return origin{"field", "?"}
	}
	return origin{}
}

// lastOperand returns the operand of "and" and "or" after which Lua names their value: it supposes that each test skips what it can.
// So "a and b or c" has the name of c. If a test skips to the end, last is nil, and truth is the result of that test.
func lastOperand(e expression) (last expression, truth bool) {
	switch e := bare(e).(type) {
	case *logical:
		if last, truth = lastOperand(e.left); last != nil || truth == e.or {
			return nil, e.or
		}
		return lastOperand(e.right)
	case *not:
		if last, truth = lastOperand(e.operand); last == nil {
			return nil, !truth
		}
	}
	return bare(e), false
}
