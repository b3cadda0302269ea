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
	// continuousBackupEvery is the default of --every for a continuous backup. A restore reads the segments of at most this time.
	continuousBackupEvery = time.Hour
	// A continuous backup that has failed tries again after this pause. It is short, because the continuous backup saves nothing meanwhile.
	continuousPause = time.Second
)

// runContinuous runs a continuous backup until a signal. Like repeat, it ends if it fails before it has begun. After a signal, it
// succeeds only if the target has the last writes.
func (f *keysBackupFlags) runContinuous(cmd *cobra.Command, args []string) error {
	signaled, stop := service.UntilSignal(cmd.Context())
	defer stop()
	var begun bool
	var told time.Time
	for {
		err := f.connected(cmd, args, func(_ context.Context, _ *cobra.Command, r *backupRun) error {
			defer r.end()
			o := backup.ContinuousOptions{TakeOptions: r.options, Every: f.every}
			o.OnBegin = func(cluster string) {
				begun, told = true, time.Time{}
				f.remember(cmd, cluster, r.target)
			}
			o.OnTaken = func(taken *backup.Taken, took time.Duration) {
				if err := f.printTaken(cmd, taken, took); err != nil {
					o.Say(fmt.Sprintf("a backup is complete, and its report is lost: %v", err))
				}
			}
			return backup.Continuous(signaled, r.cluster, r.target, o) // this context also has a signal from before this attempt
		})
		mustStop := signaled.Err() != nil || errors.Is(err, backup.ErrSuperseded)
		if err == nil || !begun || mustStop {
			return err
		}
		if time.Since(told) >= retryBackupAfter {
			told = time.Now()
			fmt.Fprintf(cmd.ErrOrStderr(), "kring: the continuous backup has stopped, and tries again every %s: %v\n", output.Span(continuousPause), err)
		}
		backoff.Pause(signaled, continuousPause)
	}
}

func (f *keysBackupFlags) abandon(cmd *cobra.Command, args []string) error {
	if err := output.Check(f.target.format, output.Table, output.JSON); err != nil {
		return exit.With(exit.Usage, err)
	}
	// The target may be gone, and its credentials too.
	locations := args
	if len(args) > 0 {
		if place, err := target.Parse(args[0], true); err == nil {
			locations = []string{place.String(), args[0]}
		}
	}
	return f.client.Session(cmd, func(ctx context.Context, c *rest.Client) error {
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
