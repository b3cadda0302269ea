package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/parse"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
)

const tokenHelp = `Decide what applications and people may do. A token has rights by prefixes of keys. Applications send it as
'Authorization: Bearer TOKEN'; this program reads it from KRING_TOKEN.

By default, a cluster is NOT protected: anyone who can reach it has full access. To protect it, give its members
identities ('kring certs'), create tokens, and then revoke the token 'anonymous'.

Only a cluster that was created with identities requires tokens from the start. Create the first one with admin.pem,
which also helps if you have no valid token left:

  kring token create root --admin --identity prod/admin.pem \
      --coordinator 10.0.0.1:7100`

func newToken() *cobra.Command {
	cmd := &cobra.Command{
		Use: "token", Aliases: []string{"tokens"}, Short: "Decide what applications and people may do", Long: tokenHelp,
		Example: "  kring token create shop --write shop/ --read prices/\n  kring token list\n  kring token revoke shop",
		Args:    cli.RangeArgs(0, 0, "create, list, revoke or generate"), RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newTokenCreate(), newTokenList(), newTokenRevoke(), newTokenGenerate())
	return cmd
}

func newTokenCreate() *cobra.Command {
	var (
		flags             coordinators.Flags
		read, write       []string
		admin, replace    bool
		readAll, writeAll bool
		expires           string
		rate              uint32
	)
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a token, and print it once",
		Long: "Create a token and print it. The cluster stores only a hash, so it cannot be shown again.\n" +
			"The rights of requests without a token are those of the name 'anonymous'.",
		Example: "  kring token create shop --write shop/ --read prices/ --expires 90d\n" +
			"  kring token create backup --read-all",
		Args: cli.RangeArgs(1, 1, "the NAME of the token"),
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			err := cmd.Root().PersistentPreRunE(cmd, args) // the settings may have the prefixes
			warnIfGlobs(cmd.ErrOrStderr(), "read", read)
			warnIfGlobs(cmd.ErrOrStderr(), "write", write)
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			t := &kringv1.Token{Name: args[0], Admin: admin, RequestsPerSecond: rate, CreatedUnixMillis: time.Now().UnixMilli()}
			var readErr, writeErr error
			t.Read, readErr = access.Prefixes("read", read, readAll)
			t.Write, writeErr = access.Prefixes("write", write, writeAll)
			if err := cmp.Or(readErr, writeErr); err != nil {
				return exit.With(exit.Usage, err)
			}
			if cmd.Flags().Changed("expires") {
				d, err := parse.Duration(expires)
				if err != nil || d <= 0 {
					return exit.Usagef("--expires %q is no duration such as 90d", expires)
				}
				t.ExpiresUnixMillis = time.Now().Add(d).UnixMilli()
			}
			secret := ""
			if t.GetName() != access.Anonymous {
				var err error
				if secret, t.Hash, err = access.NewSecret(); err != nil {
					return err
				}
			}
			if err := access.Check(t); err != nil {
				return exit.With(exit.Usage, err)
			}
			return flags.Call(cmd, func(ctx context.Context, c *coordinators.Client) error {
				if err := putToken(ctx, cmd.ErrOrStderr(), c, t, replace); err != nil {
					return err
				}
				if secret != "" {
					fmt.Fprintln(cmd.OutOrStdout(), secret)
				}
				return awaitTokenPropagation(ctx, cmd.ErrOrStderr(), c)
			})
		},
	}
	flags.Register(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&read, "read", nil, "prefix of keys that the token may read; may be repeated")
	f.StringArrayVar(&write, "write", nil, "prefix of keys that the token may read and write; may be repeated")
	f.BoolVar(&readAll, "read-all", false, "the token may read all keys")
	f.BoolVar(&writeAll, "write-all", false, "the token may read and write all keys")
	f.BoolVar(&replace, "replace", false, "replace a token of this name, whose secret then stops working")
	config.CommandLineOnly(f.Lookup("replace"))
	f.BoolVar(&admin, "admin", false, "the token may do everything")
	f.StringVar(&expires, "expires", "", "time until the token expires, such as 90d; by default, it never does")
	f.Uint32Var(&rate, "rate", 0, "requests a second, at each gateway and node; 0: no limit")
	return cmd
}

// putToken stores a token. It says so if that replaces another one, or protects nothing.
func putToken(ctx context.Context, stderr io.Writer, c *coordinators.Client, t *kringv1.Token, replace bool) error {
	before, err := coordinators.CallAccess(ctx, c, &kringv1.ListTokensRequest{}, kringv1.AccessServiceClient.ListTokens)
	if err != nil {
		return err
	}
	taken := access.CheckNameIsFree(before.GetList(), t)
	if taken != nil && !replace {
		return taken
	}
	req := &kringv1.PutTokenRequest{Token: t, IfAbsent: !replace}
	if _, err = coordinators.CallAccess(ctx, c, req, kringv1.AccessServiceClient.PutToken); err != nil {
		return err
	}
	if taken != nil {
		fmt.Fprintf(stderr, "Replaced the token %s. Requests with its old secret now get 401.\n", t.GetName())
	}
	after := &kringv1.AccessList{Tokens: append(before.GetList().GetTokens(), t)}
	if t.GetName() != access.Anonymous && (before.GetList() == nil || access.IsIneffective(after)) {
		fmt.Fprintln(stderr, "Requests without a token may still do everything, until 'kring token revoke anonymous'.")
	}
	return nil
}

func newTokenGenerate() *cobra.Command {
	return &cobra.Command{
		Use: "generate", Short: "Print a secret for the first token of a new cluster",
		Long: "Print a random secret for the coordinators' --bootstrap-token-file. The command contacts no cluster. The secret becomes\n" +
			"valid when a new cluster forms with it.",
		Example: "  kring token generate > prod/token", Args: cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			secret, _, err := access.NewSecret()
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), secret)
			return err
		},
	}
}

func newTokenList() *cobra.Command {
	var format string
	cmd := coordinators.ClientCommand(&cobra.Command{
		Use: "list", Short: "Show all tokens and their rights", Example: "  kring token list", Args: cli.RangeArgs(0, 0, "no arguments"),
		Long: "Show all tokens and their rights. The tokens themselves are not stored.",
	}, func(ctx context.Context, cmd *cobra.Command, c *coordinators.Client, _ []string) error {
		resp, err := coordinators.CallAccess(ctx, c, &kringv1.ListTokensRequest{}, kringv1.AccessServiceClient.ListTokens)
		if err != nil {
			return err
		}
		if format == output.JSON {
			return output.WriteJSON(cmd.OutOrStdout(), resp.GetList().GetTokens())
		}
		return printTokens(cmd.OutOrStdout(), resp.GetList())
	})
	cli.CheckedOutputFlag(cmd, &format)
	return cmd
}

func printTokens(w io.Writer, list *kringv1.AccessList) error {
	if list == nil {
		_, err := fmt.Fprintln(w, "there are no tokens: every request is allowed")
		return err
	}
	var rows [][]string
	for _, token := range list.GetTokens() {
		expires, rate := "never", "-"
		if ms := token.GetExpiresUnixMillis(); ms != 0 {
			expires = output.LocalTime(time.UnixMilli(ms))
		}
		if n := token.GetRequestsPerSecond(); n != 0 {
			rate = fmt.Sprintf("%d/s", n)
		}
		rows = append(rows, []string{token.GetName(), rightsText(token), expires, rate})
	}
	return output.WriteTable(w, []string{"NAME", "RIGHTS", "EXPIRES", "RATE"}, rows)
}

func rightsText(t *kringv1.Token) string {
	if t.GetAdmin() {
		return "admin"
	}
	var rights []string
	for what, prefixes := range map[string][][]byte{"read": t.GetRead(), "write": t.GetWrite()} {
		for _, p := range prefixes {
			rights = append(rights, fmt.Sprintf("%s %q", what, p))
		}
	}
	slices.Sort(rights)
	return strings.Join(rights, ", ")
}

func newTokenRevoke() *cobra.Command {
	return coordinators.ClientCommand(&cobra.Command{
		Use: "revoke NAME", Aliases: []string{"delete", "remove"}, Short: "Revoke a token",
		Long: "Revoke a token, and wait until every gateway and node refuses it. A member that reaches no coordinator still accepts it;\n" +
			"the command names such members.",
		Example: "  kring token revoke shop", Args: cli.RangeArgs(1, 1, "the NAME of the token"),
	}, func(ctx context.Context, cmd *cobra.Command, c *coordinators.Client, args []string) error {
		resp, err := coordinators.CallAccess(ctx, c, &kringv1.RevokeTokenRequest{Name: args[0]}, kringv1.AccessServiceClient.RevokeToken)
		switch {
		case err != nil:
			return err
		case !resp.GetExisted() && !c.HasLostAnswer():
			return exit.With(exit.NotFound, fmt.Errorf("there is no token %s", args[0]))
		}
		if err := awaitTokenPropagation(ctx, cmd.ErrOrStderr(), c); err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is revoked.\n", args[0])
		return err
	})
}

const (
	tokenPropagationTimeout = 10 * time.Second
	tokenPollInterval       = 100 * time.Millisecond
)

// awaitTokenPropagation waits until all members use the newest list of tokens. If the change has ended the caller's own rights, the
// coordinators refuse to say so. Then awaitTokenPropagation waits for all of tokenPropagationTimeout.
func awaitTokenPropagation(ctx context.Context, errors io.Writer, c *coordinators.Client) error {
	ctx, cancel := context.WithTimeout(ctx, tokenPropagationTimeout)
	defer cancel()
	var (
		behind []string
		failed error // the first failure; the last one is usually the time limit
	)
	for {
		resp, err := coordinators.CallAccess(ctx, c, &kringv1.ListTokensRequest{}, kringv1.AccessServiceClient.ListTokens)
		if err == nil {
			if behind = resp.GetBehind(); len(behind) == 0 {
				return nil
			}
		} else if failed == nil {
			failed = err
		}
		if !backoff.Sleep(ctx, tokenPollInterval) {
			if len(behind) == 0 {
				fmt.Fprintf(errors, "the change is made, but this command cannot check whether all members know of it: %s\n",
					output.Printable(failed.Error()))
				return nil
			}
			fmt.Fprintf(errors, "these members do not know of the change yet: %s\n", strings.Join(behind, ", "))
			return nil
		}
	}
}

// warnIfGlobs warns of prefixes for a token that look like patterns of other programs.
func warnIfGlobs(w io.Writer, flag string, prefixes []string) {
	for _, prefix := range prefixes {
		if strings.HasSuffix(prefix, "*") {
			fmt.Fprintf(w, "--%s %s allows keys that begin with exactly this, with the *: "+
				"it takes the beginning of the keys, not a pattern\n", flag, output.Printable(prefix))
		}
	}
}
