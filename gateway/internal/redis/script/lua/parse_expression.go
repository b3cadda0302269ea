package lua

import "math/bits"

// priorities has how strongly each binary operator binds to its left and to its right.
var priorities = map[string][2]int{
	"or": {1, 1}, "and": {2, 2}, "<": {3, 3}, ">": {3, 3}, "<=": {3, 3}, ">=": {3, 3}, "~=": {3, 3}, "==": {3, 3},
	"..": {5, 4}, "+": {6, 6}, "-": {6, 6}, "*": {7, 7}, "/": {7, 7}, "%": {7, 7}, "^": {10, 9},
}

const unaryPriority = 8

// valuesPerLevel is how many waiting values take the memory of one level of a tree.
const valuesPerLevel = 4

func (p *parser) expression() expression { return p.subexpression(0) }

func (p *parser) list() expressionList {
	l := expressionList{p.expression()}
	for p.accept(",") {
		l = append(l, p.expression())
	}
	p.treeHeight += 1 + len(l)/valuesPerLevel
	return l
}

// subexpression parses an expression whose operators bind more strongly than limit.
func (p *parser) subexpression(limit int) (e expression) {
	defer p.descend()()
	if kind := p.token.kind; kind == "not" || kind == "-" || kind == "#" {
		p.advance()
		e = p.unary(kind, p.subexpression(unaryPriority))
	} else {
		e = p.operand()
	}
	for priorities[p.token.kind][0] > limit {
		operator := p.advance().kind
		e = p.binary(operator, e, p.subexpression(priorities[operator][1]))
		p.treeHeight += 2
	}
	return e
}

func (p *parser) unary(operator string, operand expression) expression {
	switch operator {
	case "-":
		return &negation{operand, p.lastLine}
	case "#":
		return &length{operand, p.lastLine}
	}
	if k, ok := unparen(operand).(*constant); ok {
		return &constant{!IsTrue(k.value)}
	}
	return &not{operand}
}

func (p *parser) binary(operator string, left, right expression) expression {
	switch operator {
	case "and", "or":
		// Lua drops a constant that decides nothing. What remains counts as a plain variable, in errors and in operands.
		if k, ok := unparen(left).(*constant); ok && IsTrue(k.value) == (operator == "and") {
			return &parentheses{unparen(right)}
		}
		return &logical{left, right, operator == "or"}
	case "..":
		if rest, ok := unparen(right).(*concatenation); ok {
			p.treeHeight++
			return &concatenation{append(expressionList{left}, rest.operands...), p.lastLine}
		}
		return &concatenation{expressionList{left, right}, p.lastLine}
	case "+", "-", "*", "/", "%", "^":
		return &arithmetic{operands{unparen(left), right}, operator[0], p.lastLine}
	}
	return &comparison{operands{unparen(left), right}, operator, p.lastLine}
}

func (p *parser) operand() expression {
	switch p.token.kind {
	case tokenNumber, tokenString, "nil":
		return &constant{p.advance().value}
	case "true", "false":
		return &constant{p.advance().kind == "true"}
	case "...":
		if !p.function.variadic {
			p.fail("cannot use '...' outside a vararg function")
		}
		p.advance()
		p.function.usesVarargs = true
		return varargs{}
	case "{":
		return p.constructor()
	case "function":
		p.advance()
		return p.functionBody(p.token.line, false)
	}
	return p.suffixedExpression()
}

// suffixedExpression parses a name or parentheses, with all indexes and calls behind them.
func (p *parser) suffixedExpression() (e expression) {
	switch line := p.token.line; {
	case p.token.kind == tokenName:
		e = p.resolve(p.name())
	case p.accept("("):
		e = &parentheses{unparen(p.expression())}
		p.expectClosing(")", "(", line)
	default:
		p.fail("unexpected symbol")
	}
	for {
		switch p.token.kind {
		case ".":
			p.advance()
			e = p.field(e)
		case "[":
			p.advance()
			key := p.expression()
			p.expect("]")
			e, p.treeHeight = &index{operands{unparen(e), unparen(key)}, p.lastLine}, p.treeHeight+2
		case ":":
			p.advance()
			method := p.name()
			e = p.call(&callExpression{callee: e, method: method, calleeInfo: variableInfo{"method", method}})
		case "(", "{", tokenString:
			e = p.call(&callExpression{callee: e, calleeInfo: variableInfoOf(e)})
		default:
			return e
		}
	}
}

func (p *parser) field(object expression) expression {
	key := &constant{p.name()}
	p.treeHeight += 2
	return &index{operands{unparen(object), key}, p.lastLine}
}

// call parses the arguments of a call.
func (p *parser) call(e *callExpression) expression {
	e.line = p.token.line
	switch p.token.kind {
	case tokenString:
		e.arguments = expressionList{&constant{p.advance().value}}
	case "{":
		e.arguments = expressionList{p.constructor()}
	case "(":
		if e.line != p.lastLine {
			p.fail("ambiguous syntax (function call x new statement)")
		}
		p.advance()
		if p.token.kind != ")" {
			e.arguments = p.list()
		}
		p.expectClosing(")", "(", e.line)
	default:
		p.fail("function arguments expected")
	}
	p.treeHeight += 3
	return e
}

func (p *parser) constructor() expression {
	e, line := &tableConstructor{}, p.expect("{").line
	for p.token.kind != "}" {
		var item constructorItem
		switch {
		case p.accept("["):
			item.left = unparen(p.expression())
			p.expect("]")
			p.expect("=")
		case p.token.kind == tokenName && p.peekToken().kind == "=":
			item.left = &constant{p.name()}
			p.advance()
		}
		item.right = p.expression()
		item.line = p.lastLine
		e.items = append(e.items, item)
		if item.left == nil {
			e.arraySize++
		} else {
			e.hashSize++
		}
		if !p.accept(",") && !p.accept(";") {
			break
		}
	}
	p.expectClosing("}", "{", line)
	if n := len(e.items); n > 0 && e.items[n-1].left == nil {
		if open, ok := e.items[n-1].right.(multiValued); ok {
			e.items, e.multiValuedTail, e.arraySize = e.items[:n-1], open, e.arraySize-1
		}
	}
	p.treeHeight += 2 + min(e.arraySize, elementsPerStore)/valuesPerLevel
	e.arraySize, e.hashSize = roundSize(e.arraySize), roundSize(e.hashSize)
	return e
}

// peekToken returns the token after the current one. As in Lua 5.1, the current one then counts as part of that token's line.
func (p *parser) peekToken() token {
	ahead := p.lexer
	next := ahead.next()
	p.token.line = next.line
	return next
}

// roundSize rounds up to four significant bits, as Lua does with the sizes of a constructor.
func roundSize(n int) int {
	unit := 1 << max(bits.Len(uint(n))-4, 0)
	return (n + unit - 1) / unit * unit
}
