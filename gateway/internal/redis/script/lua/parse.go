package lua

import "fmt"

// Program is a compiled text.
type Program struct{ main *prototype }

// Compile returns the program in text, or a SyntaxError. Errors show source as the name of the text.
func Compile(source, text string) (program *Program, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case SyntaxError:
			err = r
		default:
			panic(r)
		}
	}()
	main := &prototype{sourceName: source, variadic: true}
	p := &parser{lexer: lexer{sourceName: source, rest: text, line: 1}, function: &functionScope{prototype: main}, visibleLocals: localsByName{}}
	p.advance()
	main.body = p.statements()
	main.treeHeight = p.treeHeight
	p.require(tokenEnd)
	return &Program{main}, nil
}

// Function returns the program as a function.
func (p *Program) Function() *Function { return &Function{code: p.main} }

// parser builds the tree of a program by recursive descent. It panics with a SyntaxError.
type parser struct {
	lexer    lexer
	token    token // the next one
	lastLine int   // the line of the previous token

	function       *functionScope
	visibleLocals  localsByName
	recursionDepth int
	treeHeight     int // height of the highest tree so far at this level; it bounds the stack that the evaluation needs
}

func (p *parser) advance() token {
	t := p.token
	p.lastLine, p.token = t.line, p.lexer.next()
	return t
}

func (p *parser) fail(message string) { p.lexer.fail(message, p.token.text) }

func (p *parser) accept(kind string) bool {
	if p.token.kind != kind {
		return false
	}
	p.advance()
	return true
}

func (p *parser) require(kind string) {
	if p.token.kind != kind {
		p.fail("'" + kind + "' expected")
	}
}

func (p *parser) expect(kind string) token {
	p.require(kind)
	return p.advance()
}

func (p *parser) name() string { return p.expect(tokenName).text }

// expectClosing is expect for the end of something that has begun in a line.
func (p *parser) expectClosing(kind, opening string, line int) {
	if p.token.kind != kind && line != p.token.line {
		p.fail(fmt.Sprintf("'%s' expected (to close '%s' at line %d)", kind, opening, line))
	}
	p.expect(kind)
}

// descend begins a subtree, and returns the function that ends it.
func (p *parser) descend() (ascend func()) {
	const maxLevel = 199
	if p.recursionDepth == maxLevel {
		p.lexer.fail("chunk has too many syntax levels", "")
	}
	siblings := p.treeHeight
	p.recursionDepth, p.treeHeight = p.recursionDepth+1, 0
	return func() { p.recursionDepth, p.treeHeight = p.recursionDepth-1, max(siblings, p.treeHeight+1) }
}

func (p *parser) atBlockEnd() bool {
	switch p.token.kind {
	case "else", "elseif", "end", "until", tokenEnd:
		return true
	}
	return false
}

// statements parses a block, and leaves its variables visible.
func (p *parser) statements() (b block) {
	defer p.descend()()
	for last := false; !last && !p.atBlockEnd(); p.accept(";") {
		last = p.token.kind == "return" || p.token.kind == "break"
		b = append(b, p.statement())
	}
	p.treeHeight++ // counts the statement itself
	return b
}

func (p *parser) block() block {
	defer p.openBlock()()
	return p.statements()
}

// loopBody parses from "do" to "end". It declares the loop's variables for the body.
func (p *parser) loopBody(opening string, line int, names ...string) ([]*local, block) {
	defer p.openBlock()()
	p.expect("do")
	variables := p.declareAll(names)
	p.function.loopDepth++
	body := p.statements()
	p.function.loopDepth--
	p.expectClosing("end", opening, line)
	return variables, body
}

func (p *parser) statement() statement {
	line := p.token.line
	switch {
	case p.accept("if"):
		return p.ifStatement(line)
	case p.accept("while"):
		loop := &whileLoop{condition: p.expression()}
		_, loop.body = p.loopBody("while", line)
		return loop
	case p.accept("do"):
		b := p.block()
		p.expectClosing("end", "do", line)
		return b
	case p.accept("for"):
		return p.forStatement(line)
	case p.accept("repeat"):
		return p.repeatStatement(line)
	case p.accept("function"):
		return p.functionStatement(line)
	case p.accept("local"):
		return p.localStatement()
	case p.accept("return"):
		return p.returnStatement()
	case p.accept("break"):
		if p.function.loopDepth == 0 {
			p.fail("no loop to break")
		}
		return breakStatement{}
	}
	return p.callOrAssignment()
}

func (p *parser) ifStatement(line int) statement {
	s := &ifStatement{}
	for more := true; more; more = p.accept("elseif") {
		condition := p.expression()
		p.expect("then")
		s.branches = append(s.branches, branch{condition, p.block()})
	}
	if p.accept("else") {
		s.otherwise = p.block()
	}
	p.expectClosing("end", "if", line)
	return s
}

func (p *parser) repeatStatement(line int) statement {
	defer p.openBlock()() // the condition sees the variables of the body
	p.function.loopDepth++
	loop := &repeatLoop{body: p.statements()}
	p.function.loopDepth--
	p.expectClosing("until", "repeat", line)
	loop.condition = p.expression()
	return loop
}

func (p *parser) names(first string) []string {
	names := []string{first}
	for p.accept(",") {
		names = append(names, p.name())
	}
	return names
}

func (p *parser) forStatement(line int) statement {
	name := p.name()
	if p.accept("=") {
		loop := &numericLoop{first: p.expression(), step: &constant{1.0}}
		p.expect(",")
		loop.limit = p.expression()
		if p.accept(",") {
			loop.step = p.expression()
		}
		loop.line = p.token.line
		variables, body := p.loopBody("for", line, name)
		loop.variable, loop.body = variables[0], body
		return loop
	}
	if p.token.kind != "," && p.token.kind != "in" {
		p.fail("'=' or 'in' expected")
	}
	names := p.names(name)
	p.expect("in")
	loop := &genericLoop{line: p.token.line}
	loop.values = p.list()
	loop.variables, loop.body = p.loopBody("for", line, names...)
	return loop
}

func (p *parser) functionStatement(line int) statement {
	target, method := p.resolve(p.name()), false
	for !method && (p.token.kind == "." || p.token.kind == ":") {
		method = p.advance().kind == ":"
		target = p.field(target)
	}
	return &assignment{targets: expressionList{target}, values: expressionList{p.functionBody(line, method)}, line: line}
}

func (p *parser) localStatement() statement {
	if p.accept("function") {
		v := p.declare(p.name())
		return &localFunction{v, p.functionBody(p.token.line, false)}
	}
	names, s := p.names(p.name()), &declaration{}
	if p.accept("=") {
		s.values = p.list()
	}
	s.variables = p.declareAll(names)
	return s
}

func (p *parser) returnStatement() statement {
	if p.atBlockEnd() || p.token.kind == ";" {
		return &returnStatement{}
	}
	values := p.list()
	if call, ok := values[0].(*callExpression); ok && len(values) == 1 {
		return tailCall{call}
	}
	return &returnStatement{values}
}

func (p *parser) callOrAssignment() statement {
	s := &assignment{targets: expressionList{p.suffixedExpression()}}
	if call, ok := s.targets[0].(*callExpression); ok {
		return call
	}
	for {
		switch s.targets[len(s.targets)-1].(type) {
		case *local, *upvalue, *global, *index:
		default:
			p.fail("syntax error")
		}
		if len(s.targets) == maxLocals {
			p.failLimit(p.function, maxLocals, "variables in assignment")
		}
		if !p.accept(",") {
			break
		}
		s.targets = append(s.targets, p.suffixedExpression())
	}
	p.expect("=")
	s.values = p.list()
	s.line = p.lastLine
	p.treeHeight += len(s.targets) / valuesPerLevel * 2
	return s
}

// functionBody parses from the parameters to "end".
func (p *parser) functionBody(line int, method bool) expression {
	f, outerHeight := &functionScope{prototype: &prototype{sourceName: p.lexer.sourceName, line: line}, outer: p.function}, p.treeHeight
	p.function, p.treeHeight = f, 0
	closeBlock := p.openBlock()
	p.expect("(")
	if method {
		f.parameters = append(f.parameters, p.declare("self"))
	}
	for more := p.token.kind != ")"; more; more = !f.variadic && p.accept(",") {
		switch {
		case p.token.kind == tokenName:
			f.parameters = append(f.parameters, p.declare(p.name()))
		case p.accept("..."):
			f.variadic, f.arg = true, p.declare("arg")
		default:
			p.fail("<name> or '...' expected")
		}
	}
	p.expect(")")
	f.body = p.statements()
	p.expectClosing("end", "function", line)
	closeBlock()
	if f.variadic && !f.arg.used {
		f.arg = nil
	}
	f.treeHeight = p.treeHeight
	p.function, p.treeHeight = f.outer, outerHeight
	return &closure{f.prototype}
}
