package keys

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/parse"
)

const touchHelp = `Make KEY expire after TTL, counted from now, without sending its value. TTL is a duration such as 30s, 5m or 1d. With
none, KEY never expires. KEY gets a new version, which the command prints. If KEY does not exist, the exit code is 3.

With --if-version, the command changes KEY only if it has that version (otherwise the exit code is 4). With
--return-value, it prints the value instead of the version.`

const touchExamples = `  kring touch session/9 30m
  kring touch session/9 none               keep it permanently
  kring touch session/9 30m --return-value
  kring touch offer --expires 2030-01-31T18:00:00Z
  kring touch lock 10s --if-version 7      only if the lock is still yours`

func newTouch() *cobra.Command {
	var flags mutationFlags
	var ttlText string
	cmd := &cobra.Command{
		Use:     "touch KEY TTL",
		Short:   "Change when a key expires",
		Long:    touchHelp,
		Example: touchExamples,
		Args:    cli.RangeArgs(1, 2, "KEY and TTL"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 2 {
				ttlText = args[1]
			}
			return flags.run(cmd, args[0], func(key []byte, m rest.Mutation) (keyChange, error) {
				ttl, text, err := parseTouchTTL(ttlText, m.Expires)
				if err != nil {
					return nil, err
				}
				return func(ctx context.Context, c *rest.Client) (rest.KeyResult, string, map[string]any, error) {
					answer, err := c.Touch(ctx, key, ttl, m)
					return answer, withVersion(text, &answer), nil, err
				}, nil
			})
		},
	}
	flags.register(cmd, "change only at this version")
	flags.registerExpires(cmd, "in place of a TTL: KEY")
	flags.registerReturnValue(cmd)
	cmd.Flags().StringVar(&ttlText, "ttl", "", "the TTL, if no argument gives it")
	return cmd
}

// parseTouchTTL returns the TTL of a touch, and its effect in words.
func parseTouchTTL(argument string, expires time.Time) (ttl time.Duration, effect string, err error) {
	if !expires.IsZero() && argument != "" {
		return 0, "", errTwoExpiries
	}
	if !expires.IsZero() {
		return 0, "expires at " + expires.Format(time.RFC3339Nano), nil
	}
	if strings.EqualFold(argument, api.NoTTL) {
		return 0, "never expires", nil
	}
	if argument == "" {
		return 0, "", exit.Usagef("TTL is missing: give a duration such as 30m, or none to keep the key permanently")
	}
	if ttl, err = parse.Duration(argument); err != nil || ttl < time.Millisecond {
		return 0, "", exit.Usagef("TTL %q: give 1ms or more, such as 30m, or none to keep the key permanently", argument)
	}
	return ttl, "expires in " + ttl.String(), nil
}
