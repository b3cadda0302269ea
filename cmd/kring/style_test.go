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

func TestNoEffectHidesInAnIf(t *testing.T) {
	files, found := token.NewFileSet(), []string{}
	require.NoError(t, filepath.WalkDir("../..", func(path string, entry fs.DirEntry, err error) error {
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
			if s, ok := n.(*ast.IfStmt); ok && hidesEffect(s) {
				found = append(found, files.Position(s.Pos()).String())
			}
			return true
		})
		return nil
	}))
	require.Greater(t, files.Base(), 1<<20, "bytes of source that were read")
	require.Empty(t, found, "put the statement of the header on a line of its own")
}
