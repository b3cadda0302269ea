package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var negativeNumberPattern = regexp.MustCompile(`^-[0-9]*\.?[0-9]+([eE][-+]?[0-9]+)?$`)

// escapeNegativeNumbers lets `kring incr KEY -3` and `kring put KEY -3` take a negative number, which the flag parser would
// take for a flag. It puts the command's flags first, then "--", then the arguments in their order.
func escapeNegativeNumbers(root *cobra.Command, args []string) []string {
	cmd, rest, err := root.Find(args)
	takeNumbers := []string{"put", "get", "del", "incr", "touch", "txn"}
	if err != nil || cmd.Parent() != root || !slices.Contains(takeNumbers, cmd.Name()) || slices.Contains(rest, "--") {
		return args
	}
	var flags, values []string
	found := false
	for i := 0; i < len(rest); i++ {
		a := rest[i]
		isNumber := negativeNumberPattern.MatchString(a)
		if isNumber || a == "-" || !strings.HasPrefix(a, "-") {
			found = found || isNumber
			values = append(values, a)
			continue
		}
		flags = append(flags, a)
		if flagTakesValue(cmd, a) && i+1 < len(rest) {
			i++
			flags = append(flags, rest[i])
		}
	}
	if !found {
		return args
	}
	return slices.Concat([]string{cmd.Name()}, flags, []string{"--"}, values)
}

// flagTakesValue reports whether the argument after flag is its value.
func flagTakesValue(cmd *cobra.Command, flag string) bool {
	if strings.Contains(flag, "=") {
		return false
	}
	var f *pflag.Flag
	if name, long := strings.CutPrefix(flag, "--"); long {
		f = cmd.Flag(name)
	} else if len(flag) == 2 { // -ojson contains its value
		f = cmd.Flags().ShorthandLookup(flag[1:])
	}
	return f != nil && f.NoOptDefVal == ""
}
