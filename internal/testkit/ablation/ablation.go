// Package ablation proves that each tuned factor of a package has a gain.
package ablation

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Case is the ablation of one factor.
type Case struct {
	Factor string                   // the name of its variable
	Off    func() (restore func())  // see Set
	Load   func(*testing.T) float64 // returns the harm, such as failed requests or seconds of latency
}

// Set returns a Case.Off that gives a factor a value without an effect.
func Set[T any](factor *T, neutral T) func() func() {
	return func() func() {
		tuned := *factor
		*factor = neutral
		return func() { *factor = tuned }
	}
}

// Run runs each load on virtual time, with its factor and without it. The factor must prevent over a quarter of the harm.
// Each variable that file declares under the comment "The tuned factors" needs a case. No test may run in parallel.
func Run(t *testing.T, file string, cases []Case) {
	t.Helper()
	var covered []string
	for _, c := range cases {
		covered = append(covered, c.Factor)
		t.Run(c.Factor, func(t *testing.T) {
			with := harm(t, c)
			defer c.Off()()
			without := harm(t, c)
			t.Logf("the harm with and without it: %.4g, %.4g", with, without)
			require.Less(t, with, 0.75*without)
		})
	}
	require.ElementsMatch(t, factors(t, file), covered)
}

func harm(t *testing.T, c Case) (harm float64) {
	synctest.Test(t, func(t *testing.T) {
		harm = c.Load(t)
		<-time.After(time.Hour) // the load's timers end
	})
	return harm
}

func factors(t *testing.T, file string) (names []string) {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ParseComments)
	require.NoError(t, err)
	for _, declaration := range parsed.Decls {
		if block, ok := declaration.(*ast.GenDecl); ok && strings.HasPrefix(block.Doc.Text(), "The tuned factors") {
			for _, spec := range block.Specs {
				for _, name := range spec.(*ast.ValueSpec).Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	return names
}
