package keys

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/internal/progress"
)

const lsHelp = `List keys in byte order, one on each line: those that begin with PREFIX, or all. Each key appears once, also while
nodes join, leave or fail. Keys that change during the listing may be missing.

-l adds the version, the size of the value or collection in bytes, and when the key expires. -o json prints a JSON
object for each key, with key_base64 for a key that is not text.

--separator / lists one level of a tree: keys with a / after PREFIX appear as their folder, such as config/prod/.`

// lsFlags are the flags of ls.
type lsFlags struct {
	cli.ClientFlags
	start, end, format   string
	separator            string
	reverse, long, count bool
	limit                uint64
}

// lsPageSize is how many keys ls requests at a time.
const lsPageSize = 10_000

func newLs() *cobra.Command {
	var f lsFlags
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list", "keys"}, Short: "List keys", Long: lsHelp,
		Example: "  kring ls users/\n  kring ls users/ -l --limit 20\n  kring ls --start b --end c --reverse\n  kring ls users/ --count",
		Args:    cli.RangeArgs(0, 1, "at most one PREFIX"),
		RunE: func(cmd *cobra.Command, args []string) error {
			query := url.Values{}
			set := func(name, value string) {
				if value != "" {
					query.Set(name+"_base64", rest.Base64([]byte(value)))
				}
			}
			prefix := strings.Join(args, "")
			set("prefix", prefix)
			set("start", f.start)
			set("end", f.end)
			set("separator", f.separator)
			return f.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
				if f.count {
					return f.printCount(ctx, cmd.OutOrStdout(), c, query)
				}
				n, err := cli.RunInterruptibly(ctx, func() (uint64, error) { return f.print(ctx, cmd.OutOrStdout(), c, query) })
				if n == 0 && err == nil {
					warnIfGlob(cmd.ErrOrStderr(), "ls", prefix)
				}
				return err
			})
		},
	}
	f.Register(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.start, "start", "", "first key")
	flags.StringVar(&f.end, "end", "", "end, which is not listed itself")
	flags.StringVar(&f.separator, "separator", "", "list one level: group keys into folders that end with this text")
	flags.BoolVarP(&f.reverse, "reverse", "r", false, "begin with the last key")
	flags.Uint64VarP(&f.limit, "limit", "n", 0, "list at most this many keys")
	flags.BoolVarP(&f.long, "long", "l", false, "show versions, sizes and expiry times, too")
	flags.BoolVar(&f.count, "count", false, "print only the number of keys")
	cli.CheckedOutputFlag(cmd, &f.format)
	return cmd
}

func (f *lsFlags) printCount(ctx context.Context, w io.Writer, c *rest.Client, query url.Values) error {
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	query.Set("count", "true")
	query.Set("timeout", f.Timeout.String())
	var n api.KeyCount
	if err := c.JSON(ctx, api.KeysPath, query, &n); err != nil {
		return err
	}
	if f.format == output.JSON {
		return output.WriteJSON(w, n)
	}
	_, err := fmt.Fprintln(w, n.Count)
	return err
}

// print lists page after page, and returns the number of keys.
func (f *lsFlags) print(ctx context.Context, w io.Writer, c *rest.Client, query url.Values) (n uint64, err error) {
	out := bufio.NewWriter(w)
	defer func() { err = cmp.Or(err, out.Flush()) }()
	query.Set("reverse", strconv.FormatBool(f.reverse))
	terminal := cli.IsTerminal(w)
	for f.limit == 0 || n < f.limit {
		page := uint64(lsPageSize)
		if f.limit > 0 {
			page = min(page, f.limit-n)
		}
		query.Set("limit", strconv.FormatUint(page, 10))
		keys, err := f.fetchPage(ctx, c, query)
		if err != nil {
			return n, err
		}
		entries, err := f.entriesOf(keys)
		if err != nil {
			return n, err
		}
		for _, e := range entries {
			if err := f.printEntry(out, e, terminal); err != nil {
				return n, err
			}
		}
		n += uint64(len(entries))
		if keys.Next == "" {
			break
		}
		query.Set("cursor", keys.Next)
	}
	return n, nil
}

func (f *lsFlags) fetchPage(ctx context.Context, c *rest.Client, query url.Values) (*api.Keys, error) {
	ctx, cancel := progress.WithTimeout(ctx, f.Timeout)
	defer cancel()
	return rest.Get[api.Keys](ctx, c, api.KeysPath, query)
}

// lsEntry is a key or a folder.
type lsEntry struct {
	key    *api.Key
	name   []byte
	folder bool
}

// entriesOf returns the keys and folders of a page in the order of the listing.
func (f *lsFlags) entriesOf(page *api.Keys) ([]lsEntry, error) {
	all := slices.Clip(page.Keys)
	for _, name := range page.Prefixes {
		all = append(all, api.Key{Key: name})
	}
	for _, name := range page.PrefixesBase64 {
		all = append(all, api.Key{KeyBase64: name})
	}
	entries := make([]lsEntry, len(all))
	for i := range all {
		name, _, err := rest.DecodeKeyValue(&all[i])
		if err != nil {
			return nil, err
		}
		entries[i] = lsEntry{key: &all[i], name: name, folder: i >= len(page.Keys)}
	}
	slices.SortFunc(entries, func(a, b lsEntry) int { return bytes.Compare(a.name, b.name) })
	if f.reverse {
		slices.Reverse(entries)
	}
	return entries, nil
}

func (f *lsFlags) printEntry(w io.Writer, e lsEntry, terminal bool) error {
	k, key := e.key, string(e.name)
	switch {
	case f.format == output.JSON && e.folder:
		return jsontext.WriteLine(w, api.Folder{Prefix: k.Key, PrefixBase64: k.KeyBase64})
	case f.format == output.JSON:
		return jsontext.WriteLine(w, k)
	}
	if terminal || f.long {
		key = output.Printable(key)
	}
	if !f.long {
		_, err := fmt.Fprintln(w, key)
		return err
	}
	if e.folder {
		_, err := fmt.Fprintf(w, "%10s  %10s  %-19s  %s\n", "-", "folder", "-", key)
		return err
	}
	expires := "-"
	if k.Expires != nil {
		expires = output.LocalTime(*k.Expires)
	}
	_, err := fmt.Fprintf(w, "%10d  %10d  %-19s  %s\n", k.Version, k.Bytes, expires, key)
	return err
}

// warnIfGlob explains why no key begins with a prefix that looks like a pattern of other programs.
func warnIfGlob(w io.Writer, command, prefix string) {
	if strings.HasSuffix(prefix, "*") {
		fmt.Fprintf(w, "no key begins with %s; %s takes the beginning of the keys, not a pattern: leave out the *\n", output.Printable(prefix), command)
	}
}
