package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/output"
)

// normalizeJSONFlags lets every command that prints JSON take both --json and -o json. Most commands have -o, and those that measure have
// --json FILE. A second flag would not do: KRING_JSON names such a file, and would then reach every command.
func normalizeJSONFlags(root *cobra.Command, args []string) []string {
	cmd, _, err := root.Find(args)
	if err != nil {
		return args
	}
	hasFormat, hasFile := cmd.Flag("output") != nil, cmd.Flag("json") != nil
	if hasFormat == hasFile {
		return args
	}
	own := "--output=json"
	if hasFile {
		own = "--json=-"
	}
	var out []string
	for i := 0; i < len(args); i++ {
		a, next := args[i], ""
		if i+1 < len(args) {
			next = args[i+1]
		}
		switch {
		case a == "--":
			return append(out, args[i:]...)
		case a == "--json" && (hasFormat || next == "" || len(next) > 1 && next[0] == '-'), slices.Contains([]string{"-ojson", "-o=json", "--output=json"}, a):
			out = append(out, own)
		case (a == "-o" || a == "--output") && next == output.JSON:
			out, i = append(out, own), i+1
		case strings.HasPrefix(a, "-") && flagTakesValue(cmd, a) && i+1 < len(args):
			out, i = append(out, a, next), i+1
		default:
			out = append(out, a)
		}
	}
	return out
}
