package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
)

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
