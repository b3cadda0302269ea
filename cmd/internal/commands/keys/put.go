package keys

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/ring/client"
)

// maxValueBytes is the largest value that any cluster accepts. A cluster may have a lower limit.
const maxValueBytes = client.MaxValueBytes

const putHelp = `Store VALUE under KEY, and print its version. Without VALUE, or with -, the command reads the value from standard
input, unchanged. It returns once every in-sync copy has the value on disk.

With --if-version, the command stores the value only if KEY has that version (otherwise the exit code is 4); 0 means
that KEY must not exist. With --ttl or --expires, the value expires.

With --idempotency-key, repeats of the same command within 10 minutes are applied exactly once, and print the first
result. After exit code 5, run the command again with the same key.`

const putExamples = `  kring put greeting hello
  kring put photos/1 - < photo.jpg
  kring put lock mine --if-version 0           only if the key is absent
  kring put session/9 x7Zq --ttl 30m           for half an hour
  kring put order/7 paid --idempotency-key "$(uuidgen)"
  kring put --key-base64 AP8= value            a key of the bytes 0x00 0xFF`

func newPut() *cobra.Command {
	var (
		flags       mutationFlags
		contentType string
		ttl         time.Duration
		absent      bool
	)
	cmd := &cobra.Command{
		Use:     "put KEY [VALUE|-]",
		Short:   "Store a value",
		Long:    putHelp,
		Example: putExamples,
		Args:    cli.RangeArgs(1, 2, "KEY and VALUE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return flags.run(cmd, args[0], func(key []byte, m rest.Mutation) (keyChange, error) {
				if err := checkTTL(cmd, ttl); err != nil {
					return nil, err
				}
				if absent {
					m.IfVersion = new(uint64)
				}
				value, err := readValueArg(args[1:], cmd.InOrStdin(), cmd.ErrOrStderr())
				if err != nil {
					return nil, err
				}
				return func(ctx context.Context, c *rest.Client) (rest.KeyResult, string, map[string]any, error) {
					answer, err := c.Put(ctx, key, value, rest.PutOptions{Mutation: m, ContentType: contentType, TTL: ttl})
					text := "replaced"
					if answer.Created {
						text = "created"
					}
					return answer, withVersion(text, &answer), map[string]any{"created": answer.Created}, err
				}, nil
			})
		},
	}
	flags.register(cmd, "store only if KEY is at this version; 0: only if absent")
	cmd.Flags().BoolVar(&absent, "if-absent", false, "store only if KEY does not exist")
	config.Exclude(cmd.Flags(), "if-absent", "if-version")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "the value expires after this time, such as 30s, 5m or 1d")
	flags.registerExpires(cmd, "the value")
	cmd.Flags().StringVar(&contentType, "content-type", "", "content type, stored with the value")
	return cmd
}

func readValueArg(arguments []string, stdin io.Reader, stderr io.Writer) ([]byte, error) {
	if len(arguments) == 1 && arguments[0] != "-" {
		return []byte(arguments[0]), nil
	}
	value, err := io.ReadAll(io.LimitReader(withStdinHint(stdin, stderr, "the value"), maxValueBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read the value from standard input: %w", err)
	}
	if len(value) > maxValueBytes {
		return nil, fmt.Errorf("the value on standard input has over %d bytes, the most that can be stored", maxValueBytes)
	}
	return value, nil
}
