package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/wording"
)

const keysRestoreHelp = `Write the keys of a backup to a running cluster of any size. TARGET is where 'kring backup' has put the backups. The
restore checks all data before it writes the first key, and never deletes a key. Without --merge or --overwrite, it
refuses a range that has keys.

After 'kring backup --continuous', --at selects any second. 'kring backup changes' finds the one before a mistake.
The restore prints the moment that it has used. If that lies more than 3 s before --at, and keys may have changed in
between, it warns. With --overwrite or --fail-on-gap, it fails instead, and writes nothing.

Unless the restore merges, clients cannot read or write its range until it is complete. After an interruption, the same
command resumes, on any machine, and stops the earlier run. Until then, 'kring status' shows the restore as not
finished, and other restores of these keys are refused. To give it up, and open the range with the keys that it has,
use --abandon.

If the cluster is gone, restore into a new one with --tokens and --settings. Applications then keep their tokens, and the
new cluster can continue the backups in TARGET.

Restored keys get new versions, so an old ETag never matches. For that, the restore raises the versions of a new, empty
cluster first, which needs an administrator. Otherwise a token needs --write for the range.

With --follow, an empty cluster becomes a standby: it loads a continuous backup, and then applies the changes of every
second, until a signal ends this process, the applier. A standby refuses writes, and serves reads after its first load.
'kring status' shows its lag. The same command resumes on any machine, and takes over from an earlier one. It only reads
TARGET. If the source loses writes, the standby keeps its keys until 'kring backup release'.

--promote makes a standby a normal cluster, with the keys of the newest moment in TARGET. It may be repeated. Before a
planned switch, run 'kring readonly on' at the source. With --fail-on-gap, the promotion fails unless the source is
still read-only. If TARGET is lost, or the standby cannot reach its newest moment, --promote --abandon keeps the keys as
they are. All this needs an administrator.`

const keysRestoreExamples = `  kring restore s3://backups/kring --tokens --settings   into a new cluster
  kring restore DIR --prefix users/ --at 2h --merge      undo a wrong delete
  kring restore DIR --prefix users/ --to-prefix old/users/
  kring restore s3://backups/kring --follow              keep a standby
  kring restore s3://backups/kring --promote             switch to it`

type keysRestoreFlags struct {
	client                   cli.ClientFlags
	target                   targetFlags
	options                  readback.RestoreOptions
	at, prefix, toPrefix     string
	abandon, follow, promote bool
}

func newKeysRestore() *cobra.Command {
	var f keysRestoreFlags
	cmd := &cobra.Command{
		Use: "restore TARGET", Short: "Restore keys from a backup, or keep a standby", Long: keysRestoreHelp, Example: keysRestoreExamples,
		Args: cli.RangeArgs(0, 1, "one TARGET"), RunE: f.run,
	}
	f.client.RegisterWithTimeout(cmd, cli.WaitTimeout)
	f.target.register(cmd)
	f.target.secret.register(cmd)
	flags, o := cmd.Flags(), &f.options
	flags.StringVar(&f.at, "at", "", "use the newest saved moment up to this time: 2026-03-01T04:00Z, Unix seconds, "+
		"a time as kring, PostgreSQL, Go or date prints it, or an age such as 2h")
	flags.BoolVar(&o.FailOnGap, "fail-on-gap", false, "fail if the target may lack writes of more than 3 s before --at")
	flags.StringVar(&f.prefix, "prefix", "", "restore only the keys that begin with this")
	flags.StringVar(&f.toPrefix, "to-prefix", "", "put this in the place of --prefix")
	flags.BoolVar(&o.Merge, "merge", false, "add missing keys to a range that has keys; those keep their values")
	flags.BoolVar(&o.Overwrite, "overwrite", false, "like --merge, but the backup's values replace the present ones")
	flags.BoolVar(&o.ExtendTTL, "extend-ttl", false, "add the age of the backup to every expiry")
	flags.BoolVar(&o.DryRun, "dry-run", false, "only count what would change")
	flags.StringVar(&o.Versions, "versions", readback.VersionsAuto, "for a backup of another cluster: raise, keep, or auto (raise if empty)")
	flags.BoolVar(&o.Tokens, "tokens", false, "also restore the tokens whose names this cluster does not use")
	flags.BoolVar(&o.Settings, "settings", false,
		"also restore the default TTLs and the limits of 'kring rebalance', and compare the other settings")
	flags.BoolVar(&o.NoKeys, "no-keys", false, "restore only --tokens and --settings")
	flags.BoolVar(&f.abandon, "abandon", false,
		"forget the unfinished restores in the range, and open their keys as they are")
	flags.BoolVar(&f.follow, "follow", false, "make an empty cluster a standby that follows a continuous backup")
	flags.BoolVar(&f.promote, "promote", false, "make a standby a normal cluster")
	config.CommandLineOnly(flags.Lookup("follow")) // other commands have that flag too
	config.CommandLineOnly(flags.Lookup("promote"))
	return cmd
}

func (f *keysRestoreFlags) run(cmd *cobra.Command, args []string) error {
	if f.follow || f.promote {
		return f.runStandby(cmd, args)
	}
	o, err := f.parseOptions(cmd)
	if err != nil {
		return err
	}
	if f.abandon {
		return f.client.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
			return f.abandonRestores(ctx, cmd, c, o.ToPrefix)
		})
	}
	t, err := f.target.openExisting(args, f.client.Timeout)
	if err != nil {
		return err
	}
	return f.client.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
		cluster := newBackupCluster(&f.client, c, f.target.parallel)
		ctx, common, end := f.target.beginOperation(ctx, cmd.ErrOrStderr())
		o.RunOptions, o.Control = common, cluster
		result, err := readback.Restore(ctx, cluster, t, o)
		if err == nil && len(result.Tokens) > 0 && !o.DryRun {
			if err := cluster.AwaitTokens(ctx); err != nil {
				common.Notify(fmt.Sprintf("the tokens are restored, but may not work everywhere: %v", err))
			}
		}
		end()
		if errors.Is(err, archive.ErrFuture) {
			return exit.With(exit.Usage, err)
		}
		if err != nil {
			return err
		}
		return f.target.print(cmd.OutOrStdout(), result, describeRestored(result, &o))
	})
}

// parseOptions returns the options that the flags give. All its errors are usage errors.
func (f *keysRestoreFlags) parseOptions(cmd *cobra.Command) (o readback.RestoreOptions, err error) {
	o, given := f.options, cmd.Flags().Changed
	if o.Merge && config.Overrides(cmd.Flags(), "merge", "overwrite") {
		o.Overwrite = false
	}
	o.Prefix, o.ToPrefix, o.Merge, o.Timeout = []byte(f.prefix), []byte(f.prefix), o.Merge || o.Overwrite, f.client.Timeout
	if given("to-prefix") {
		o.ToPrefix = []byte(f.toPrefix)
	}
	emptyToPrefix := given("to-prefix") && f.toPrefix == ""
	switch {
	case !slices.Contains([]string{readback.VersionsAuto, readback.VersionsRaise, readback.VersionsKeep}, o.Versions):
		return o, exit.Usagef("--versions %q: give auto, raise or keep", o.Versions)
	case f.abandon && o.DryRun:
		return o, exit.Usagef("--abandon has no dry run: 'kring status' lists the unfinished restores")
	case given("prefix") && f.prefix == "":
		return o, exit.Usagef("--prefix is empty: give a prefix, or omit --prefix to mean all keys")
	case o.Overwrite && emptyToPrefix && f.prefix == "":
		return o, exit.Usagef("--to-prefix is empty, so --overwrite would replace the live keys: give a prefix, or omit --to-prefix")
	case given("at") && f.at == "":
		return o, exit.Usagef("--at is empty: give a time, or omit --at to mean the newest backup")
	case o.FailOnGap && f.at == "":
		return o, exit.Usagef("--fail-on-gap needs --at: for the present, give --at 0s")
	case o.NoKeys && !o.Tokens && !o.Settings:
		return o, exit.Usagef("--no-keys leaves nothing to restore: add --tokens or --settings")
	}
	o.At, err = parseMoment(f.at, time.Now())
	return o, err
}

func (f *keysRestoreFlags) abandonRestores(
	ctx context.Context, cmd *cobra.Command, c *rest.Client, prefix []byte,
) error {
	notify := func(text string) { fmt.Fprintln(cmd.ErrOrStderr(), text) }
	notes, err := readback.Abandon(ctx, c.BackupClient(f.client.Timeout, 1), prefix, notify)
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
	return f.target.print(cmd.OutOrStdout(), map[string]any{"abandoned": prefixes},
		fmt.Sprintf("abandoned the restores to the prefixes %q; their keys stay, and are open to clients", prefixes))
}

func describeRestored(r *readback.RestoreResult, o *readback.RestoreOptions) string {
	text := "restored the backup of " + archive.FormatMoment(r.Moment)
	if r.DryRun {
		text = "would restore the backup of " + archive.FormatMoment(r.Moment)
	}
	if !r.Saved.IsZero() {
		text += ", which a standby had from its source"
	}
	if r.Gap != nil {
		text += "\nnot restored: the writes from then until " + archive.FormatMoment(r.Gap.To)
	}
	if !o.NoKeys {
		text += describeRestoredKeys(r, o)
	}
	if r.Limits {
		text += "\nsettings: "
		if r.DefaultTTLs > 0 {
			text += wording.Plural(r.DefaultTTLs, "default TTL") + " and "
		}
		text += "the limits of 'kring rebalance'"
		if !r.LimitsMoment.IsZero() && !r.LimitsMoment.Equal(r.Moment) {
			text += " of " + archive.FormatMoment(r.LimitsMoment)
		}
	}
	if len(r.Tokens) > 0 {
		text += "\ntokens: " + strings.Join(r.Tokens, ", ")
	}
	for _, omitted := range r.NotRestored {
		text += "\nnot restored: " + output.Printable(omitted)
	}
	text += describeClosed(r.Closed,
		"Restore them with --prefix and the --at of that restore, or open them with --abandon")
	if r.Continues {
		text += fmt.Sprintf("\nthis cluster can continue the backups in %s; its first one is full", r.Target)
	}
	for _, l := range r.Held {
		text += "\nthis is the last moment before a loss. When the cluster has all keys that it needs, " +
			"let pruning and standbys continue. Standbys then delete the keys that the source lacks:\n" +
			l.ReleaseCommand(r.Target)
	}
	return text
}

// describeClosed explains the prefixes that a restore or a promotion has left closed.
func describeClosed(prefixes []string, advice string) (text string) {
	for _, prefix := range prefixes {
		text += fmt.Sprintf("\nclosed to clients: the keys with the prefix %q, whose own restore was not finished at "+
			"that moment. %s", prefix, advice)
	}
	return text
}

func describeRestoredKeys(r *readback.RestoreResult, o *readback.RestoreOptions) string {
	text := fmt.Sprintf("\nkeys written: %d", r.Written)
	if r.DryRun {
		text = fmt.Sprintf("\nkeys to write: %d", r.Written)
	}
	if r.Replaced > 0 {
		text += fmt.Sprintf(", of which %d exist", r.Replaced)
	}
	if r.Earlier > 0 {
		text += fmt.Sprintf("\nkeys that were written earlier and still exist: %d", r.Earlier)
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
