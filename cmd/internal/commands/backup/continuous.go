package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/backoff"
)

const (
	// defaultContinuousInterval is the default of --every for a continuous backup. A restore reads the segments of at most this time.
	defaultContinuousInterval = time.Hour
	// A continuous backup that has failed tries again after this pause. It is short, because the continuous backup saves nothing meanwhile.
	continuousRetryDelay = time.Second
)

// runContinuous runs a continuous backup until a signal. Like runPeriodically, it ends if it fails before it has
// begun. After a signal, it succeeds only if the target has the last writes.
func (f *keysBackupFlags) runContinuous(cmd *cobra.Command, args []string) error {
	signaled, stop := service.SignalContext(cmd.Context())
	defer stop()
	var begun bool
	var lastWarning time.Time
	for {
		err := f.withBackupRun(cmd, args, func(_ context.Context, _ *cobra.Command, r *backupRun) error {
			defer r.endProgress()
			o := backup.ContinuousOptions{TakeOptions: r.options, BackupInterval: f.interval}
			o.OnBegin = func(cluster string) {
				begun, lastWarning = true, time.Time{}
				f.recordTargetUse(cmd, cluster, r.target)
			}
			o.OnBackupDone = func(taken *backup.TakeResult, took time.Duration) {
				if err := f.printResult(cmd, taken, took); err != nil {
					o.Notify(fmt.Sprintf("a backup is complete, and its report is lost: %v", err))
				}
			}
			return backup.Continuous(signaled, r.cluster, r.target, o) // this context also has a signal from before this attempt
		})
		mustStop := signaled.Err() != nil || errors.Is(err, backup.ErrSuperseded)
		if err == nil || !begun || mustStop {
			return err
		}
		if time.Since(lastWarning) >= backupRetryDelay {
			lastWarning = time.Now()
			fmt.Fprintf(cmd.ErrOrStderr(), "kring: the continuous backup has stopped, and tries again every %s: %v\n", output.Duration(continuousRetryDelay), err)
		}
		backoff.Sleep(signaled, continuousRetryDelay)
	}
}

func (f *keysBackupFlags) abandon(cmd *cobra.Command, args []string) error {
	if err := output.CheckFormat(f.target.format, output.Table, output.JSON); err != nil {
		return exit.With(exit.Usage, err)
	}
	// The target may be gone, and its credentials too.
	locations := args
	if len(args) > 0 {
		if place, err := target.Parse(args[0], true); err == nil {
			locations = []string{place.String(), args[0]}
		}
	}
	return f.client.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
		switch err := backup.AbandonContinuous(ctx, newBackupCluster(&f.client, c, 1), locations...); {
		case errors.Is(err, backup.ErrNoContinuous):
			return exit.With(exit.NotFound, err)
		case errors.Is(err, backup.ErrWhichTarget):
			return exit.With(exit.Usage, err)
		case err != nil:
			return err
		}
		return f.target.print(cmd.OutOrStdout(), map[string]any{"abandoned": true}, "the cluster no longer expects this continuous backup; its files stay")
	})
}
