package inspect

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/diagnosis"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/wording"
)

const debugHelp = `Write a zip archive for a bug report. It has the cluster's status, events, operations and partition map. For each
member, it has the settings, recent log lines, metrics, goroutines, and profiles of CPU and memory. It has no names of
keys, and no values, tokens or identities. It names addresses, paths and the prefixes in your settings.

The gateway asks the coordinators and nodes, so you need to reach only gateways. On a cluster with tokens, you need that
of an administrator. If a member does not answer, the command still succeeds, and missing.txt in the archive says why.

The default for FILE is kring-debug-TIME.zip. If FILE is -, the archive goes to standard output.`

func newDebug() *cobra.Command {
	var (
		flags   cli.ClientFlags
		profile time.Duration
	)
	cmd := &cobra.Command{
		Use: "debug [FILE]", Short: "Collect logs, metrics and profiles of all members", Long: debugHelp,
		Example: "  kring debug\n  kring debug slow.zip --profile 20s\n  docker exec kring /kring debug - > debug.zip",
		Args:    cli.RangeArgs(0, 1, "at most FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := "kring-debug-" + time.Now().UTC().Format("20060102-150405") + ".zip"
			if len(args) > 0 && args[0] != "" {
				path = args[0]
			}
			switch {
			case profile < 0 || profile > diagnosis.MaxProfileDuration:
				return exit.Usagef("--profile %s: write 0s to %s", profile, diagnosis.MaxProfileDuration)
			case path == "-" && isScreen(cmd.OutOrStdout()):
				return exit.Usagef("the archive is not text: name a file, or redirect the output")
			}
			options, err := rest.ReadOptions(flags.CA, flags.TokenFile)
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			return flags.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
				return writeDiagnosis(ctx, cmd, path, diagnosis.Config{Gateway: c, Options: options, ProfileDuration: profile, Timeout: flags.Timeout})
			})
		},
	}
	flags.Register(cmd)
	cmd.Flags().Lookup("timeout").Usage = "how long to wait for each member, in addition to --profile"
	cmd.Flags().DurationVar(&profile, "profile", 5*time.Second, "duration of the CPU profiles; 0s: none")
	return cmd
}

func writeDiagnosis(ctx context.Context, cmd *cobra.Command, path string, c diagnosis.Config) error {
	c.Progress = func(line string) { fmt.Fprintln(cmd.ErrOrStderr(), output.Escape(line)) }
	var summary diagnosis.Summary
	err := cli.WriteFile(ctx, path, cmd.OutOrStdout(), func(w io.Writer) (err error) {
		summary, err = diagnosis.Collect(ctx, w, c)
		return err
	})
	if err != nil {
		return err
	}
	name := wording.ShellWord(path)
	if path == "-" {
		name = "the archive"
	}
	c.Progress(fmt.Sprintf("Wrote %s with %d of %d members.", name, summary.Answered, summary.Members))
	return nil
}
