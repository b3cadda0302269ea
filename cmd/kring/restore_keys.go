package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/parse"
)

const keysRestoreHelp = `Write the keys of a backup to a running cluster of any size. TARGET is where 'kring backup' has put the backups. The
restore checks all data before it writes the first key, and never deletes a key. Without --merge or --overwrite, it
refuses a range that has keys.

Clients see the keys as they arrive. After an interruption, the same command resumes, on any machine. Until then, 'kring
status' shows the restore as not finished.

Restored keys get new versions, so an old ETag never matches. For that, the restore raises the versions of a new, empty
cluster first, which needs an administrator. Otherwise a token needs --write for the range.`

const keysRestoreExamples = `  kring restore s3://backups/kring                    into a new cluster
  kring restore DIR --prefix users/ --at 2h --merge   undo a wrong delete
  kring restore DIR --prefix users/ --to-prefix old/users/`

type keysRestoreFlags struct {
	client               clientFlags
	target               targetFlags
	options              backup.RestoreOptions
	at, prefix, toPrefix string
	abandon              bool
}

func newKeysRestore() *cobra.Command {
	var f keysRestoreFlags
	cmd := &cobra.Command{
		Use: "restore TARGET", Short: "Restore keys from a backup", Long: keysRestoreHelp, Example: keysRestoreExamples,
		Args: arguments(0, 1, "one TARGET"), RunE: f.run,
	}
	f.client.registerWith(cmd, waitTimeout)
	f.target.register(cmd)
	flags, o := cmd.Flags(), &f.options
	flags.StringVar(&f.at, "at", "", "use the newest backup up to this time: 2026-03-01T04:00 (UTC), or an age such as 2h")
	flags.StringVar(&f.prefix, "prefix", "", "restore only the keys that begin with this")
	flags.StringVar(&f.toPrefix, "to-prefix", "", "put this in the place of --prefix")
	flags.BoolVar(&o.Merge, "merge", false, "add missing keys to a range that has keys; those keep their values")
	flags.BoolVar(&o.Overwrite, "overwrite", false, "like --merge, but the backup's values replace the present ones")
	flags.BoolVar(&o.ExtendTTL, "extend-ttl", false, "add the age of the backup to every expiry")
	flags.BoolVar(&o.DryRun, "dry-run", false, "only count what would change")
	flags.StringVar(&o.Versions, "versions", backup.VersionsAuto, "for a backup of another cluster: raise, keep, or auto (raise if empty)")
	flags.BoolVar(&f.abandon, "abandon", false, "forget the unfinished restores in the range; their keys stay")
	return cmd
}

func (f *keysRestoreFlags) run(cmd *cobra.Command, args []string) (err error) {
	o := f.options
	o.Prefix, o.ToPrefix, o.Merge, o.Timeout = []byte(f.prefix), []byte(f.prefix), o.Merge || o.Overwrite, f.client.timeout
	if cmd.Flags().Changed("to-prefix") {
		o.ToPrefix = []byte(f.toPrefix)
	}
	if o.At, err = parseMoment(f.at, time.Now()); err != nil {
		return err
	}
	switch {
	case !slices.Contains([]string{backup.VersionsAuto, backup.VersionsRaise, backup.VersionsKeep}, o.Versions):
		return exit.Usagef("--versions %q: give auto, raise or keep", o.Versions)
	case f.abandon && o.DryRun:
		return exit.Usagef("--abandon has no dry run: 'kring status' lists the unfinished restores")
	case f.abandon:
		return f.client.session(cmd, func(ctx context.Context, c *rest.Client) error {
			return f.forget(ctx, cmd.OutOrStdout(), c, o.ToPrefix)
		})
	}
	t, err := f.target.open(args, f.client.timeout)
	if err != nil {
		return err
	}
	return f.client.session(cmd, func(ctx context.Context, c *rest.Client) error {
		ctx, common, end := f.target.begin(ctx, cmd.ErrOrStderr())
		o.Common = common
		result, err := backup.Restore(ctx, c.Backups(f.client.timeout, f.target.parallel), t, o)
		end()
		if err != nil {
			return err
		}
		return f.print(cmd.OutOrStdout(), result, describeRestored(result, &o))
	})
}

func (f *keysRestoreFlags) forget(ctx context.Context, w io.Writer, c *rest.Client, prefix []byte) error {
	notes, err := backup.Abandon(ctx, c.Backups(f.client.timeout, 1), prefix)
	if err != nil {
		return err
	}
	if len(notes) == 0 {
		return exit.With(exit.NotFound, errors.New("no restore of these keys is unfinished"))
	}
	var prefixes []string
	for _, n := range notes {
		prefixes = append(prefixes, string(n.GetToPrefix()))
	}
	return f.print(w, map[string]any{"abandoned": prefixes}, fmt.Sprintf("abandoned the restores to the prefixes %q; their keys stay", prefixes))
}

func (f *keysRestoreFlags) print(w io.Writer, result any, text string) error {
	if f.target.format == output.JSON {
		return output.Write(w, result)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

func describeRestored(r *backup.Restored, o *backup.RestoreOptions) string {
	text := fmt.Sprintf("restored the backup of %s\nkeys written: %d", backup.Stamp(r.Moment), r.Written)
	if r.DryRun {
		text = fmt.Sprintf("would restore the backup of %s\nkeys to write: %d", backup.Stamp(r.Moment), r.Written)
	}
	if r.Replaced > 0 {
		text += fmt.Sprintf(", of which %d exist", r.Replaced)
	}
	if r.Kept > 0 {
		text += fmt.Sprintf("\nkeys that exist and keep their values: %d", r.Kept)
	}
	if r.Expired > 0 {
		text += fmt.Sprintf("\nkeys that have expired: %d", r.Expired)
		if !o.ExtendTTL {
			text += " (--extend-ttl restores them)"
		}
	}
	if len(o.Prefix) > 0 {
		text += fmt.Sprintf("\nonly keys with the prefix %q", o.Prefix)
	}
	if !slices.Equal(o.Prefix, o.ToPrefix) {
		text += fmt.Sprintf("\nnew prefix: %q", o.ToPrefix)
	}
	return text
}

// parseMoment parses --at. A time means exactly that instant, so that no backup of a later mistake is chosen.
func parseMoment(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04Z07:00", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.Parse(layout, strings.Replace(text, " ", "T", 1)); err == nil && !t.IsZero() {
			return t, nil
		}
	}
	// A number without a unit may be meant as a year or as Unix time.
	if age, err := parse.Duration(strings.TrimSuffix(text, " ago")); err == nil && age >= 0 && strings.Trim(text, "0123456789.:") != "" {
		return now.Add(-age), nil
	}
	return time.Time{}, exit.Usagef("--at %q: give a moment from 'kring backup list', a time such as 2026-03-01T04:00 (UTC), or an age such as 2h", text)
}
