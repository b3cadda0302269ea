package keys

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/wording"
)

const delHelp = `Delete KEY. It is no error if KEY does not exist. With --if-version, the command deletes KEY only if it has that
version (otherwise the exit code is 4).

With --return-value, the command prints the value that it has deleted, and exits with 3 if KEY does not exist. Of many
concurrent callers, exactly one gets the value. A repeat with the same --idempotency-key prints it again.

With --prefix in place of KEY, the command deletes all keys that begin with the prefix, and prints their number.
'kring ls PREFIX' shows them. Values that are written meanwhile survive. --timeout is then the longest time without
progress. After exit code 5, run the command again to delete the rest.`

func newDel() *cobra.Command {
	var flags mutationFlags
	var prefix string
	cmd := &cobra.Command{
		Use:     "del KEY",
		Aliases: []string{"delete"},
		Short:   "Delete a key, or all keys with a prefix",
		Long:    delHelp,
		Example: "  kring del greeting\n  kring del greeting --if-version 7\n  kring del reset/x7Zq --return-value\n" +
			"  kring del --prefix cache/",
		Args: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("prefix") {
				return cli.RangeArgs(1, 1, "KEY")(cmd, args)
			}
			if len(args) > 0 {
				return exit.Usagef("KEY and --prefix: give one of them")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return delPrefix(cmd, &flags, prefix)
			}
			return flags.run(cmd, args[0], func(key []byte, m rest.Mutation) (keyChange, error) {
				if m.IfVersion != nil && *m.IfVersion == 0 {
					return nil, exit.Usagef("--if-version 0 means absent: there would be nothing to remove")
				}
				return func(ctx context.Context, c *rest.Client) (rest.KeyResult, string, map[string]any, error) {
					answer, err := c.Delete(ctx, key, &m)
					return answer, "the key no longer exists" + replayedSuffix(&answer), nil, err
				}, nil
			})
		},
	}
	flags.register(cmd, "remove only at this version")
	flags.registerReturnValue(cmd)
	cmd.Flags().StringVar(&prefix, "prefix", "", "delete all keys that begin with this")
	config.CommandLineOnly(cmd.Flags().Lookup("prefix"))
	return cmd
}

func delPrefix(cmd *cobra.Command, f *mutationFlags, argument string) error {
	switch {
	case argument == "":
		return exit.Usagef("--prefix is empty and would select every key: give one, such as cache/")
	case cmd.Flags().Changed("if-version") || cmd.Flags().Changed("idempotency-key"):
		return exit.Usagef("--if-version and --idempotency-key are for a single KEY, not for --prefix")
	case f.returnValue:
		return exit.Usagef("--return-value is for a single KEY, not for --prefix")
	}
	prefix, err := f.keys.Key(argument)
	if err != nil {
		return err
	}
	return f.client.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		stalled := time.AfterFunc(f.client.Timeout, func() { cancel(context.DeadlineExceeded) })
		defer stalled.Stop()
		shown := newKeyProgress(cmd.ErrOrStderr(), 0)
		shown.keysOnly = true
		deleted, err := c.DeletePrefix(ctx, prefix, func(deleted uint64) {
			stalled.Reset(f.client.Timeout)
			shown.add(int64(deleted)-shown.keys, 0)
		})
		shown.Erase()
		if err != nil {
			return err
		}
		if deleted == 0 {
			warnIfGlob(cmd.ErrOrStderr(), "--prefix", string(prefix))
		}
		return f.print(cmd, "deleted "+wording.Plural(int(deleted), "key"), map[string]any{"deleted": deleted})
	})
}
