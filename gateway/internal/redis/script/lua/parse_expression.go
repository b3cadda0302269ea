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

func (p *parser) expression() expression { return p.operation(0) }

func (p *parser) list() list {
	l := list{p.expression()}
	for p.accept(",") {
		l = append(l, p.expression())
	}
	p.height += 1 + len(l)/valuesPerLevel
	return l
}

// operation parses an expression whose operators bind more strongly than limit.
func (p *parser) operation(limit int) (e expression) {
	defer p.descend()()
	if kind := p.token.kind; kind == "not" || kind == "-" || kind == "#" {
		p.advance()
		e = p.unary(kind, p.operation(unaryPriority))
	} else {
		e = p.operand()
	}
	for priorities[p.token.kind][0] > limit {
		operator := p.advance().kind
		e = p.binary(operator, e, p.operation(priorities[operator][1]))
		p.height += 2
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
	if k, ok := bare(operand).(*constant); ok {
		return &constant{!IsTrue(k.value)}
	}
	return &not{operand}
}

func (p *parser) binary(operator string, left, right expression) expression {
	switch operator {
	case "and", "or":
		// Lua drops a constant that decides nothing. What remains counts as a plain variable, in errors and in operands.
		if k, ok := bare(left).(*constant); ok && IsTrue(k.value) == (operator == "and") {
			return &parentheses{bare(right)}
		}
		return &logical{left, right, operator == "or"}
	case "..":
		if rest, ok := bare(right).(*concatenation); ok {
			p.height++
			return &concatenation{append(list{left}, rest.operands...), p.lastLine}
		}
		return &concatenation{list{left, right}, p.lastLine}
	case "+", "-", "*", "/", "%", "^":
		return &arithmetic{operands{bare(left), right}, operator[0], p.lastLine}
	}
	return &comparison{operands{bare(left), right}, operator, p.lastLine}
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
		p.function.usesDots = true
		return dots{}
	case "{":
		return p.constructor()
	case "function":
		p.advance()
		return p.functionBody(p.token.line, false)
	}
	return p.suffixed()
}

// suffixed parses a name or parentheses, with all indexes and calls behind them.
func (p *parser) suffixed() (e expression) {
	switch line := p.token.line; {
	case p.token.kind == tokenName:
		e = p.resolve(p.name())
	case p.accept("("):
		e = &parentheses{bare(p.expression())}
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
			e, p.height = &index{operands{bare(e), bare(key)}, p.lastLine}, p.height+2
		case ":":
			p.advance()
			method := p.name()
			e = p.call(&callExpression{callee: e, method: method, origin: origin{"method", method}})
		case "(", "{", tokenString:
			e = p.call(&callExpression{callee: e, origin: originOf(e)})
		default:
			return e
		}
	}
}

func (p *parser) field(object expression) expression {
	key := &constant{p.name()}
	p.height += 2
	return &index{operands{bare(object), key}, p.lastLine}
}

// call parses the arguments of a call.
func (p *parser) call(e *callExpression) expression {
	e.line = p.token.line
	switch p.token.kind {
	case tokenString:
		e.arguments = list{&constant{p.advance().value}}
	case "{":
		e.arguments = list{p.constructor()}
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
	p.height += 3
	return e
}

func (p *parser) constructor() expression {
	e, line := &constructor{}, p.expect("{").line
	for p.token.kind != "}" {
		var item item
		switch {
		case p.accept("["):
			item.left = bare(p.expression())
			p.expect("]")
			p.expect("=")
		case p.token.kind == tokenName && p.secondToken().kind == "=":
			item.left = &constant{p.name()}
			p.advance()
		}
		item.right = p.expression()
		item.line = p.lastLine
		e.items = append(e.items, item)
		if item.left == nil {
			e.elements++
		} else {
			e.fields++
		}
		if !p.accept(",") && !p.accept(";") {
			break
		}
	}
	p.expectClosing("}", "{", line)
	if n := len(e.items); n > 0 && e.items[n-1].left == nil {
		if open, ok := e.items[n-1].right.(multiple); ok {
			e.items, e.open, e.elements = e.items[:n-1], open, e.elements-1
		}
	}
	p.height += 2 + min(e.elements, elementsPerStore)/valuesPerLevel
	e.elements, e.fields = roundSize(e.elements), roundSize(e.fields)
	return e
}

func (p *parser) secondToken() token {
	ahead := p.lexer
	return ahead.next()
}

// roundSize rounds up to four significant bits, as Lua does with the sizes of a constructor.
func roundSize(n int) int {
	unit := 1 << max(bits.Len(uint(n))-4, 0)
	return (n + unit - 1) / unit * unit
}
