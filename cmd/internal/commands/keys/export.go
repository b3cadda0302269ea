package keys

import (
	"context"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/records/exporter"
	"github.com/kringdb/kring/cmd/internal/rest"
)

const exportHelp = `Write all keys that begin with PREFIX, or all keys, with their values: one JSON object
on each line, in byte order. kring import reads this format. A stream of Redis, or a collection that exceeds one value,
takes several lines.

The export has the keys of one moment at its end, with whole transactions. If nodes or gateways fail, it waits and
continues. Its first line has the field "keys":0, and its last line has their number there, so kring import refuses
an export that has failed. An export without keys consists of the line of --summary.

With --file, the file appears once it is complete, and only you can read it. Standard output, pipes and devices get
the keys as they arrive. A key that changes meanwhile gets another line at the end, with "op":"delete" if it is gone.`

const exportExamples = `  kring export --file all.ndjson
  kring export users/ --file users.ndjson
  kring export | gzip > all.ndjson.gz`

func newExport() *cobra.Command {
	var f cli.ClientFlags
	var file string
	var summary bool
	cmd := &cobra.Command{
		Use: "export [PREFIX]", Short: "Write keys and values to a file", Long: exportHelp, Example: exportExamples,
		Args: cli.RangeArgs(0, 1, "at most one PREFIX"),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, stdout := strings.Join(args, ""), cmd.OutOrStdout()
			return f.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
				p := newKeyProgress(cmd.ErrOrStderr(), 0)
				e := exporter.Export{
					Client: c, Timeout: f.Timeout, Prefix: []byte(prefix), Summary: summary, OnProgress: p.add,
				}
				err := cli.WriteFile(ctx, file, stdout, func(w io.Writer) (err error) {
					// Any file besides these two is the temporary one that will replace the path.
					if replacement, ok := w.(*os.File); ok && w != stdout && replacement.Name() != file {
						err = e.Save(ctx, replacement)
					} else {
						err = e.Stream(ctx, w)
					}
					p.finish(err)
					return err
				})
				if err == nil && p.keys == 0 {
					warnIfGlob(cmd.ErrOrStderr(), "export", prefix)
				}
				return err
			})
		},
	}
	f.RegisterWithTimeout(cmd, cli.WaitTimeout)
	cmd.Flags().StringVarP(&file, "file", "f", "", "write to this file, pipe or device; -: standard output")
	cmd.Flags().BoolVar(&summary, "summary", false, "end with a line that has only the number of keys")
	return cmd
}
