package lab

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/wording"
)

const cleanHelp = `Remove the keys that 'kring bench run' and 'kring bench load' left. Both print this command with the right flags.

A key is removed only if its name is the prefix and twelve digits, and if kring bench wrote its value. Other keys with the
same prefix stay. An empty value does not show who wrote it, so it is removed only with --empty.`

func newClean() *cobra.Command {
	var (
		target targetFlags
		keys   bench.KeyRange
		quiet  bool
	)
	cmd := &cobra.Command{
		Use: "clean", Short: "Remove test data", Long: cleanHelp,
		Example: `  kring bench clean
  kring bench clean --key-prefix ci/ --keys 20000`,
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if keys.First >= bench.MaxKeys || keys.Count > bench.MaxKeys-keys.First {
				return exit.Usagef("--first and --keys: the number of a key has at most twelve digits")
			}
			if keys.Count == 0 {
				keys.Count = bench.MaxKeys - keys.First
			}
			if keys.Counters {
				keys.Prefix += bench.CounterPrefix
			}
			return target.withTarget(cmd, func(ctx context.Context, t bench.Target) error {
				return benchClean(ctx, t, cmd.OutOrStdout(), quiet, keys)
			})
		},
	}
	target.register(cmd)
	flags := cmd.Flags()
	flags.StringVar(&keys.Prefix, "key-prefix", bench.DefaultKeyPrefix, "prefix of every key")
	flags.Uint64Var(&keys.Count, "keys", 0, "number of keys; 0: all")
	flags.Uint64Var(&keys.First, "first", 0, "number of the first key")
	flags.BoolVar(&keys.Counters, "counters", false, "remove the counters of the workload incr instead")
	flags.BoolVar(&keys.Empty, "empty", false, "also remove empty values, which --value-size 0 writes")
	flags.BoolVar(&quiet, "quiet", false, "print no progress")
	return cmd
}

// benchClean removes the keys. It prints a line a second unless quiet is set.
func benchClean(ctx context.Context, t bench.Target, text io.Writer, quiet bool, ranges ...bench.KeyRange) error {
	var cleaned bench.Cleaned
	for _, keys := range ranges {
		one, err := bench.Clean(ctx, t, keys, newProgressPrinter(text, quiet, "clean: %d keys removed\n"))
		cleaned.Removed, cleaned.Foreign = cleaned.Removed+one.Removed, cleaned.Foreign+one.Foreign
		if err != nil {
			return fmt.Errorf("the clean-up stopped after %s: %w", wording.Plural(int(cleaned.Removed), "key"), err)
		}
	}
	fmt.Fprintf(text, "removed %s", wording.Plural(int(cleaned.Removed), "key"))
	if cleaned.Foreign > 0 {
		fmt.Fprintf(text, "; kept %s with a value that kring bench did not write", wording.Plural(int(cleaned.Foreign), "key"))
	}
	fmt.Fprintln(text)
	return nil
}
