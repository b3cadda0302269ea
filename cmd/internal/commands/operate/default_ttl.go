package operate

import (
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const defaultTTLHelp = `List the prefixes whose keys expire although their writes name no TTL. That suits tools such as ccache and Bazel,
which never send one.

The longest prefix of a key decides. A rule applies to later writes of all clients, and changes no stored key. Reading a
key does not extend its life.`

func newDefaultTTL() *cobra.Command {
	cmd := cli.GetCommand[api.DefaultTTLs]{
		Use: "default-ttl", Short: "Make the keys of a prefix expire by default", Long: defaultTTLHelp,
		Example:   "  kring default-ttl\n  kring default-ttl set cache/ 7d\n  kring default-ttl remove cache/",
		Arguments: cli.RangeArgs(0, 0, "no arguments"), Request: cli.FixedPath(api.DefaultTTLsPath), PrintTable: printDefaultTTLs,
	}.Command()
	cmd.AddCommand(defaultTTLCommand(&cobra.Command{
		Use: "set PREFIX TTL", Short: "Set the default TTL of a prefix",
		Long: "Make later writes of keys that begin with PREFIX expire after TTL, unless they name their own. The TTL \"none\"\n" +
			"exempts PREFIX from the rule of a shorter prefix.",
		Example: "  kring default-ttl set cache/ 7d\n  kring default-ttl set cache/releases/ none", Args: cli.RangeArgs(2, 2, "PREFIX and TTL"),
	}, func(ctx context.Context, c *rest.Client, args []string) (*api.DefaultTTLs, error) {
		return c.SetDefaultTTL(ctx, []byte(args[0]), args[1])
	}), defaultTTLCommand(&cobra.Command{
		Use: "remove PREFIX", Short: "Remove the default TTL of a prefix",
		Long:    "Remove the rule of PREFIX. Stored keys keep their expiry.",
		Example: "  kring default-ttl remove cache/", Args: cli.RangeArgs(1, 1, "a PREFIX"),
	}, func(ctx context.Context, c *rest.Client, args []string) (*api.DefaultTTLs, error) {
		return c.RemoveDefaultTTL(ctx, []byte(args[0]))
	}))
	return cmd
}

// defaultTTLCommand makes cmd call change, and print the resulting rules.
func defaultTTLCommand(
	cmd *cobra.Command, change func(ctx context.Context, c *rest.Client, args []string) (*api.DefaultTTLs, error),
) *cobra.Command {
	run := cli.RequestCommand(cmd, printDefaultTTLs, change).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if strings.HasSuffix(args[0], "*") {
			fmt.Fprintln(cmd.ErrOrStderr(), "PREFIX is the beginning of the keys, not a pattern: the * counts as a character")
		}
		return run(cmd, args)
	}
	return cmd
}

func printDefaultTTLs(w io.Writer, all *api.DefaultTTLs) error {
	if len(all.Rules) == 0 {
		_, err := fmt.Fprintln(w, "no prefix has a default TTL")
		return err
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "PREFIX\tTTL")
	for _, r := range all.Rules {
		prefix, _, err := rest.DecodeKeyValue(&api.Key{Key: r.Prefix, KeyBase64: r.PrefixBase64})
		if err != nil {
			return err
		}
		fmt.Fprintf(table, "%s\t%s\n", output.Printable(string(prefix)), r.TTL)
	}
	return table.Flush()
}
