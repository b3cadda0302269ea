package lua

// variableInfo says where a value comes from, for errors. The zero value means that it has no name.
type variableInfo struct{ kind, name string }

func variableInfoOf(e expression) variableInfo {
	last, _ := lastOperand(e)
	switch e := last.(type) {
	case *local:
		return variableInfo{"local", e.name}
	case *upvalue:
		return variableInfo{"upvalue", e.name}
	case *global:
		return variableInfo{"global", e.name.(string)}
	case *index:
		if k, ok := e.right.(*constant); ok {
			if name, ok := k.value.(string); ok {
				return variableInfo{"field", TruncateAtNUL(name)}
			}
		}
		return variableInfo{"field", "?"}
	}
	return variableInfo{}
}

// lastOperand returns the operand of "and" and "or" after which Lua names their value: it supposes that each test skips what it can.
// So "a and b or c" has the name of c. If a test skips to the end, last is nil, and truth is the result of that test.
func lastOperand(e expression) (last expression, truth bool) {
	switch e := unparen(e).(type) {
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
	return unparen(e), false
}
