package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/config"
)

// TestUnitsOfDeploy checks that the systemd units in deploy/ start existing commands with existing flags, and that the
// commands read the settings beside the units.
func TestUnitsOfDeploy(t *testing.T) {
	units, err := filepath.Glob("../../deploy/systemd/*.service")
	require.NoError(t, err)
	started := map[string]bool{}
	for _, unit := range units {
		b, err := os.ReadFile(unit)
		require.NoError(t, err)
		_, line, found := strings.Cut(string(b), "\nExecStart=/usr/local/bin/kring ")
		require.True(t, found, "%s starts no kring", unit)
		line, _, _ = strings.Cut(line, "\n")
		line = strings.Replace(line, "/etc/kring/kring.yaml", "../../deploy/kring.yaml", 1)
		command, args, err := newRoot().Find(strings.Fields(line))
		require.NoError(t, err)
		started[command.Name()] = true
		require.NoError(t, command.ParseFlags(args), unit)
		require.NoError(t, config.Apply(command, func(string) (string, bool) { return "", false }), unit)
		if target := command.Flags().Lookup("backup-target"); target != nil {
			if command.Name() == "restore" { // the follower only reads, and its target is that of another cluster
				require.Contains(t, string(b), "KRING_BACKUP_TARGET")
				continue
			}
			require.Contains(t, string(b), "\nStateDirectory="+strings.TrimPrefix(target.Value.String(), "/var/lib/")+"\n")
			continue
		}
		join, err := command.Flags().GetStringSlice("join")
		require.NoError(t, err)
		require.Len(t, join, 3, "%s: the settings for all services do not reach it", unit)
		id, err := command.Flags().GetString("id")
		require.NoError(t, err)
		require.Regexp(t, "^[cng]1$", id, "%s: the settings for this service do not reach it", unit)
	}
	require.Equal(t, map[string]bool{"coordinator": true, "node": true, "gateway": true, "backup": true, "restore": true}, started)
}

// TestSettingsOfDeployFindTheBackups: the commands that read backups use the target of the timer.
func TestSettingsOfDeployFindTheBackups(t *testing.T) {
	for _, line := range []string{"backup list", "backup verify", "restore"} {
		command, _, err := newRoot().Find(strings.Fields(line))
		require.NoError(t, err)
		require.NoError(t, command.ParseFlags([]string{"--config", "../../deploy/kring.yaml"}))
		require.NoError(t, config.Apply(command, func(string) (string, bool) { return "", false }))
		require.Equal(t, "/var/lib/kring-backup", command.Flags().Lookup("backup-target").Value.String(), line)
	}
}

// TestSectionsReachSubcommands also has the flags that exclude each other outside kring bench.
func TestSectionsReachSubcommands(t *testing.T) {
	for _, test := range []struct{ file, line, flag, want string }{
		{"rebalance: {addr: theirs}", "rebalance pause", "addr", "[theirs]"},
		{"backup: {keep: 9, prune: {keep: 3}}", "backup prune", "keep", "3"},
		{"{identity: admin.pem, coordinator: {identity: own.pem}}", "coordinator backup", "identity", "admin.pem"},
		{"backup: {encrypt-to: key}", "backup --no-encryption", "", "give one of them"},
		{"backup: {keep: 2, dry-run: true}", "backup", "", "backup has no flag --dry-run"},
		{"ttl: 1m", "put --expires 2030-01-31T18:00:00Z", "ttl", "0s"},
		{"yes: true", "recover --dry-run", "yes", "false"},
		{"dry-run: true", "recover --yes", "", "give one of them"},
		{"del: {prefix: a}", "del", "", "only the command line can set --prefix"},
	} {
		command, args, err := newRoot().Find(strings.Fields(test.line))
		require.NoError(t, err)
		require.NoError(t, command.ParseFlags(append(args, "--config", clitest.File(t, "kring.yaml", test.file))))
		err = config.Apply(command, func(string) (string, bool) { return "", false })
		if test.flag == "" {
			require.ErrorContains(t, err, test.want, test.file)
			continue
		}
		require.NoError(t, err, test.file)
		require.Equal(t, test.want, command.Flags().Lookup(test.flag).Value.String(), test.file)
	}
}
