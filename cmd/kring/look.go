package main

import (
	"context"
	"encoding/json"
	"io"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
)

// look is a command that requests one document from a gateway and prints it.
type look[T any] struct {
	use, short, long, example string
	arguments                 cobra.PositionalArgs
	// register adds the command's own flags; may be nil
	register func(cmd *cobra.Command)
	// request returns the path and the query of the document
	request func(cmd *cobra.Command, args []string) (path string, query url.Values, err error)
	// table prints the document as text
	table func(w io.Writer, v *T) error
	// instead does something else if the command's own flags ask for that, and reports whether they do; may be nil
	instead func(cmd *cobra.Command, flags *clientFlags, format string) (bool, error)
}

func (l look[T]) command() *cobra.Command {
	var (
		flags  clientFlags
		format string
	)
	cmd := &cobra.Command{
		Use: l.use, Short: l.short, Long: l.long, Example: l.example, Args: l.arguments,
		RunE: func(cmd *cobra.Command, args []string) error {
			if l.instead != nil {
				if did, err := l.instead(cmd, &flags, format); did {
					return err
				}
			}
			path, query, err := l.request(cmd, args)
			if err != nil {
				return err
			}
			return flags.call(cmd, func(ctx context.Context, c *rest.Client) error {
				if format == output.JSON {
					// Print the gateway's document unchanged, with fields that this release does not know.
					var document json.RawMessage
					if err := c.JSON(ctx, path, query, &document); err != nil {
						return err
					}
					return output.Write(cmd.OutOrStdout(), document)
				}
				v := new(T)
				if err := c.JSON(ctx, path, query, v); err != nil {
					return err
				}
				return l.table(cmd.OutOrStdout(), v)
			})
		},
	}
	flags.register(cmd)
	cli.CheckedOutputFlag(cmd, &format)
	if l.register != nil {
		l.register(cmd)
	}
	return cmd
}

// document returns a request for path without parameters.
func document(path string) func(*cobra.Command, []string) (string, url.Values, error) {
	return func(*cobra.Command, []string) (string, url.Values, error) { return path, nil, nil }
}

// sending makes cmd call send with a client, and print its answer: as JSON, or with table.
func sending[T any](
	cmd *cobra.Command, table func(io.Writer, T) error, send func(ctx context.Context, c *rest.Client, args []string) (T, error),
) *cobra.Command {
	var flags clientFlags
	var format string
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return flags.call(cmd, func(ctx context.Context, c *rest.Client) error {
			answer, err := send(ctx, c, args)
			if err != nil {
				return err
			}
			return output.Print(cmd.OutOrStdout(), format, answer, table)
		})
	}
	flags.register(cmd)
	cli.CheckedOutputFlag(cmd, &format)
	return cmd
}
