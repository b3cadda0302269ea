package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// hidesEffect reports whether the header of an if has a statement that looks conditional, but always runs. The header may
// declare variables. It may also assign the results of one expression, if the condition tests one of them.
func hidesEffect(s *ast.IfStmt) bool {
	assignment, ok := s.Init.(*ast.AssignStmt)
	switch {
	case !ok:
		return s.Init != nil
	case assignment.Tok == token.DEFINE:
		return false
	case assignment.Tok != token.ASSIGN || len(assignment.Rhs) > 1:
		return true
	}
	tested := false
	ast.Inspect(s.Cond, func(n ast.Node) bool {
		if name, ok := n.(*ast.Ident); ok {
			tested = tested || slices.ContainsFunc(assignment.Lhs, func(e ast.Expr) bool {
				target, ok := e.(*ast.Ident)
				return ok && target.Name == name.Name
			})
		}
		return true
	})
	return !tested
}

// operators counts the && and || that join the parts of one condition.
func operators(n ast.Node) int {
	switch e := n.(type) {
	case *ast.ParenExpr:
		return operators(e.X)
	case *ast.UnaryExpr:
		return operators(e.X)
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return 1 + operators(e.X) + operators(e.Y)
		}
	}
	return 0
}

func isPacked(n ast.Node) bool { return operators(n) > 2 }

func TestConditionsAboutDataHaveNames(t *testing.T) {
	for text, want := range map[string]bool{"a && (b || c)": false, "a && !(b || c) && d": true} {
		condition, err := parser.ParseExpr(text)
		require.NoError(t, err)
		require.Equal(t, want, isPacked(condition), text)
	}
	for _, root := range []string{
		"cmd/internal/backup", "cmd/internal/standby", "cmd/internal/commands/backup",
		"coordinator/failover.go", "coordinator/internal/plan/failover.go",
		"node/internal/account", "node/internal/pacer",
	} {
		found, _ := findInSource(t, root, isPacked)
		found = slices.DeleteFunc(found, func(at string) bool { return strings.Contains(at, "_test.go:") })
		require.Empty(t, found, "a condition has more than three parts: give some of them a name")
	}
}

func TestNoEffectHidesInAnIf(t *testing.T) {
	found, bytes := findInSource(t, ".", func(n ast.Node) bool {
		s, ok := n.(*ast.IfStmt)
		return ok && hidesEffect(s)
	})
	require.Greater(t, bytes, 1<<20, "bytes of source that were read")
	require.Empty(t, found, "put the statement of the header on a line of its own")
}

// findInSource returns the positions of the matching nodes under a path of the repository, and the bytes that it read.
func findInSource(t *testing.T, root string, matches func(ast.Node) bool) (found []string, bytes int) {
	files := token.NewFileSet()
	require.NoError(t, filepath.WalkDir("../../"+root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "reports", "node_modules"}, entry.Name()):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, ".pb.go"):
			return nil
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if matches(n) {
				found = append(found, files.Position(n.Pos()).String())
			}
			return true
		})
		return nil
	}))
	return found, files.Base()
}
