package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/backoff"
)

const keysBackupHelp = `Save all keys and values as of one moment, while clients keep working. TARGET is a directory or s3://BUCKET/PREFIX. The
first backup is full; later ones add what has changed. After an interruption, the same command resumes.

S3 credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from ~/.aws and AWS_PROFILE. A token needs
--read ''. The limits of 'kring rebalance' apply: the backup slows down when client latency rises.

  kring backup              all keys at one moment, for 'kring restore'
  kring export              keys as JSON for other programs; no single moment
  kring coordinator backup  members, partition map and tokens; no keys`

// retryBackupAfter is the longest wait of --every after a failure.
const retryBackupAfter = time.Minute

type keysBackupFlags struct {
	client clientFlags
	target targetFlags
	take   backup.TakeOptions
	every  time.Duration
}

func newKeysBackup() *cobra.Command {
	var f keysBackupFlags
	cmd := &cobra.Command{
		Use: "backup TARGET", Short: "Back up all keys as of one moment", Long: keysBackupHelp,
		Example: "  kring backup /mnt/backups/kring\n  kring backup s3://backups/kring --every 1h --keep 48",
		Args:    arguments(0, 1, "one TARGET"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.take.Keep < 0 || f.every < 0 {
				return exit.Usagef("--keep and --every must not be negative")
			}
			if len(args) > 0 && looksLikeCommand(args[0]) {
				return exit.Usagef("%q is no command: there are 'kring backup list', 'kring backup verify' and 'kring restore'; for a directory, write ./%[1]s", args[0])
			}
			t, err := f.target.open(args, f.client.timeout)
			if err != nil {
				return err
			}
			return f.client.session(cmd, func(ctx context.Context, c *rest.Client) error {
				return f.repeat(ctx, cmd, c.Backups(f.client.timeout, f.target.parallel), t)
			})
		},
	}
	f.client.registerWith(cmd, waitTimeout)
	f.target.register(cmd)
	cmd.Flags().DurationVar(&f.every, "every", 0, "keep running, and begin a backup at this interval")
	cmd.Flags().IntVar(&f.take.Keep, "keep", 0, "delete all but this many complete backups (default: keep all)")
	cmd.Flags().BoolVar(&f.take.Full, "full", false, "use no file of an earlier backup")
	cmd.AddCommand(newBackupList(), newBackupVerify())
	return cmd
}

// looksLikeCommand keeps a mistyped command from starting a backup into a directory of that name.
func looksLikeCommand(word string) bool {
	commands := []string{"list", "verify", "restore", "status", "help", "create"}
	return !strings.Contains(word, "/") && (slices.Contains(commands, word) || len(config.Similar(word, commands[:2])) > 0)
}

// repeat ends if the first backup fails, because the cause is then probably a wrong setting. It retries later ones.
func (f *keysBackupFlags) repeat(ctx context.Context, cmd *cobra.Command, c backup.Cluster, t target.Target) error {
	for first := true; ; first = false {
		began := time.Now()
		err := f.once(ctx, cmd, c, t)
		if f.every == 0 || err != nil && (first || ctx.Err() != nil) {
			return err
		}
		wait := f.every - time.Since(began)
		if err != nil {
			wait = min(f.every, retryBackupAfter)
			fmt.Fprintf(cmd.ErrOrStderr(), "kring: a backup has failed, and the next attempt is in %s: %v\n", output.Span(wait), err)
		}
		if !backoff.Pause(ctx, wait) {
			return nil
		}
	}
}

func (f *keysBackupFlags) once(ctx context.Context, cmd *cobra.Command, c backup.Cluster, t target.Target) error {
	began := time.Now()
	ctx, common, end := f.target.begin(ctx, cmd.ErrOrStderr())
	f.take.Common = common
	taken, failure := backup.Take(ctx, c, t, f.take)
	end()
	if taken == nil {
		return failure
	}
	if f.target.format == output.JSON {
		return errors.Join(failure, output.Write(cmd.OutOrStdout(), taken))
	}
	text := fmt.Sprintf("%s backup of %s is complete: %s added in %s", taken.Kind, backup.Stamp(taken.Moment),
		output.Size(uint64(taken.NewBytes)), time.Since(began).Round(10*time.Millisecond))
	if taken.Deleted > 0 {
		text += fmt.Sprintf("; old backups deleted: %d", taken.Deleted)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
	return errors.Join(failure, err)
}
