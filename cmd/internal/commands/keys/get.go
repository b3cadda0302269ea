package keys

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
)

const getHelp = `Write the value of KEY to standard output, exactly as it was stored. The exit code is 3 if KEY does not exist. -o json
adds the version and other attributes; -v prints some of them to standard error.

On a terminal, the command adds a line end, and prints a value that is not text only with -o raw.`

func newGet() *cobra.Command {
	var (
		flags   cli.ClientFlags
		keys    cli.KeyFlags
		format  string
		verbose bool
	)
	cmd := &cobra.Command{
		Use:     "get KEY",
		Short:   "Print a value",
		Long:    getHelp,
		Example: "  kring get greeting\n  kring get photos/1 > photo.jpg\n  kring get greeting -o json\n  kring get session/9 -v",
		Args:    cli.RangeArgs(1, 1, "KEY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			// An operator may set table for all commands in the environment. Here, it only means: not JSON.
			if err := output.CheckFormat(format, output.Raw, output.Table, output.JSON); err != nil {
				return exit.With(exit.Usage, err)
			}
			key, err := keys.Key(args[0])
			if err != nil {
				return err
			}
			return flags.Call(cmd, func(ctx context.Context, c *rest.Client) error {
				answer, err := c.Get(ctx, key)
				if err != nil {
					return err
				}
				defer answer.Body.Close()
				if format == output.JSON {
					return printValue(cmd.OutOrStdout(), key, answer)
				}
				if verbose {
					fmt.Fprintln(cmd.ErrOrStderr(), describeAttributes(&answer))
				}
				asked := format == output.Raw && cmd.Flags().Changed("output")
				if !asked && cli.IsTerminal(cmd.OutOrStdout()) {
					return showValue(cmd.OutOrStdout(), answer.Body)
				}
				return cli.PrintInterruptibly(ctx, func() error {
					if _, err := io.Copy(cmd.OutOrStdout(), answer.Body); err != nil {
						return fmt.Errorf("the value is incomplete: %w", err)
					}
					return nil
				})
			})
		},
	}
	flags.Register(cmd)
	keys.Register(cmd)
	cmd.Flags().StringVarP(&format, "output", "o", output.Raw, "output format: raw or json")
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "print the value's attributes to standard error")
	return cmd
}

// showValue writes a value to a terminal, and ends it with a line break. It refuses a value that is not text, because
// that may change the terminal's settings.
func showValue(w io.Writer, body io.Reader) error {
	value, err := io.ReadAll(io.LimitReader(body, maxValueBytes+1))
	if err != nil {
		return fmt.Errorf("the value is incomplete: %w", err)
	}
	if !isText(value) {
		return fmt.Errorf("the value is not text (%d bytes): write it to a file (> FILE), or print it with -o json or -o raw", len(value))
	}
	if n := len(value); n > 0 && value[n-1] != '\n' {
		value = append(value, '\n')
	}
	_, err = w.Write(value)
	return err
}

func isText(value []byte) bool {
	return utf8.Valid(value) && !bytes.ContainsFunc(value, func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\n\r\t", r) })
}

// describeAttributes returns the attributes of a value as a line of text.
func describeAttributes(a *rest.KeyResult) string {
	text := "version " + a.Version
	if a.Size >= 0 {
		text += fmt.Sprintf(", %d bytes", a.Size)
	}
	if a.ContentType != "" {
		text += ", " + output.Printable(a.ContentType)
	}
	if seconds, err := strconv.ParseUint(a.TTL, 10, 63); err == nil {
		text += ", expires in " + (time.Duration(seconds) * time.Second).String()
	}
	return text + ", served by " + output.Printable(a.Node) + " in epoch " + output.Printable(a.Epoch)
}

func printValue(w io.Writer, key []byte, answer rest.KeyResult) error {
	value, err := io.ReadAll(io.LimitReader(answer.Body, maxValueBytes+1))
	if err != nil {
		return fmt.Errorf("the value is incomplete: %w", err)
	}
	object := map[string]any{"node": answer.Node, "epoch": answer.Epoch, "bytes": len(value)}
	addVersion(object, answer.Version)
	if answer.ContentType != "" {
		object["content_type"] = answer.ContentType
	}
	if seconds, err := strconv.ParseUint(answer.TTL, 10, 64); err == nil {
		object["ttl_seconds"] = seconds
	}
	output.SetBytesField(object, "key", key)
	output.SetBytesField(object, "value", value)
	return output.WriteJSON(w, object)
}
