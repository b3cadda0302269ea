package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
)

// PrimariesText says in which zones the primaries should be, and how many are elsewhere.
func PrimariesText(p *api.Primaries) string {
	if len(p.Zones) == 0 {
		return "may be in any zone"
	}
	text := "prefer " + output.Printable(strings.Join(p.Zones, ", then "))
	if p.Outside == 0 {
		return text + "; all are in " + output.Printable(p.Zones[0])
	}
	return fmt.Sprintf("%s; %d outside %s, %d about to move", text, p.Outside, output.Printable(p.Zones[0]), p.Moving)
}

// NodeNames returns the nodes of replicas, separated by spaces.
func NodeNames(replicas []api.Replica) string {
	nodes := make([]string, len(replicas))
	for i, r := range replicas {
		nodes[i] = r.Node
	}
	return strings.Join(nodes, " ")
}

// ProgramName returns how to call this binary from the current directory, as a word for commands that users copy.
func ProgramName() string {
	name := os.Args[0]
	if !filepath.IsAbs(name) {
		return wording.ShellWord(name)
	}
	here, err := os.Getwd()
	if err != nil {
		return wording.ShellWord(name)
	}
	if short, err := filepath.Rel(here, name); err == nil && !strings.HasPrefix(short, "..") && strings.Contains(short, "/") {
		return wording.ShellWord(short)
	}
	return wording.ShellWord(name)
}
