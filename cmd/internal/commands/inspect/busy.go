package inspect

import (
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

const busyHelp = `Show who and what causes the load: the requests and bytes a second of each client and each prefix, and of the keys and
partitions that get many more requests than others.

A client is a token, or else a host. A prefix ends at the first or second / or : of a key. REST, Redis's port and Go clients all
count, and so do refused requests. The rates are estimates for the last 5 to 10 seconds. On a cluster with tokens, only
administrators may see them.`

func newBusy() *cobra.Command {
	return cli.GetCommand[api.Busy]{
		Use: "busy", Short: "List the busiest clients, prefixes and keys", Long: busyHelp,
		Example:   "  kring busy\n  kring busy -o json | jq -r '.clients[0].client'",
		Arguments: cli.RangeArgs(0, 0, "no arguments"), Request: cli.FixedPath(api.BusyPath), PrintTable: printBusy,
	}.Command()
}

func printBusy(w io.Writer, v *api.Busy) error {
	var text strings.Builder
	for _, s := range v.Silent {
		text.WriteString(output.Escape("not known for "+s.Node+": "+s.Error) + "\n")
	}
	row := func(r api.Rates, cells ...string) []string {
		return append(cells, output.Rate(r.ReadsPerSecond), output.Rate(r.WritesPerSecond), output.Size(uint64(r.BytesPerSecond)))
	}
	place := func(what string, p *api.BusyPartition) []string {
		return row(p.Rates(), what, strconv.FormatUint(uint64(p.Partition), 10), p.Node)
	}
	var clients, prefixes, keys [][]string
	for _, c := range v.Clients {
		clients = append(clients, row(c.Rates, c.Client))
	}
	for _, p := range v.Prefixes {
		prefixes = append(prefixes, row(p.Rates, busyName(p.Prefix, p.PrefixBase64)))
	}
	for i := range v.Keys {
		keys = append(keys, place(busyName(v.Keys[i].Key, v.Keys[i].KeyBase64), &v.Keys[i].BusyPartition))
	}
	for i := range v.Partitions {
		keys = append(keys, place("(all keys)", &v.Partitions[i]))
	}
	for _, table := range []struct {
		header []string
		rows   [][]string
	}{{[]string{"CLIENT"}, clients}, {[]string{"PREFIX"}, prefixes}, {[]string{"KEY", "PARTITION", "NODE"}, keys}} {
		if len(table.rows) > 0 {
			if err := output.WriteTable(&text, append(table.header, "READS/S", "WRITES/S", "BYTES/S"), table.rows); err != nil {
				return err
			}
			text.WriteString("\n")
		}
	}
	if len(keys) == 0 {
		text.WriteString("No key or partition stands out.\n\n")
	}
	_, err := io.WriteString(w, strings.TrimSuffix(text.String(), "\n"))
	return err
}

func busyName(text, encoded string) string {
	if encoded != "" {
		return "base64 " + encoded
	}
	return text
}
