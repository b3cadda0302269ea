package keys

import (
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/parse"
)

const incrHelp = `Add DELTA to the number under KEY, and print the result. DELTA defaults to 1. An absent KEY counts as 0. The command
fails if the value is not an integer of 64 bits, or if the result would not fit. With --ttl or --expires, a new KEY
expires. An existing KEY keeps its expiry.

Concurrent increments are all counted. With --if-version, the command changes KEY only if it has that version
(otherwise the exit code is 4); 0 means that KEY must not exist. With --idempotency-key, repeats of the same command
within 10 minutes are applied exactly once: after exit code 5, run it again with the same key.`

const incrExamples = `  kring incr visits
  kring incr stock/apples -3
  kring incr calls/ann --ttl 60s       starts again at 1 after a minute
  kring incr balance/ann 250 --idempotency-key "$(uuidgen)"`

func newIncr() *cobra.Command {
	var (
		flags mutationFlags
		ttl   time.Duration
	)
	cmd := &cobra.Command{
		Use:     "incr KEY [DELTA]",
		Short:   "Increment a number",
		Long:    incrHelp,
		Example: incrExamples,
		Args:    cli.RangeArgs(1, 2, "KEY and DELTA"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return flags.run(cmd, args[0], func(key []byte, m rest.Mutation) (keyChange, error) {
				if err := checkTTL(cmd, ttl); err != nil {
					return nil, err
				}
				delta, err := parseDelta(args[1:])
				if err != nil {
					return nil, err
				}
				return func(ctx context.Context, c *rest.Client) (rest.KeyResult, string, map[string]any, error) {
					number, answer, err := c.Incr(ctx, key, delta, ttl, m)
					return answer, strconv.FormatInt(number, 10), map[string]any{"number": number}, err
				}, nil
			})
		},
	}
	flags.register(cmd, "add only if KEY is at this version; 0: only if absent")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "a new KEY expires after this time, such as 60s")
	config.CommandLineOnly(cmd.Flags().Lookup("ttl"))
	flags.registerExpires(cmd, "a new KEY")
	return cmd
}

func parseDelta(arguments []string) (int64, error) {
	if len(arguments) == 0 {
		return 1, nil
	}
	delta, err := parse.Int(arguments[0], 64)
	if err != nil {
		return 0, exit.Usagef("DELTA %q is not a whole number of 64 bits", arguments[0])
	}
	return delta, nil
}
