package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestFileWarnings(t *testing.T) {
	for file, want := range map[string]string{
		"zone: a\n":                    "",
		"---\nzone: a\n---\n# later\n": "",
		"zone: a$b {c}\n":              "",
		"# ${ZONE}\nzone: a\n":         "",
		"zone: a\n---\nzone: b\n":      "line 3: only the first YAML document counts",
		"zone: a\n---\n---\nzone: b\n": "line 4: only the first",
		"zone: a\n---\nzone: [\n":      "line 3.*only the first",
		"\nzone: ${ZONE}\n":            `line 2: zone: \$\{ZONE} is used as it is.*KRING_ZONE`,
		"zone: 'r-${ZONE:-a}'\n":       `line 1: zone: \$\{ZONE:-a} is used`,
	} {
		path := filepath.Join(t.TempDir(), "kring.yaml")
		require.NoError(t, os.WriteFile(path, []byte(file), 0o600))
		cmd := &cobra.Command{Use: "kring"}
		cmd.Flags().String(FileFlag, path, "")
		cmd.Flags().String("zone", "", "")
		require.NoError(t, Apply(cmd, func(string) (string, bool) { return "", false }), file)
		if want == "" {
			require.Empty(t, Warnings(cmd), file)
			continue
		}
		require.Regexp(t, "^.*kring.yaml: .*"+want+".*$", strings.Join(Warnings(cmd), "\n"), file)
	}
}
