package browser

import (
	_ "embed" // for axe-core
	"fmt"
)

// axeCore checks the accessibility of pages for keyboard and screen-reader users. It is version 4.14.2 of npm's
// axe-core, unchanged.
//
//go:embed axe-core/axe.min.js
var axeCore string

// Audit returns all findings of axe-core in the current page.
func (p *Page) Audit() []string {
	p.t.Helper()
	p.Eval("(() => { if (!window.axe) { "+axeCore+" } })()", nil)
	var findings []struct {
		ID    string
		Help  string
		Nodes []struct{ HTML, FailureSummary string }
	}
	p.Eval("axe.run().then(r => r.violations)", &findings)
	var list []string
	for _, f := range findings {
		for _, n := range f.Nodes {
			list = append(list, fmt.Sprintf("%s: %s: %s: %s", f.ID, f.Help, n.HTML, n.FailureSummary))
		}
	}
	return list
}
