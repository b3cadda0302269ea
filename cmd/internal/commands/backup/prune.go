package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const backupPruneHelp = `Delete the backups in TARGET that no --keep flag keeps, and the files that no backup needs. Days, weeks and months are
those of UTC, and count only if they have a backup. The command works in a full target, and beside a running backup.
The seconds of a continuous backup stay for the whole time of --keep-within, and from the oldest backup of --keep on.
So does the earlier backup that they need.

The backup of an unfinished restore stays. So does the last moment before a loss, until 'kring backup release'.
Before the command deletes a backup, it reads enough of a remaining one to
know that the last intact backup stays. It needs no secret key.`

const backupDeleteHelp = `Delete the backup of one MOMENT from 'kring backup list', and the files that no other backup needs. Later increments stay
complete. The command refuses the last intact backup, a held one, and the backup of an unfinished restore.

The word unfinished as MOMENT deletes the backup that was interrupted.`

func registerRetention(cmd *cobra.Command, r *backup.Retention) {
	flags := cmd.Flags()
	flags.IntVar(&r.Last, "keep", 0, "keep this many of the newest complete backups")
	flags.DurationVar(&r.Within, "keep-within", 0, "keep the backups and seconds of this time before the newest backup, such as 2d")
	flags.IntVar(&r.Daily, "keep-daily", 0, "keep the newest backup of this many days")
	flags.IntVar(&r.Weekly, "keep-weekly", 0, "keep the newest backup of this many weeks")
	flags.IntVar(&r.Monthly, "keep-monthly", 0, "keep the newest backup of this many months")
}

// checkRetention also warns of a period that is probably a mistake. every is the interval of the schedule; 0: unknown.
func checkRetention(warnings io.Writer, r backup.Retention, every time.Duration) error {
	if min(r.Last, r.Daily, r.Weekly, r.Monthly) < 0 || r.Within < 0 {
		return exit.Usagef("the --keep flags must not be negative")
	}
	const units = "In a duration, m means minutes: for six months, write 180d"
	switch {
	case r.Within == 0:
	case r.Within < every:
		fmt.Fprintf(warnings, "warning: --keep-within %s is shorter than --every %s, so it keeps only the newest backup. %s\n",
			output.Duration(r.Within), output.Duration(every), units)
	case r.Within < time.Hour:
		fmt.Fprintf(warnings, "warning: --keep-within %s keeps less than an hour of backups. %s\n", output.Duration(r.Within), units)
	}
	return nil
}

// pruneFlags are the flags of the commands that delete backups.
type pruneFlags struct {
	client            cli.ClientFlags
	target            targetFlags
	dryRun, noCluster bool
}

func (f *pruneFlags) register(cmd *cobra.Command) {
	f.client.RegisterWithTimeout(cmd, cli.WaitTimeout)
	f.target.register(cmd)
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only say what would be deleted")
	cmd.Flags().BoolVar(&f.noCluster, "no-cluster", false, "do not ask the cluster for its unfinished restores; only those noted in TARGET count")
}

func newBackupPrune() *cobra.Command {
	var f pruneFlags
	var keep backup.Retention
	cmd := &cobra.Command{
		Use: "prune TARGET", Short: "Delete old backups", Long: backupPruneHelp, Args: cli.RangeArgs(0, 1, "one TARGET"),
		Example: "  kring backup prune DIR --keep-within 2d --keep-daily 14 --dry-run",
		RunE: func(cmd *cobra.Command, args []string) error {
			if keep.KeepsAll() {
				return exit.Usagef("say which backups stay: give --keep, --keep-within, --keep-daily, --keep-weekly or --keep-monthly")
			}
			if err := checkRetention(cmd.ErrOrStderr(), keep, 0); err != nil {
				return err
			}
			return f.run(cmd, args, func(ctx context.Context, c archive.Cluster, t target.Target, o archive.RunOptions) (*backup.PruneResult, error) {
				pruned, err := backup.Prune(ctx, c, t, o, keep, f.dryRun)
				if err == nil && pruned.Kept == 0 {
					err = fmt.Errorf("%s has %w", t, archive.ErrNoBackup)
				}
				return pruned, err
			})
		},
	}
	f.register(cmd)
	registerRetention(cmd, &keep)
	return cmd
}

func newBackupDelete() *cobra.Command {
	var f pruneFlags
	cmd := &cobra.Command{
		Use: "delete TARGET MOMENT", Aliases: []string{"del", "rm"}, Short: "Delete one backup", Long: backupDeleteHelp,
		Example: "  kring backup delete s3://backups/kring 2026-03-01T04:00:00.125Z", Args: cli.RangeArgs(1, 2, "a TARGET and a MOMENT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			text := args[len(args)-1]
			moment, ok := parseDate(text, zonedLayouts)
			if !ok && text != archive.Unfinished {
				return exit.Usagef("%q is no MOMENT: give one from 'kring backup list', after the TARGET", text)
			}
			return f.run(cmd, args[:len(args)-1], func(ctx context.Context, c archive.Cluster, t target.Target, o archive.RunOptions) (*backup.PruneResult, error) {
				if text == archive.Unfinished {
					return backup.DeleteUnfinished(ctx, t, o, f.dryRun)
				}
				return backup.Delete(ctx, c, t, o, moment, f.dryRun)
			})
		},
	}
	f.register(cmd)
	return cmd
}

func (f *pruneFlags) run(
	cmd *cobra.Command, args []string, prune func(context.Context, archive.Cluster, target.Target, archive.RunOptions) (*backup.PruneResult, error),
) error {
	t, err := f.target.openExisting(args, f.client.Timeout)
	if err != nil {
		return err
	}
	return f.client.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
		ctx, common, end := f.target.beginOperation(ctx, cmd.ErrOrStderr())
		cluster, err := f.cluster(ctx, c, common)
		pruned := new(backup.PruneResult)
		if err == nil {
			pruned, err = prune(ctx, cluster, t, common)
		}
		end()
		if errors.Is(err, archive.ErrNoBackup) {
			return exit.With(exit.NotFound, err)
		}
		if err != nil && len(pruned.Deleted) == 0 {
			return err
		}
		return errors.Join(err, f.target.print(cmd.OutOrStdout(), pruned, describePruned(pruned)))
	})
}

// cluster returns the cluster that knows of unfinished restores; nil if there is none.
func (f *pruneFlags) cluster(ctx context.Context, c *rest.Client, o archive.RunOptions) (archive.Cluster, error) {
	if f.noCluster {
		return nil, nil
	}
	cluster := newBackupCluster(&f.client, c, 1)
	ctx, cancel := context.WithTimeout(ctx, min(f.client.Timeout, 10*time.Second))
	defer cancel()
	switch _, err := cluster.UpdateNotes(ctx, &kringv1.NoteBackupRequest{}); {
	case errors.Is(err, rest.ErrUnreachable):
		o.Notify("no gateway answers, so only the restores that are noted in the target keep their backups")
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("cannot ask the cluster for its unfinished restores (--no-cluster continues without that): %w", err)
	}
	return cluster, nil
}

func describePruned(p *backup.PruneResult) string {
	deleted, freed := "deleted", "freed"
	if p.DryRun {
		deleted, freed = "would delete", "would free"
	}
	var text strings.Builder
	for _, moment := range p.Deleted {
		fmt.Fprintf(&text, "%s the backup of %s\n", deleted, archive.FormatMoment(moment))
	}
	fmt.Fprintf(&text, "%s %s in %s; backups that stay: %d", freed, output.Size(uint64(p.FreedBytes)), p.Target, p.Kept)
	return text.String()
}
