package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/jsontext"
)

const backupChangesHelp = `Show when keys were written and deleted, from the files of 'kring backup --continuous'. A row counts the keys that have
changed between two saved moments. To undo its changes, give BEFORE to 'kring restore --at'.

Between two moments, only the last change of a key counts. An expiry counts as a delete. No cluster is needed. With
-o json, each row is one line. The exit code is 3 if no such key has changed.`

const backupChangesExamples = `  kring backup changes s3://backups/kring --prefix users/ --deletes --since 2h
  kring backup changes DIR --key users/7 --since 2026-03-01T04:00`

// changeLayout has fixed widths, because rows are printed while the continuous backup is read.
const changeLayout = "%-24s  %-24s  %7v  %7v  %s\n"

type backupChangesFlags struct {
	target                    targetFlags
	prefix, key, since, until string
	deletes, eachKey          bool
	timeout                   time.Duration
}

func newBackupChanges() *cobra.Command {
	var f backupChangesFlags
	cmd := &cobra.Command{
		Use: "changes TARGET", Short: "Show when keys were written and deleted", Long: backupChangesHelp, Example: backupChangesExamples,
		Args: cli.RangeArgs(0, 1, "one TARGET"), RunE: f.run,
	}
	f.target.register(cmd)
	f.target.secret.register(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.prefix, "prefix", "", "show only the keys that begin with this")
	flags.StringVar(&f.key, "key", "", "show only this key")
	flags.StringVar(&f.since, "since", "1h", "begin at this time or age; see 'kring restore --at'")
	flags.StringVar(&f.until, "until", "0s", "end at this time or age")
	flags.BoolVar(&f.deletes, "deletes", false, "show only deletes and expiries")
	flags.BoolVar(&f.eachKey, "each-key", false, "print a row for each key, instead of one for each moment")
	flags.DurationVar(&f.timeout, "timeout", cli.WaitTimeout, "how long to wait for one file")
	config.Exclude(flags, "key", "prefix")
	return cmd
}

// parseOptions returns the options that the flags give. All its errors are usage errors.
func (f *backupChangesFlags) parseOptions(cmd *cobra.Command) (o readback.ChangesOptions, err error) {
	o.Prefix, o.ExactKey, o.OnlyDeletes = []byte(f.prefix+f.key), cmd.Flags().Changed("key"), f.deletes
	if o.ExactKey && f.key == "" {
		return o, exit.Usagef("--key is empty: give a key, or omit --key")
	}
	now := time.Now()
	if o.Since, err = parseMoment(f.since, now); err != nil {
		return o, err
	}
	if o.Until, err = parseMoment(f.until, now); err != nil {
		return o, err
	}
	if o.Since.IsZero() || !o.Since.Before(o.Until) {
		return o, exit.Usagef("--since %q must be earlier than --until %q", f.since, f.until)
	}
	return o, nil
}

func (f *backupChangesFlags) run(cmd *cobra.Command, args []string) error {
	o, err := f.parseOptions(cmd)
	if err != nil {
		return err
	}
	t, err := f.target.openExisting(args, f.timeout)
	if err != nil {
		return err
	}
	ctx, stop := service.SignalContext(cmd.Context())
	defer stop()
	ctx, common, end := f.target.beginOperation(ctx, cmd.ErrOrStderr())
	defer end()
	o.RunOptions = common
	rows := changeRows{w: cmd.OutOrStdout(), json: f.target.format == output.JSON, eachKey: f.eachKey}
	reached, err := readback.Changes(ctx, t, o, rows.add)
	switch err = errors.Join(err, rows.flush()); {
	case errors.Is(err, archive.ErrNoBackup):
		return exit.With(exit.NotFound, err)
	case err != nil:
		return err
	case rows.printedRows == 0:
		return exit.With(exit.NotFound, fmt.Errorf("the continuous backup has no such change after %s, and was read up to %s: --since begins earlier",
			archive.FormatMoment(o.Since), archive.FormatMoment(reached)))
	case !rows.json:
		common.Notify("to undo the changes of a row, give its BEFORE to 'kring restore --at'")
	}
	return nil
}

// changeRows prints changes, and joins those of one moment.
type changeRows struct {
	w             io.Writer
	json, eachKey bool
	printedRows   int

	// The next row.
	exampleChange readback.Change // the change with the lowest key
	puts, deletes int
}

func (r *changeRows) add(c readback.Change) error {
	if r.eachKey || !c.Moment.Equal(r.exampleChange.Moment) {
		if err := r.flush(); err != nil {
			return err
		}
	}
	// The example is a deleted key if there is one.
	firstDelete := c.Deleted && !r.exampleChange.Deleted
	sortsFirst := c.Deleted == r.exampleChange.Deleted && bytes.Compare(c.Key, r.exampleChange.Key) < 0
	if r.puts+r.deletes == 0 || firstDelete || sortsFirst {
		r.exampleChange = c
		r.exampleChange.Key = bytes.Clone(c.Key)
	}
	if c.Deleted {
		r.deletes++
	} else {
		r.puts++
	}
	return nil
}

func (r *changeRows) flush() error {
	puts, deletes := r.puts, r.deletes
	if puts+deletes == 0 {
		return nil
	}
	r.puts, r.deletes, r.printedRows = 0, 0, r.printedRows+1
	before, after := archive.FormatMoment(r.exampleChange.Before), archive.FormatMoment(r.exampleChange.Moment)
	if r.json {
		row := map[string]any{"before": before, "after": after, "puts": puts, "deletes": deletes}
		output.SetBytesField(row, "key", r.exampleChange.Key)
		return jsontext.WriteLine(r.w, row)
	}
	text := fmt.Sprintf(changeLayout, before, after, puts, deletes, output.Printable(string(r.exampleChange.Key)))
	if more := puts + deletes - 1; more > 0 {
		text = fmt.Sprintf("%s and %d more\n", text[:len(text)-1], more)
	}
	if r.printedRows == 1 {
		text = fmt.Sprintf(changeLayout, "BEFORE", "AFTER", "PUTS", "DELETES", "KEYS") + text
	}
	_, err := io.WriteString(r.w, text)
	return err
}
