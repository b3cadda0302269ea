package keys

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/jsontext"
)

const watchHelp = `Print a line for each change of the keys that begin with PREFIX, or of all keys: the event, the version and the key.
The watch continues through failovers and restarts, until Ctrl-C. The changes of one key come in order. If a gateway
gets no changes, the watch moves to the next address of --addr. Messages on standard error report each interruption.

The line "reset" says that changes were missed, because the nodes' history no longer has them. The present keys follow.

--exec runs a shell command for each of these lines instead, one after the other. The command gets the variables
WATCH_EVENT, WATCH_KEY, WATCH_KEY_BASE64 and WATCH_VERSION, and the value on its standard input. If it fails, the watch ends.
Only a put has a value, so check WATCH_EVENT before you overwrite a file. With --exact, a reset runs no command: a put
follows, or a delete if the key is gone.

-o json also prints positions. --since resumes after one. With -n, the last line is the position after the last change,
and the changes that a transaction makes to one hash tag are printed whole.`

type watchFlags struct {
	cli.ClientFlags
	exact, initial, values bool
	skipRenewals           bool
	since, command, format string
	limit                  uint64
	prefix                 string
}

var errLimitReached = errors.New("the limit of changes is reached")

func newWatch() *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use: "watch [PREFIX]", Short: "Print the changes of keys", Long: watchHelp,
		Example: "  kring watch users/\n  kring watch users/ --initial --values\n  kring watch config --exact --exec '[ $WATCH_EVENT != put ] || cat > app.conf'",
		Args:    cli.RangeArgs(0, 1, "at most one PREFIX"),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, prefix := "prefix_base64", strings.Join(args, "")
			f.prefix = prefix
			switch {
			case f.exact && prefix == "":
				return exit.Usagef("--exact needs a key")
			case f.exact:
				name = "key_base64"
			case strings.HasSuffix(prefix, "*"):
				fmt.Fprintln(cmd.ErrOrStderr(), "watch takes the beginning of the keys, not a pattern: the * counts as a character")
			}
			query := url.Values{
				name: {rest.Base64([]byte(prefix))}, "since": {f.since}, "initial": {strconv.FormatBool(f.initial)},
				"values":        {strconv.FormatBool(f.values || f.command != "")},
				"skip_renewals": {strconv.FormatBool(f.skipRenewals)},
			}
			return f.WithClient(cmd, func(ctx context.Context, c *rest.Client) error { return f.run(ctx, cmd, c, query) })
		},
	}
	f.Register(cmd)
	flags := cmd.Flags()
	flags.Lookup("timeout").Usage = "how long to wait for the watch to begin"
	flags.BoolVar(&f.exact, "exact", false, "watch only the key PREFIX itself")
	flags.BoolVar(&f.initial, "initial", false, "begin with the present keys")
	flags.BoolVar(&f.values, "values", false, "print the values, too")
	flags.BoolVar(&f.skipRenewals, "skip-renewals", false, "leave out touches, which change only a TTL")
	flags.StringVar(&f.since, "since", "", "resume after this position")
	flags.StringVar(&f.command, "exec", "", "shell command to run for each change")
	flags.Uint64VarP(&f.limit, "limit", "n", 0, "end after this many changes")
	cli.CheckedOutputFlag(cmd, &f.format)
	return cmd
}

func (f *watchFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client, query url.Values) error {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	late := time.AfterFunc(f.Timeout, cancel)
	defer late.Stop()
	events := &watchEvents{watchFlags: f, cmd: cmd, client: c}
	_, err := cli.RunInterruptibly(watching, func() (struct{}, error) {
		return struct{}{}, c.WatchWithInterruptions(watching, query, func(change *api.Change) error {
			if change.Event != api.ChangePosition || change.Position != api.NoPosition { // that line needs no node
				late.Stop()
			}
			return events.handleEvent(watching, change)
		}, events.reportInterruption)
	})
	switch {
	case ctx.Err() != nil || errors.Is(err, errLimitReached):
		return nil
	case watching.Err() != nil:
		return fmt.Errorf("the watch did not begin within %s; 'kring status' shows whether partitions are offline: %w", f.Timeout, context.DeadlineExceeded)
	}
	return err
}

func (f *watchFlags) emitChange(ctx context.Context, cmd *cobra.Command, c *api.Change) error {
	out := cmd.OutOrStdout()
	switch {
	case f.format == output.JSON && f.command == "":
		return jsontext.WriteLine(out, c)
	case c.Event == api.ChangeSynced && cli.IsTerminal(cmd.ErrOrStderr()):
		fmt.Fprintln(cmd.ErrOrStderr(), "Waiting for changes. Ctrl-C ends the watch.")
		return nil
	case c.Key == nil && c.Event != api.ChangeReset:
		return nil
	}
	k := cmp.Or(c.Key, &api.Key{})
	key, value, err := rest.DecodeKeyValue(k)
	if err != nil {
		return err
	}
	line := c.Event
	if c.Expired {
		line = "expire"
	}
	if f.command != "" {
		shell := exec.CommandContext(ctx, "sh", "-c", f.command)
		shell.Stdin, shell.Stdout, shell.Stderr = bytes.NewReader(value), out, cmd.ErrOrStderr()
		// Names that begin with KRING_ would be settings for a kring in the command. No variable can hold a zero byte.
		shell.Env = append(os.Environ(), "WATCH_EVENT="+line, "WATCH_KEY="+strings.ReplaceAll(string(key), "\x00", `\x00`),
			"WATCH_KEY_BASE64="+rest.Base64(key), "WATCH_VERSION="+strconv.FormatUint(k.Version, 10))
		if err := shell.Run(); err != nil {
			return fmt.Errorf("--exec failed for the %s of %q: %w", line, key, err)
		}
		return nil
	}
	if c.Key != nil {
		line = fmt.Sprintf("%-6s  %10d  %s", line, k.Version, output.Printable(string(key)))
	}
	if f.values && c.Event == api.ChangePut {
		line += "  " + output.Printable(string(value))
	}
	_, err = fmt.Fprintln(out, line)
	return err
}
