package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/wording"
)

const backupListHelp = `List the backups in TARGET, oldest first. ADDED is what a backup has written; NEEDS includes the files that it shares
with earlier ones. A backup is complete if all its files are there with their sizes, and no check has found damage. No
cluster and no secret key is needed.

A second table shows the periods of 'kring backup --continuous'. Any second of a period can be restored. Between two
periods lies a gap of more than 3 s, in which keys may have changed. While no key changes, a running continuous backup extends its
period only every 5 minutes.`

const backupVerifyHelp = `Read every file of the backups in TARGET and check its checksum. Then read the newest backup as a restore does, and count
its keys. If it is encrypted, that last step needs --decrypt-with. Then read every segment of the periods. No cluster is
needed.

The command marks damaged files in TARGET, so that no later backup builds on them. The exit code is 1 if a backup or
a period is damaged or cannot be read, and 3 if none is complete.`

func newBackupList() *cobra.Command {
	return inspectBackups(&cobra.Command{
		Use: "list TARGET", Aliases: []string{"ls"}, Short: "List backups", Long: backupListHelp, Example: "  kring backup list s3://backups/kring",
	}, readback.List, false)
}

func newBackupVerify() *cobra.Command {
	return inspectBackups(&cobra.Command{
		Use: "verify TARGET", Short: "Check every byte of the backups", Long: backupVerifyHelp, Example: "  kring backup verify s3://backups/kring",
	}, readback.Verify, true)
}

// inspectBackups completes a command that prints the backups of a target. If strict is set, it fails unless they are good.
func inspectBackups(
	cmd *cobra.Command, inspect func(context.Context, target.Target, archive.RunOptions) ([]archive.Summary, error), strict bool,
) *cobra.Command {
	var f targetFlags
	f.register(cmd)
	if strict {
		f.secret.register(cmd)
	}
	timeout := cmd.Flags().Duration("timeout", cli.WaitTimeout, "how long to wait for one file")
	cmd.Args = cli.RangeArgs(0, 1, "one TARGET")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t, err := f.openExisting(args, *timeout)
		if err != nil {
			return err
		}
		ctx, stop := service.SignalContext(cmd.Context())
		defer stop()
		ctx, common, end := f.beginOperation(ctx, cmd.ErrOrStderr())
		infos, err := inspect(ctx, t, common)
		var periods []readback.Period
		if err == nil {
			periods, err = readback.Periods(ctx, t, common, strict)
		}
		var held []archive.Loss
		if err == nil {
			held, err = readback.HeldLosses(ctx, t, common)
		}
		end()
		if err == nil {
			err = printBackups(cmd.OutOrStdout(), f.format, t, infos, periods, held)
		}
		has := func(state string) bool {
			return slices.ContainsFunc(infos, func(i archive.Summary) bool { return i.State == state })
		}
		switch {
		case err != nil || !strict:
			return err
		case has(archive.Damaged):
			return fmt.Errorf("%s has damaged backups. If the newest is one of them, take another: it is full. 'kring backup delete' then "+
				"removes the damaged ones", t)
		case has(archive.Unreadable):
			return fmt.Errorf("%s has backups that cannot be read now, and so are not checked", t)
		case slices.ContainsFunc(periods, func(p readback.Period) bool { return p.State != archive.Complete }):
			return fmt.Errorf("%s has periods that end early: the moments from their end up to the continuous backup's next backup cannot be restored", t)
		case !has(archive.Complete):
			return exit.With(exit.NotFound, fmt.Errorf("%s has no complete backup", t))
		}
		return nil
	}
	return cmd
}

func printBackups(w io.Writer, format string, t target.Target, infos []archive.Summary, periods []readback.Period, held []archive.Loss) error {
	if format == output.JSON {
		return output.WriteJSON(w, map[string]any{"target": t.String(), "backups": infos, "periods": periods, "held": held})
	}
	if len(infos) == 0 {
		_, err := fmt.Fprintln(w, "no backups in", t)
		return err
	}
	var rows [][]string
	for _, i := range infos {
		moment, age, state := "-", "-", cmp.Or(i.Problem, i.State)
		if !i.Moment.IsZero() {
			moment, age = archive.FormatMoment(i.Moment), output.Duration(max(time.Since(i.Moment), 0))
		}
		if i.Keys != nil {
			state += ", " + wording.Plural(*i.Keys, "key")
		}
		state += describeContents(&i)
		if i.Misdated {
			state += "; the date may be wrong"
		}
		if time.Until(i.Moment) > time.Minute {
			age = "future"
		}
		rows = append(rows, []string{moment, age, i.Kind, output.Size(uint64(i.NewBytes)), output.Size(uint64(i.Bytes)), state})
	}
	if err := output.WriteTable(w, []string{"MOMENT", "AGE", "KIND", "ADDED", "NEEDS", "STATE"}, rows); err != nil {
		return err
	}
	if err := printPeriods(w, periods); err != nil {
		return err
	}
	for _, l := range slices.Backward(held) {
		if _, err := fmt.Fprintf(w, "\nheld: %s. %s\n", l, l.Advice(t.String())); err != nil {
			return err
		}
	}
	return nil
}

func printPeriods(w io.Writer, periods []readback.Period) error {
	if len(periods) == 0 {
		return nil
	}
	var rows [][]string
	for len(periods) > 0 {
		p, count, apart := periods[0], 1, time.Duration(0)
		state := cmp.Or(p.Problem, p.State)
		// A continuous backup that takes fewer cuts would get a row for each.
		continuesRow := func(i int) bool {
			return isSingleMoment(periods[i-1]) && isSingleMoment(periods[i]) && periods[i].From.After(p.To)
		}
		for ; count < len(periods) && continuesRow(count); count++ {
			apart, p.To = max(apart, periods[count].From.Sub(p.To)), periods[count].To
			state = fmt.Sprintf("gaps: only %d moments, up to %s apart", count+1, output.Duration(apart))
		}
		rows = append(rows, []string{archive.FormatMoment(p.From), archive.FormatMoment(p.To), output.Duration(p.To.Sub(p.From)), state + describeLoss(p.Follows)})
		periods = periods[count:]
	}
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return output.WriteTable(w, []string{"ANY SECOND FROM", "TO", "LENGTH", "STATE"}, rows)
}

func isSingleMoment(p readback.Period) bool { return p.State == archive.Complete && p.From.Equal(p.To) }

func describeContents(i *archive.Summary) (text string) {
	if i.Encrypted {
		text += ", encrypted"
	}
	if i.Tokens {
		text += ", with tokens"
	}
	if i.Restoring {
		text += ", except for the range of an unfinished restore"
	}
	if !i.Source.IsZero() {
		text += ", of a standby with its source's keys of " + archive.FormatMoment(i.Source)
	}
	return text + describeLoss(i.Follows)
}

func describeLoss(kind string) string {
	if kind == "" {
		return ""
	}
	return ", after " + archive.DescribeLossKind(kind)
}
