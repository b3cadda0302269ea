package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/backoff"
)

const (
	// streamBackupEvery is the default of --every for a stream. A restore reads the segments of at most this time.
	streamBackupEvery = time.Hour
	// A stream that has failed tries again after these pauses. They are short, because it saves nothing meanwhile.
	firstStreamPause, longestStreamPause = time.Second, 10 * time.Second
)

// stream runs a continuous backup until a signal. Like repeat, it ends if it fails before it has begun.
func (f *keysBackupFlags) stream(cmd *cobra.Command, args []string) error {
	signaled, stop := service.UntilSignal(cmd.Context())
	defer stop()
	wait, begun := backoff.Backoff{Base: firstStreamPause, Max: longestStreamPause}, false
	for {
		began, interrupted := time.Now(), false
		err := f.connected(cmd, args, func(ctx context.Context, _ *cobra.Command, r *backupRun) error {
			defer r.end()
			o := backup.StreamOptions{TakeOptions: r.options, Every: f.every}
			o.OnBegin = func(cluster string) {
				begun = true
				f.remember(cmd, cluster, r.target)
			}
			o.OnTaken = func(taken *backup.Taken, took time.Duration) {
				if err := f.printTaken(cmd, taken, took); err != nil {
					o.Say(fmt.Sprintf("a backup is complete, and its report is lost: %v", err))
				}
			}
			err := backup.Stream(ctx, r.cluster, r.target, o)
			interrupted = ctx.Err() != nil // ctx receives the signal too, and may end before signaled
			return err
		})
		switch {
		case begun && (interrupted || signaled.Err() != nil):
			return nil
		case !begun || errors.Is(err, backup.ErrSuperseded):
			return err
		case time.Since(began) > retryBackupAfter:
			wait.Reset()
		}
		pause := wait.Exact()
		fmt.Fprintf(cmd.ErrOrStderr(), "kring: the stream has stopped, and the next attempt is in %s: %v\n", output.Span(pause), err)
		if !backoff.Pause(signaled, pause) {
			return nil
		}
	}
}

func (f *keysBackupFlags) forgetStream(cmd *cobra.Command) error {
	if err := output.Check(f.target.format, output.Table, output.JSON); err != nil {
		return exit.With(exit.Usage, err)
	}
	return f.client.session(cmd, func(ctx context.Context, c *rest.Client) error {
		switch expected, err := backup.AbandonStream(ctx, f.client.backups(c, 1)); {
		case err != nil:
			return err
		case !expected:
			return exit.With(exit.NotFound, errors.New("the cluster expects no continuous backup"))
		}
		return f.target.print(cmd.OutOrStdout(), map[string]any{"abandoned": true}, "the cluster no longer expects a continuous backup; its files stay")
	})
}
