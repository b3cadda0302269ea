package cli

import (
	"context"
	"encoding/json"
	"io"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
)

// GetCommand is a command that requests one document from a gateway and prints it.
type GetCommand[T any] struct {
	Use, Short, Long, Example string
	Arguments                 cobra.PositionalArgs
	// RegisterFlags adds the command's own flags; may be nil
	RegisterFlags func(cmd *cobra.Command)
	// Request returns the path and the query of the document
	Request func(args []string) (path string, query url.Values, err error)
	// PrintTable prints the document as text
	PrintTable func(w io.Writer, v *T) error
	// Override does something else if the command's own flags ask for that, and reports whether they do; may be nil
	Override func(cmd *cobra.Command, flags *ClientFlags, format string) (bool, error)
}

// Command returns the command with its flags.
func (g GetCommand[T]) Command() *cobra.Command {
	var (
		flags  ClientFlags
		format string
	)
	cmd := &cobra.Command{
		Use: g.Use, Short: g.Short, Long: g.Long, Example: g.Example, Args: g.Arguments,
		RunE: func(cmd *cobra.Command, args []string) error {
			if g.Override != nil {
				if did, err := g.Override(cmd, &flags, format); did {
					return err
				}
			}
			path, query, err := g.Request(args)
			if err != nil {
				return err
			}
			return flags.Call(cmd, func(ctx context.Context, c *rest.Client) error {
				if format == output.JSON {
					// Print the gateway's document unchanged, with fields that this release does not know.
					var document json.RawMessage
					if err := c.JSON(ctx, path, query, &document); err != nil {
						return err
					}
					return output.WriteJSON(cmd.OutOrStdout(), document)
				}
				v := new(T)
				if err := c.JSON(ctx, path, query, v); err != nil {
					return err
				}
				return g.PrintTable(cmd.OutOrStdout(), v)
			})
		},
	}
	flags.Register(cmd)
	CheckedOutputFlag(cmd, &format)
	if g.RegisterFlags != nil {
		g.RegisterFlags(cmd)
	}
	return cmd
}

// FixedPath returns a request for path without parameters.
func FixedPath(path string) func([]string) (string, url.Values, error) {
	return func([]string) (string, url.Values, error) { return path, nil, nil }
}

// RequestCommand makes cmd call send with a client, and print its answer: as JSON, or with table.
func RequestCommand[T any](
	cmd *cobra.Command, table func(io.Writer, T) error, send func(ctx context.Context, c *rest.Client, args []string) (T, error),
) *cobra.Command {
	var flags ClientFlags
	var format string
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return flags.Call(cmd, func(ctx context.Context, c *rest.Client) error {
			answer, err := send(ctx, c, args)
			if err != nil {
				return err
			}
			return output.Print(cmd.OutOrStdout(), format, answer, table)
		})
	}
	flags.Register(cmd)
	CheckedOutputFlag(cmd, &format)
	return cmd
}
