package lab

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/wording"
)

// keyFlags holds the flags that define the keys and values.
type keyFlags struct {
	bench.Keys
	sizes        string
	compressible float64
	seed         uint64
}

func (f *keyFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Uint64Var(&f.Count, "keys", 100_000, "number of keys")
	flags.StringVar(&f.Prefix, "key-prefix", bench.DefaultKeyPrefix, "prefix of every key")
	flags.StringVar(&f.sizes, "value-size", "128", "value size in bytes, or uniform:MIN-MAX, zipfian:MIN-MAX, histogram:FILE")
	flags.Float64Var(&f.compressible, "compressible", 0, "share of each value that compression can remove, such as 50%")
	config.MarkPercentFlags(flags, "compressible")
	flags.Uint64Var(&f.seed, "seed", 1, "the same seed chooses the same operations and sizes")
}

func (f *keyFlags) parseSizes() (bench.Sizes, error) {
	if inRange := f.compressible >= 0 && f.compressible <= 1; !inRange {
		return bench.Sizes{}, exit.Usagef("--compressible %g: write a share from 0%% to 100%%", f.compressible)
	}
	sizes, err := bench.ParseSizes(f.sizes)
	sizes.Compressible = f.compressible
	return sizes, exit.With(exit.Usage, err)
}

const loadHelp = `Load test data for 'kring bench run'. The command writes each key once, retries refused writes
(--attempts), and succeeds only if every write is acknowledged.

The same --keys, --key-prefix, --value-size and --seed produce the same data. Use --first to continue an earlier load or
to split one across machines, and --rate to limit the impact on other clients.

If one of the keys holds a value of another program, the command stops and changes nothing. 'kring bench clean' removes
the test data.`

func newLoad() *cobra.Command {
	var (
		target targetFlags
		keys   keyFlags
		config bench.LoadConfig
		quiet  bool
	)
	cmd := &cobra.Command{
		Use: "load", Short: "Load test data", Long: loadHelp,
		Example: `  kring bench load --keys 1000000 --value-size 1024
  kring bench load --first 1000000 --keys 500000 --rate 2000`,
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if config.Sizes, err = keys.parseSizes(); err != nil {
				return err
			}
			if keys.Count == 0 || config.Rate < 0 || config.Workers < 1 || config.Attempts < 1 {
				return exit.Usagef("--keys, --workers and --attempts must be 1 or more, --rate 0 or more")
			}
			config.Keys, config.Seed, target.maxInFlight = keys.Keys, keys.seed, config.Workers
			return target.withTarget(cmd, func(ctx context.Context, t bench.Target) error {
				config.Target = t
				text := cmd.OutOrStdout()
				written := bench.KeyRange{
					Prefix: keys.Prefix, First: config.First, Count: keys.Count, Empty: config.Sizes.Least() == 0,
				}
				if err := checkNoForeignKeys(ctx, t, written, text, quiet); err != nil {
					return err
				}
				loaded, err := benchLoad(ctx, config, text, quiet)
				if !quiet && loaded.Keys > 0 {
					target.printLeftoverKeys(text, written, err == nil)
				}
				if err == nil {
					printLoaded(text, loaded)
				}
				return err
			})
		},
	}
	target.register(cmd)
	keys.register(cmd)
	flags := cmd.Flags()
	flags.Uint64Var(&config.First, "first", 0, "number of the first key to write")
	flags.IntVar(&config.Workers, "workers", 64, "concurrent writes")
	flags.IntVar(&config.Attempts, "attempts", 10, "maximum attempts per key, for retryable errors")
	flags.Float64Var(&config.Rate, "rate", 0, "maximum writes per second; 0: no limit")
	flags.BoolVar(&quiet, "quiet", false, "print the last line only")
	return cmd
}

// benchLoad writes the keys. It prints a line a second unless quiet is set.
func benchLoad(ctx context.Context, c bench.LoadConfig, text io.Writer, quiet bool) (bench.Loaded, error) {
	c.OnSecond = newProgressPrinter(text, quiet, fmt.Sprintf("load: %%d of %d keys\n", c.Keys.Count))
	return bench.Load(ctx, c)
}

func printLoaded(text io.Writer, loaded bench.Loaded) {
	seconds := loaded.Elapsed.Seconds()
	fmt.Fprintf(text, "loaded %s in %.1f s: %.0f/s\n",
		wording.Plural(loaded.Keys, "key"), seconds, float64(loaded.Keys)/max(seconds, 1e-9))
}
