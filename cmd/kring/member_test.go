package main

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/identity"
)

// TestIDOfADirectory: a machine may get another name. Its members keep their IDs, unless --id names another one.
func TestIDOfADirectory(t *testing.T) {
	for name, test := range map[string]struct {
		args       []string
		kept, want string
	}{
		"first start":                    {nil, "", cli.HostName()},
		"the machine was renamed":        {nil, "web-17", "web-17"},
		"an explicit ID is compared":     {[]string{"--id", "n2"}, "web-17", "n2"},
		"also if it is the default's":    {[]string{"--id", cli.HostName()}, "web-17", cli.HostName()},
		"an explicit ID, an empty place": {[]string{"--id", "n2"}, "", "n2"},
	} {
		t.Run(name, func(t *testing.T) {
			var flags memberFlags
			cmd := &cobra.Command{Use: "node"}
			flags.register(cmd, nodeGossip)
			require.NoError(t, cmd.ParseFlags(test.args))
			common, err := flags.commonConfig(cmd, identity.Node, func() (string, error) { return test.kept, nil })
			require.NoError(t, err)
			require.Equal(t, test.want, common.ID)
		})
	}
}
