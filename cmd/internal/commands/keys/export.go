package keys

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/records/exporter"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/wording"
)

const exportHelp = `Write all keys that begin with PREFIX, or all keys, with their values: one JSON object
on each line, in byte order. kring import reads this format. A stream of Redis, or a collection that exceeds one value,
takes several lines.

The export has the keys of one moment at its end, with whole transactions. If nodes or gateways fail, it waits and
continues. Its first line has the field "keys":0, and its last line has their number there, so kring import refuses
an export that has failed. An export without keys consists of the line of --summary.

With --file, the file appears once it is complete, and only you can read it. A pipe, a device or the end of another
file gets the keys as they arrive. There, a key that changes meanwhile gets another line at the end, with "op":"delete"
if it is gone.`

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
					} else if redirected, ok := openRedirection(w, cmd.ErrOrStderr()); ok {
						err = errors.Join(e.Save(ctx, redirected), redirected.reader.Close())
					} else {
						return streamExport(ctx, &e, w, p)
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

// streamExport writes an export that cannot be corrected in place, and says so if that has mattered.
func streamExport(ctx context.Context, e *exporter.Export, w io.Writer, p *keyProgress) error {
	corrected, err := e.Stream(ctx, w)
	p.finish(err)
	if err == nil && corrected > 0 {
		p.Println(fmt.Sprintf("the last lines are those of %s that changed during the export, and replace earlier "+
			"ones: --file writes each key once", wording.Plural(corrected, "key")))
	}
	return err
}

// redirection is a file that the shell has opened only for writing, as in kring export > FILE.
type redirection struct {
	*os.File
	reader *os.File
}

// ReadAt implements io.ReaderAt.
func (r redirection) ReadAt(p []byte, offset int64) (int, error) { return r.reader.ReadAt(p, offset) }

// openRedirection returns w if it is an empty regular file that only the export writes, and that it may read. The
// caller closes the reader.
func openRedirection(w, stderr io.Writer) (_ redirection, ok bool) {
	f, ok := w.(*os.File)
	if !ok {
		return redirection{}, false
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() > 0 {
		return redirection{}, false
	}
	if messages, ok := stderr.(*os.File); ok {
		if other, err := messages.Stat(); err == nil && os.SameFile(info, other) {
			return redirection{}, false
		}
	}
	if flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0); err != nil || flags&unix.O_APPEND != 0 {
		return redirection{}, false
	}
	reader, err := os.Open(fmt.Sprint("/dev/fd/", f.Fd())) // Linux reopens the file; macOS refuses
	return redirection{File: f, reader: reader}, err == nil
}
