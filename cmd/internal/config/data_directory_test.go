package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/datadir"
)

// TestRolesShareADirectorySetting: "data" at the top level of the file applies to a coordinator and a node.
func TestRolesShareADirectorySetting(t *testing.T) {
	base := t.TempDir()
	file := filepath.Join(t.TempDir(), "kring.yaml")
	set := func(text string) { require.NoError(t, os.WriteFile(file, []byte(text), 0o600)) }
	directory := func(role datadir.Role, args ...string) string {
		var data string
		root := &cobra.Command{Use: "kring", SilenceErrors: true, SilenceUsage: true}
		root.PersistentFlags().String(FileFlag, file, "")
		for _, r := range []datadir.Role{datadir.Coordinator, datadir.Node} {
			cmd := &cobra.Command{Use: string(r), RunE: func(cmd *cobra.Command, _ []string) error {
				return Apply(cmd, func(string) (string, bool) { return "", false })
			}}
			cmd.Flags().StringVar(&data, "data", "", "")
			MarkDataDirectory(cmd.Flags(), "data", r)
			root.AddCommand(cmd)
		}
		root.SetArgs(append([]string{string(role)}, args...))
		require.NoError(t, root.Execute())
		return data
	}
	set("data: " + base + "\n")
	require.Equal(t, filepath.Join(base, "coordinator"), directory(datadir.Coordinator))
	require.Equal(t, filepath.Join(base, "node"), directory(datadir.Node))
	require.Equal(t, base, directory(datadir.Node, "--data", base), "a flag applies to one member")

	require.NoError(t, os.WriteFile(filepath.Join(base, "coordinator.json"), nil, 0o600))
	require.Equal(t, base, directory(datadir.Coordinator), "it has used this directory before")
	require.Equal(t, filepath.Join(base, "node"), directory(datadir.Node))

	set("node:\n  data: " + base + "\n")
	require.Equal(t, base, directory(datadir.Node), "the setting of one role")
	require.Empty(t, directory(datadir.Coordinator))
}
