package keys

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/table"
	"github.com/kringdb/kring/internal/wording"
)

const duHelp = `Show which keys take the space: keys and bytes for each next part of the name, and the largest keys. A part ends with
/ or :. Name a part as PREFIX to look into it.

Sizes are the lengths of keys and values in one copy, before compression. A Redis collection is one key, with all its
elements. Only keys that your token may read count.

Each node reads for most of --timeout, with at most a seventh of one core. If that is too short for all keys, it
estimates the rest, and ~ marks those figures. If no replica answers for some partitions, the exit code is 1.`

// duTimeout is the default of --timeout.
const duTimeout = 5 * time.Second

type duFlags struct {
	cli.ClientFlags
	format string
	limit  int
}

func newDu() *cobra.Command {
	var f duFlags
	cmd := &cobra.Command{
		Use: "du [PREFIX]", Short: "Show which keys take the space", Long: duHelp,
		Example: "  kring du\n  kring du users/ --limit 50\n  kring du --timeout 30s",
		Args:    cli.RangeArgs(0, 1, "at most one PREFIX"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.Call(cmd, func(ctx context.Context, c *rest.Client) error { return f.run(ctx, cmd, c, strings.Join(args, "")) })
		},
	}
	f.RegisterWithTimeout(cmd, duTimeout)
	cmd.Flags().IntVarP(&f.limit, "limit", "n", 20, "show at most this many parts")
	cli.CheckedOutputFlag(cmd, &f.format)
	return cmd
}

func (f *duFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client, prefix string) error {
	query := url.Values{
		"prefix_base64": {rest.Base64([]byte(prefix))}, "limit": {strconv.Itoa(f.limit)},
		"timeout": {(f.Timeout - f.Timeout/10).String()}, // the answer needs time to arrive
	}
	var v api.Usage
	if err := c.JSON(ctx, api.UsagePath, query, &v); err != nil {
		return err
	}
	err := output.Print(cmd.OutOrStdout(), f.format, &v, printUsage)
	if v.Total.Keys == 0 {
		warnIfGlob(cmd.ErrOrStderr(), "du", prefix)
	}
	return cmp.Or(err, missingPartitionsError(v.Missing))
}

// missingPartitionsError returns an error if partitions are missing.
func missingPartitionsError(gaps []api.UsageGap) error {
	var reasons []string
	partitions := 0
	for _, gap := range gaps {
		partitions, reasons = partitions+gap.Partitions, append(reasons, gap.Error)
	}
	if partitions == 0 {
		return nil
	}
	return fmt.Errorf("the figures lack %s: %s", wording.Plural(partitions, "partition"), strings.Join(reasons, "; "))
}

func printUsage(w io.Writer, v *api.Usage) error {
	parts := table.Table{Header: []string{"SIZE", "SHARE", "KEYS", "PREFIX"}}
	add := func(a api.Amount, name string) {
		about := map[bool]string{true: "~"}[a.Estimate]
		share := output.FinePercent(float64(a.Bytes) / float64(v.Total.Bytes))
		parts.Rows = append(parts.Rows, []string{about + output.Size(a.Bytes), share, about + strconv.FormatUint(a.Keys, 10), name})
	}
	for _, p := range v.Parts {
		name, err := printableName(p.Prefix, p.PrefixBase64)
		if err != nil {
			return err
		}
		if p.Direct {
			name = "(no further part)" // a prefix ends with / or :, so it cannot look like this
		}
		add(p.Amount, name)
	}
	if v.Other.Keys > 0 {
		add(v.Other, "(other parts)")
	}
	add(v.Total, "(total)")
	largest := table.Table{Header: []string{"SIZE", "LARGEST KEYS"}}
	for _, k := range v.Largest {
		name, err := printableName(k.Key, k.KeyBase64)
		if err != nil {
			return err
		}
		largest.Rows = append(largest.Rows, []string{output.Size(k.Bytes), name})
	}
	text := parts.Text()
	if len(largest.Rows) > 0 {
		text += "\n" + largest.Text()
	}
	_, err := io.WriteString(w, text+usageNotes(v))
	return err
}

func usageNotes(v *api.Usage) (notes string) {
	switch {
	case v.KeysRead < v.Total.Keys:
		notes = fmt.Sprintf("~ marks an estimate. The nodes have read %s of the keys, so a large key may be missing. A longer --timeout reads more.\n",
			output.FinePercent(float64(v.KeysRead)/float64(v.Total.Keys)))
	case v.Total.Estimate:
		notes = "~ marks an estimate. The nodes could not read all keys and collections.\n"
	case v.Other.Estimate:
		notes = "~ marks an estimate. There are too many parts to count each one exactly.\n"
	}
	if v.Limited {
		notes += "Only keys that your token may read are counted.\n"
	}
	if notes == "" {
		return ""
	}
	return "\n" + notes
}

// printableName returns a key or a prefix for a terminal. It comes as text or in base64.
func printableName(text, encoded string) (string, error) {
	if encoded == "" {
		return output.Printable(text), nil
	}
	name, err := cli.DecodeBase64(encoded)
	return output.Printable(string(name)), err
}
