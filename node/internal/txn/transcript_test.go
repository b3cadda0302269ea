package txn

import (
	"strings"
	"testing"

	"github.com/kringdb/kring/internal/testkit/golden"
)

// TestTranscripts runs the commands of each transcript, and compares what the partitions do with its indented lines.
// README.md explains the notation.
func TestTranscripts(t *testing.T) {
	golden.Scripts(t, "testdata/*.txt", func(t *testing.T, out *strings.Builder) func(string) {
		r := newRig(t)
		r.text = out
		t.Cleanup(r.requireEmpty)
		return func(command string) { r.do(command) }
	})
}
