package backup

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const backupReleaseHelp = `Release the last moment before a loss. A loss is a 'kring recover', or a rollback of disks. The target holds the last
MOMENT before it: pruning keeps that moment, and standbys stop there. 'kring status' and 'kring backup list' show it.
The time that 'kring recover' has printed works too.

First restore the keys that you need. After the release, pruning may delete the moment. Standbys load the source's
present state, and DELETE the keys that it lacks. No secret key is needed. The command updates the status of the
cluster at --addr. It needs that cluster only if no backup has followed the loss yet.`

func newBackupRelease() *cobra.Command {
	var f targetFlags
	cmd := &cobra.Command{
		Use: "release TARGET MOMENT", Short: "Let pruning and standbys delete the lost keys", Long: backupReleaseHelp,
		Example: "  kring backup release s3://backups/kring 2026-03-01T04:00:00.125Z", Args: cli.RangeArgs(1, 2, "a TARGET and a MOMENT"),
	}
	f.register(cmd)
	var client cli.ClientFlags
	client.RegisterWithTimeout(cmd, cli.WaitTimeout)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		moment, ok := parseDate(args[len(args)-1], zonedLayouts)
		if !ok {
			return exit.Usagef("%q is no MOMENT: give a held one from 'kring backup list', after the TARGET", args[len(args)-1])
		}
		t, err := f.openExisting(args[:len(args)-1], client.Timeout)
		if err != nil {
			return err
		}
		c, err := client.Open()
		if err != nil {
			return err
		}
		defer c.Close()
		ctx, common, end := f.beginOperation(cmd.Context(), cmd.ErrOrStderr())
		held, err := backup.Release(ctx, newBackupCluster(&client, c, f.parallel), t, common, moment)
		end()
		if errors.Is(err, archive.ErrNoBackup) {
			return exit.With(exit.NotFound, err)
		}
		if err != nil {
			return err
		}
		text := "released " + archive.FormatMoment(moment) + ": pruning may delete that moment, and standbys follow the loss"
		if !held {
			text = "the target does not hold " + archive.FormatMoment(moment) + "; a standby that has stopped there follows the loss"
		}
		return f.print(cmd.OutOrStdout(), map[string]any{"target": t.String(), "moment": moment.UTC(), "was_held": held}, text)
	}
	return cmd
}
