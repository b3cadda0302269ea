package txn

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var rewrite = flag.Bool("rewrite", false, "replace the output in testdata/*.txt")

// TestTranscripts runs the commands of each transcript, and compares what the partitions do with its indented lines.
// README.md explains the notation.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			want, err := os.ReadFile(file)
			require.NoError(t, err)
			r := newRig(t)
			for line := range strings.Lines(string(want)) {
				if !strings.HasPrefix(line, " ") {
					r.text.WriteString(line)
				}
				if command, ok := strings.CutPrefix(line, "> "); ok {
					r.do(strings.TrimSpace(command))
				}
			}
			got := r.text.String()
			r.requireEmpty()
			if *rewrite {
				require.NoError(t, os.WriteFile(file, []byte(got), 0o644))
				return
			}
			require.Equal(t, string(want), got, "run go test ./node/txn -run Transcripts -rewrite, and read the difference")
		})
	}
}
