package inspect

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/cmd/internal/top"
)

const topHelp = `Watch the cluster: each node's bytes and load against its share, heavy partitions, client latency, operations with
progress, moves with rate and remaining time, busy keys, and the newest events. The display needs 80 columns and 24
lines. A wider one shows more.
Keys: q quits, p pauses or resumes moves (after a question), h shows help.

If a gateway of --addr fails, the command shows that and asks the next one.

Without a terminal, or with --count, the command prints a block of plain lines every --interval. The first word of
each line names its subject. The exit code is 1 if no gateway answers for the last of --count blocks.`

// Defaults and bounds of kring top.
const (
	topInterval    = time.Second
	topMinInterval = 100 * time.Millisecond
	topTimeout     = 2 * time.Second
)

func newTop() *cobra.Command {
	var (
		flags    cli.ClientFlags
		interval time.Duration
		count    int
	)
	cmd := &cobra.Command{
		Use:     "top",
		Short:   "Watch the cluster live",
		Long:    topHelp,
		Example: "  kring top\n  kring top --addr http://10.0.0.1:8080,http://10.0.0.2:8080\n  kring top --interval 10s >>cluster.log\n  kring top --count 1",
		Args:    cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case interval < topMinInterval:
				return exit.Usagef("--interval %s: at least %s", interval, topMinInterval)
			case count < 0:
				return exit.Usagef("--count %d: must not be negative", count)
			case flags.Timeout <= 0:
				return exit.Usagef("--timeout %s: must be above 0", flags.Timeout)
			}
			options, err := rest.ReadOptions(flags.CA, flags.TokenFile)
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			w, err := top.NewWatcher(top.Config{Addresses: flags.Addresses, Options: options, Interval: interval, Timeout: flags.Timeout})
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			ctx, stop := service.SignalContext(cmd.Context())
			defer stop()
			watching, end := context.WithCancel(ctx)
			ended := make(chan struct{})
			go func() { defer close(ended); w.Run(watching) }()
			defer func() { end(); <-ended }()
			if count > 0 || !isScreen(cmd.OutOrStdout()) {
				return top.Print(ctx, w, cmd.OutOrStdout(), interval, count)
			}
			return top.Screen(ctx, w, cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
	flags.RegisterWithTimeout(cmd, topTimeout)
	cmd.Flags().Lookup("timeout").Usage = "how long to wait for an answer"
	cmd.Flags().DurationVar(&interval, "interval", topInterval, "how often to ask")
	cmd.Flags().IntVar(&count, "count", 0, "end after this many blocks of plain lines; 0: never")
	return cmd
}

// isScreen reports whether w is a terminal that can be drawn on.
func isScreen(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(f.Fd()) && os.Getenv("TERM") != "dumb"
}
