package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/datadir"
)

// TestSalvageLeavesOtherDirectoriesAlone: after a wrong FROM or TO, both are unchanged, and the error does not advise
// deleting either.
func TestSalvageLeavesOtherDirectoriesAlone(t *testing.T) {
	for name, test := range map[string]struct {
		from, to []string // files in the directory; nil: it does not exist
		reason   string
	}{
		"from a coordinator":  {[]string{"coordinator.json", "log"}, nil, "data directory of a coordinator"},
		"from the parent":     {[]string{"n1"}, nil, "holds no data of a node"},
		"from a missing name": {nil, nil, "holds no data of a node"},
		"to a used directory": {[]string{"data", "log"}, []string{"IDENTITY"}, "is not empty"},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := filepath.Join(t.TempDir(), "from"), filepath.Join(t.TempDir(), "to")
			content := map[string][]string{from: test.from, to: test.to}
			for dir, names := range content {
				for _, name := range names {
					require.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
				}
			}
			code, _, stderr := kring("recover", "salvage", from, to, "--id", "saved")
			require.Equal(t, exit.Failed, code)
			require.Contains(t, stderr, test.reason)
			require.NotContains(t, stderr, "delete")
			for dir, before := range content {
				after, err := datadir.ListNames(dir)
				require.NoError(t, err)
				require.ElementsMatch(t, before, after)
			}
		})
	}
}
