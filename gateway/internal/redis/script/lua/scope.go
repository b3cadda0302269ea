package lua

import (
	"fmt"
	"slices"
)

// Limits of Lua 5.1.
const (
	maxLocals   = 200
	maxUpvalues = 60
)

// prototype is the code of a function.
type prototype struct {
	sourceName  string
	line        int // 0: the whole program
	parameters  []*local
	variadic    bool
	arg         *local // gets the further arguments as a table, as in Lua 5.0; nil: the function does not use it
	usesVarargs bool   // then arg stays nil
	body        block
	captures    []capture // the origins of its upvalues
	slotCount   int       // slots for its local variables
	treeHeight  int       // height of the tree of its body
}

// capture names a local variable of the enclosing function, or else one of its upvalues.
type capture struct {
	local   *local
	upvalue int
}

// functionScope is a function that is being parsed.
type functionScope struct {
	*prototype
	outer     *functionScope
	locals    []*local // the visible variables
	loopDepth int      // number of loops around the current statement
}

// localsByName has the visible local variables of all open functions. The last one of a name hides the others.
type localsByName map[string][]*local

// declare makes a new variable visible.
func (p *parser) declare(name string) *local {
	f := p.function
	if len(f.locals) == maxLocals {
		p.failLimit(f, maxLocals, "local variables")
	}
	v := &local{name: name, slot: len(f.locals), owner: f.prototype}
	f.locals, f.slotCount = append(f.locals, v), max(f.slotCount, len(f.locals)+1)
	p.visibleLocals[name] = append(p.visibleLocals[name], v)
	return v
}

func (p *parser) declareAll(names []string) (variables []*local) {
	for _, name := range names {
		variables = append(variables, p.declare(name))
	}
	return variables
}

// openBlock returns the function that hides the variables that are declared until then.
func (p *parser) openBlock() (closeBlock func()) {
	f, before := p.function, len(p.function.locals)
	return func() {
		for _, v := range f.locals[before:] {
			p.visibleLocals[v.name] = p.visibleLocals[v.name][:len(p.visibleLocals[v.name])-1]
		}
		f.locals = f.locals[:before]
	}
}

// resolve returns the variable that a name means here.
func (p *parser) resolve(name string) expression {
	candidates := p.visibleLocals[name]
	if len(candidates) == 0 {
		return &global{name: name, hash: hashString(name), line: p.lastLine}
	}
	v := candidates[len(candidates)-1]
	v.used = true
	if v.owner == p.function.prototype {
		return v
	}
	v.captured = true
	return &upvalue{name: name, index: p.upvalueOf(p.function, v)}
}

func (p *parser) upvalueOf(f *functionScope, v *local) int {
	origin := capture{local: v}
	if v.owner != f.outer.prototype {
		origin = capture{upvalue: p.upvalueOf(f.outer, v)}
	}
	if i := slices.Index(f.captures, origin); i >= 0 {
		return i
	}
	if len(f.captures) == maxUpvalues {
		p.failLimit(f, maxUpvalues, "upvalues")
	}
	f.captures = append(f.captures, origin)
	return len(f.captures) - 1
}

func (p *parser) failLimit(f *functionScope, limit int, what string) {
	function := "main function"
	if f.line > 0 {
		function = fmt.Sprintf("function at line %d", f.line)
	}
	p.lexer.fail(fmt.Sprintf("%s has more than %d %s", function, limit, what), "")
}
