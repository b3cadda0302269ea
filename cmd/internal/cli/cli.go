// Package cli has what the commands of kring share: the root command with its errors and exit codes, the flags that reach a
// gateway, questions to the operator, and progress.
package cli

import (
	"cmp"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
)

// DefaultAddr is the default address of the gateways that `kring dev` and `kring gateway` start.
const DefaultAddr = "http://127.0.0.1:8080"

// Default addresses of a coordinator.
const (
	CoordinatorListen = "127.0.0.1:7100"
	CoordinatorRaft   = "127.0.0.1:7101"
)

// RangeArgs returns a check that rejects a wrong number of arguments with a usage error.
func RangeArgs(minArgs, maxArgs int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= minArgs && len(args) <= maxArgs {
			return nil
		}
		if maxArgs == 0 && (cmd.HasAvailableSubCommands() || hintFor(cmd, args[0]) != "") {
			return UnknownCommand(cmd, args[0])
		}
		got := strconv.Itoa(len(args))
		if len(args) == 0 {
			got = "none"
		}
		return exit.Usagef("takes %s, got %s: %s", what, got, cmd.UseLine())
	}
}

// commandSynonyms maps the names of commands in other stores to those of kring.
var commandSynonyms = map[string]string{
	"set": "put", "store": "put", "write": "put", "rm": "del", "unset": "del", "erase": "del", "read": "get", "cat": "get", "fetch": "get",
	"expire": "touch", "persist": "touch",
	"inc": "incr", "scan": "ls", "dir": "ls", "find": "ls", "increment": "incr", "nodes": "members", "health": "status", "info": "status", "up": "dev", "server": "dev",
}

// subcommandHints say what to write in place of subcommands that other tools have.
var subcommandHints = map[string]string{
	"node add":       "a node joins when it starts: kring node --id ID --data DIR --join ADDRESS; in kring dev, use kring dev add",
	"node list":      "use kring members",
	"node status":    "use kring members",
	"node remove":    "use kring remove NODE",
	"node drain":     "use kring drain NODE",
	"members list":   "use kring members",
	"operation list": "use kring operations",
	"operation show": "use kring operations ID",
}

// hintFor returns the hint for a subcommand that cmd lacks, or "".
func hintFor(cmd *cobra.Command, name string) string {
	name = strings.ToLower(name)
	return subcommandHints[cmd.Name()+" "+cmp.Or(map[string]string{"ls": "list", "rm": "remove", "join": "add"}[name], name)]
}

// UnknownCommand returns the error for a name that no subcommand of cmd has. The error says what to write instead.
func UnknownCommand(cmd *cobra.Command, name string) error {
	if hint := hintFor(cmd, name); hint != "" {
		return exit.Usagef("unknown command %q for %s: %s", name, cmd.CommandPath(), hint)
	}
	if cmd.HasParent() {
		return exit.Usagef("unknown command %q for %s%s", name, cmd.CommandPath(), Suggestions(cmd, name))
	}
	lower := strings.ToLower(name)
	if other, ok := commandSynonyms[lower]; ok {
		return exit.Usagef("unknown command %q: use kring %s", name, other)
	}
	return exit.Usagef("unknown command %q%s", name, Suggestions(cmd, name))
}

// Suggestions names the subcommands of cmd that are similar to name.
func Suggestions(cmd *cobra.Command, name string) string {
	var names []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	return config.DidYouMean(config.SimilarNames(name, names))
}

// SecretFlags registers the flags for gateways with HTTPS and tokens. Most users set the variables instead, so the help
// of each command leaves the flags out.
func SecretFlags(cmd *cobra.Command, ca, tokenFile *string) {
	cmd.Flags().StringVar(ca, "ca", "", "ca.pem of a cluster with HTTPS")
	cmd.Flags().StringVar(tokenFile, "token-file", "", "file with a token")
	config.AlternativeVariable(cmd.Flags().Lookup("token-file"), rest.TokenVariable)
	for _, name := range []string{"ca", "token-file"} {
		cmd.Flags().Lookup(name).Hidden = true
	}
}

// OutputFlag registers -o.
func OutputFlag(cmd *cobra.Command, format *string) {
	cmd.Flags().StringVarP(format, "output", "o", output.Table, "output format: table or json")
}

// CheckedOutputFlag registers -o, and makes cmd reject an unknown format before it runs.
func CheckedOutputFlag(cmd *cobra.Command, format *string) {
	OutputFlag(cmd, format)
	cmd.PreRunE = func(*cobra.Command, []string) error {
		return exit.With(exit.Usage, output.CheckFormat(*format, output.Table, output.JSON))
	}
}

// IsTerminal reports whether stream is a terminal.
func IsTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	if !ok || file == nil {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && file.Name() != os.DevNull
}

// TerminalWidth returns the width of the terminal w in characters. It returns 0 if w is no terminal, or one that cannot
// move its cursor.
func TerminalWidth(w io.Writer) int {
	if !IsTerminal(w) || os.Getenv("TERM") == "dumb" || os.Getenv("TERM") == "" {
		return 0
	}
	file, ok := w.(*os.File)
	if !ok {
		return 0
	}
	size, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ)
	if err != nil || size.Col == 0 {
		return 0
	}
	return int(size.Col)
}
