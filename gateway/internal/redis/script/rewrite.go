package script

import (
	"slices"
	"strconv"

	"github.com/yuin/gopher-lua/ast"
)

// The names of the hooks. No script can spell them, so none can shadow them.
const (
	hookConcat  = "(concat)"  // a .. b
	hookSet     = "(set)"     // t[k] = v
	hookKey     = "(key)"     // the k of {[k] = v}
	hookTable   = "(table)"   // {...}
	hookClosure = "(closure)" // function() end
	hookNumber  = "(number)"  // an operand of arithmetic
)

// rewriter inserts the calls of hooks into a syntax tree.
type rewriter struct{ depth int }

func rewrite(chunk []ast.Stmt) []ast.Stmt { return new(rewriter).block(chunk) }

// enter bounds the recursion of the rewriter and of the compiler.
func (r *rewriter) enter() (leave func()) {
	const maxDepth = 500
	r.depth++
	if r.depth > maxDepth {
		panic("chunk has too many syntax levels")
	}
	return func() { r.depth-- }
}

func (r *rewriter) block(statements []ast.Stmt) (out []ast.Stmt) {
	defer r.enter()()
	for _, s := range statements {
		out = append(out, r.statement(s)...)
	}
	return out
}

func (r *rewriter) statement(statement ast.Stmt) []ast.Stmt {
	switch s := statement.(type) {
	case *ast.AssignStmt:
		statement = r.assignment(s)
	case *ast.FuncDefStmt:
		target := s.Name.Func
		if target == nil { // function t:name()
			target = at(s, &ast.AttrGetExpr{Object: s.Name.Receiver, Key: at(s, &ast.StringExpr{Value: s.Name.Method})})
			s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
		}
		statement = r.assignment(at(s, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{s.Func}}))
	case *ast.LocalAssignStmt:
		if len(s.Names) == 1 && len(s.Exprs) == 1 {
			if f, ok := s.Exprs[0].(*ast.FunctionExpr); ok { // the compiler recognizes "local function" by this form
				f.Stmts = r.block(f.Stmts)
				return []ast.Stmt{s, at(s, &ast.FuncCallStmt{Expr: hook(s, hookClosure, name(s, s.Names[0]))})}
			}
		}
		r.expressions(s.Exprs)
	case *ast.FuncCallStmt:
		s.Expr = r.expression(s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = r.block(s.Stmts)
	case *ast.WhileStmt:
		s.Condition, s.Stmts = r.expression(s.Condition), r.block(s.Stmts)
	case *ast.RepeatStmt:
		s.Condition, s.Stmts = r.expression(s.Condition), r.block(s.Stmts)
	case *ast.IfStmt:
		s.Condition, s.Then, s.Else = r.expression(s.Condition), r.block(s.Then), r.block(s.Else)
	case *ast.NumberForStmt:
		s.Init, s.Limit, s.Step, s.Stmts = r.operand(s.Init), r.operand(s.Limit), r.operand(s.Step), r.block(s.Stmts)
	case *ast.GenericForStmt:
		r.expressions(s.Exprs)
		s.Stmts = r.block(s.Stmts)
	case *ast.ReturnStmt:
		r.expressions(s.Exprs)
	}
	return []ast.Stmt{statement}
}

// assignment sends each store into a table through hookSet. With several targets, it evaluates everything into locals
// first, as Lua does.
func (r *rewriter) assignment(s *ast.AssignStmt) ast.Stmt {
	r.expressions(s.Lhs)
	r.expressions(s.Rhs)
	if len(s.Lhs) == 1 && len(s.Rhs) == 1 {
		return assign(s, s.Lhs[0], s.Rhs[0])
	}
	targets, values := at(s, &ast.LocalAssignStmt{}), at(s, &ast.LocalAssignStmt{Exprs: s.Rhs})
	var stores []ast.Stmt
	for i, target := range s.Lhs {
		n := strconv.Itoa(i)
		if field, ok := target.(*ast.AttrGetExpr); ok {
			targets.Names, targets.Exprs = append(targets.Names, "(t)"+n, "(k)"+n), append(targets.Exprs, field.Object, field.Key)
			field.Object, field.Key = name(s, "(t)"+n), name(s, "(k)"+n)
		}
		values.Names = append(values.Names, "(v)"+n)
		stores = append(stores, assign(s, target, name(s, "(v)"+n)))
	}
	slices.Reverse(stores)
	stores = slices.Insert(stores, 0, ast.Stmt(values))
	if len(targets.Names) > 0 {
		stores = slices.Insert(stores, 0, ast.Stmt(targets))
	}
	return at(s, &ast.DoBlockStmt{Stmts: stores})
}

func assign(where ast.PositionHolder, target, value ast.Expr) ast.Stmt {
	if field, ok := target.(*ast.AttrGetExpr); ok {
		return at(where, &ast.FuncCallStmt{Expr: hook(where, hookSet, field.Object, field.Key, value)})
	}
	return at(where, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{value}})
}

func (r *rewriter) expressions(list []ast.Expr) {
	for i := range list {
		list[i] = r.expression(list[i])
	}
}

func (r *rewriter) expression(expression ast.Expr) ast.Expr {
	defer r.enter()()
	switch e := expression.(type) {
	case *ast.NumberExpr: // gopher-lua would read 010 as 8
		if n, ok := parseNumber(e.Value); ok {
			e.Value = strconv.FormatFloat(n, 'e', -1, 64)
		}
	case *ast.AttrGetExpr:
		e.Object, e.Key = r.expression(e.Object), r.expression(e.Key)
	case *ast.FuncCallExpr:
		e.Func, e.Receiver = r.expression(e.Func), r.expression(e.Receiver)
		r.expressions(e.Args)
	case *ast.LogicalOpExpr:
		e.Lhs, e.Rhs = r.expression(e.Lhs), r.expression(e.Rhs)
	case *ast.RelationalOpExpr:
		e.Lhs, e.Rhs = r.expression(e.Lhs), r.expression(e.Rhs)
	case *ast.ArithmeticOpExpr:
		e.Lhs, e.Rhs = r.operand(e.Lhs), r.operand(e.Rhs)
	case *ast.UnaryMinusOpExpr:
		e.Expr = r.operand(e.Expr)
	case *ast.UnaryNotOpExpr:
		e.Expr = r.expression(e.Expr)
	case *ast.UnaryLenOpExpr:
		e.Expr = r.expression(e.Expr)
	case *ast.StringConcatOpExpr:
		return r.concatenation(e)
	case *ast.FunctionExpr:
		e.Stmts = r.block(e.Stmts)
		return hook(e, hookClosure, e)
	case *ast.TableExpr:
		for _, f := range e.Fields {
			f.Key, f.Value = r.expression(f.Key), r.expression(f.Value)
			if _, named := f.Key.(*ast.StringExpr); f.Key != nil && !named {
				f.Key = hook(e, hookKey, f.Key)
			}
		}
		return hook(e, hookTable, e)
	}
	return expression
}

// operand rewrites an expression that must become a number. If it can be a string, hookNumber converts it.
func (r *rewriter) operand(e ast.Expr) ast.Expr {
	switch e.(type) {
	case nil, *ast.NumberExpr, *ast.ArithmeticOpExpr, *ast.UnaryMinusOpExpr, *ast.UnaryLenOpExpr:
		return r.expression(e)
	}
	return hook(e, hookNumber, r.expression(e))
}

// concatenation joins the operands of a .. b .. c in one call, so that no intermediate string is allocated.
func (r *rewriter) concatenation(e *ast.StringConcatOpExpr) ast.Expr {
	const maxOperands = 32 // each takes one of a function's 200 registers
	operands := []ast.Expr{e.Lhs, e.Rhs}
	for len(operands) < maxOperands {
		rest, ok := operands[len(operands)-1].(*ast.StringConcatOpExpr)
		if !ok {
			break
		}
		operands = append(operands[:len(operands)-1], rest.Lhs, rest.Rhs)
	}
	r.expressions(operands)
	return hook(e, hookConcat, operands...)
}

// hook returns a call that passes exactly one value for each argument, and has one result.
func hook(where ast.PositionHolder, function string, args ...ast.Expr) ast.Expr {
	switch last := args[len(args)-1].(type) {
	case *ast.FuncCallExpr:
		last.AdjustRet = true
	case *ast.Comma3Expr:
		last.AdjustRet = true
	}
	return at(where, &ast.FuncCallExpr{Func: name(where, function), Args: args, AdjustRet: true})
}

func name(where ast.PositionHolder, s string) ast.Expr { return at(where, &ast.IdentExpr{Value: s}) }

// at gives a new node the line of the node that it replaces.
func at[N ast.PositionHolder](where ast.PositionHolder, node N) N {
	node.SetLine(where.Line())
	node.SetLastLine(where.LastLine())
	return node
}
