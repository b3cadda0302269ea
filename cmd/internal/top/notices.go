package top

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/ring/concern"
)

// notice is a state of the cluster that its health does not show, or does not explain.
type notice struct {
	name, kind, text string
	style            style
}

// notices returns the worst first: what partitions wait for, the problems, whether the cluster refuses writes, and the warnings.
func notices(s *Snapshot) (all []notice) {
	c := s.Cluster.Value
	for _, w := range c.Waits {
		all = append(all, notice{"waiting", "not_serving", sanitize(w.Reason), bad})
	}
	var warnings []notice
	for i := range c.Concerns {
		switch one := &c.Concerns[i]; {
		case one.Degrades:
			all = append(all, notice{"problem", sanitize(one.Kind), sanitize(one.Reason), bad})
		case one.Kind != string(concern.ReadOnly) || !c.ReadOnly:
			warnings = append(warnings, notice{"warning", sanitize(one.Kind), sanitize(one.Reason), warn})
		}
	}
	switch standby := c.Standby; {
	case standby != nil && !standby.Moment.IsZero():
		all = append(all, notice{"standby", "standby", output.Duration(max(s.Now.Sub(standby.Moment), 0)) + " behind, read-only", accent})
	case standby != nil:
		all = append(all, notice{"standby", "standby", "loading, read-only", accent})
	case c.ReadOnly:
		all = append(all, notice{"writes", "read-only", "refused: the cluster is read-only", warn})
	}
	return append(all, warnings...)
}

// noticeLines takes at most an eighth of the screen. Its last line names the kinds of the notices without room.
func noticeLines(s *Snapshot, o *Options) (lines []line) {
	all, room := notices(s), max(2, o.Height/8)
	for i, n := range all {
		if i == room-1 && len(all) > room {
			var kinds []string
			for _, rest := range all[i:] {
				if !slices.Contains(kinds, rest.kind) {
					kinds = append(kinds, rest.kind)
				}
			}
			text := fmt.Sprintf("%d more in kring status: %s", len(all)-i, strings.Join(kinds, ", "))
			return append(lines, append(headerLabel(""), span{text, n.style}).truncate(o.Width))
		}
		lines = append(lines, append(headerLabel(n.name), span{n.text, n.style}).truncate(o.Width))
	}
	return lines
}
