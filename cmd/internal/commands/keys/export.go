package keys

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/progress"
)

const exportHelp = `Write all keys that begin with PREFIX, or all keys, with their values: one JSON object on each line, in byte order. kring
import reads this format. A stream of Redis, or a collection that exceeds one value, takes several lines.

Keys that change during the export may be in their old or new state, or missing. If nodes or gateways fail, the export
waits and continues. With --file, the file appears once it is complete. Pipes and devices get the lines as they come.`

func newExport() *cobra.Command {
	var f cli.ClientFlags
	var file string
	var summary bool
	cmd := &cobra.Command{
		Use: "export [PREFIX]", Short: "Write keys and values to a file", Long: exportHelp,
		Example: "  kring export > all.ndjson\n  kring export users/ --file users.ndjson\n  kring export | gzip > all.ndjson.gz",
		Args:    cli.RangeArgs(0, 1, "at most one PREFIX"),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix := strings.Join(args, "")
			return f.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
				p := newKeyProgress(cmd.ErrOrStderr(), 0)
				err := cli.WriteFile(ctx, file, cmd.OutOrStdout(), func(w io.Writer) error {
					err := export(ctx, c, f.Timeout, []byte(prefix), w, p)
					p.finish(err)
					if err == nil && summary {
						_, err = fmt.Fprintf(w, "{\"complete\":true,\"keys\":%d}\n", p.keys)
					}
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
	cmd.Flags().BoolVar(&summary, "summary", false, "end with a line that has the number of keys: without it, the lines are not complete")
	return cmd
}

func export(ctx context.Context, c *rest.Client, timeout time.Duration, prefix []byte, w io.Writer, p *keyProgress) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := fmt.Errorf("nothing arrived for %s (--timeout allows more)", timeout)
	silence := time.AfterFunc(timeout, func() { cancel(late) })
	defer silence.Stop()
	retries := rest.NewRetrier(timeout)
	// While the reader of the export pauses, nothing can arrive, and no time runs.
	out := bufio.NewWriterSize(writerFunc(func(text []byte) (int, error) {
		silence.Stop()
		n, err := w.Write(text)
		retries.RecordSuccess()
		silence.Reset(timeout)
		return n, err
	}), 256<<10)
	job := progress.WithListener(ctx, func() { silence.Reset(timeout) })
	err := c.Export(job, prefix, func(line []byte) error {
		retries.RecordSuccess()
		keys := uint64(1)
		if rest.IsNonFinalPart(line) {
			keys = 0
		}
		p.add(keys, int64(len(line)))
		_, err := out.Write(line)
		return err
	}, func() bool { return retries.WaitForRetry(ctx) })
	return cmp.Or(err, out.Flush())
}

// writerFunc is a function that implements io.Writer.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(text []byte) (int, error) { return f(text) }
