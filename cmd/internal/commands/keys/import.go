package keys

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/cells"
	"github.com/kringdb/kring/cmd/internal/records/exporter"
	"github.com/kringdb/kring/cmd/internal/records/importer"
	"github.com/kringdb/kring/cmd/internal/records/redis"
	"github.com/kringdb/kring/cmd/internal/rest"
)

var importHelp = fmt.Sprintf(`Store the keys and values of FILE, of standard input, or of a running Redis. It replaces the values of keys that exist.
FILE has one of four formats, which import recognizes by their beginnings:

  NDJSON  one JSON object on each line, as kring export writes it:
          {"key":"a","value":"1"}
  CSV     a header with the columns key and value, or with those of --key
          and --value. Commas, semicolons, tabs and pipes separate cells. With
          --whole-row, each value is its whole row as a JSON object.
  etcd    the output of: etcdctl get "" --prefix -w json
  Consul  the output of: consul kv export, or of: GET /v1/kv/?recurse

URL is redis://[USER@]HOST[:PORT][/DATABASE], or rediss:// for TLS. It names a Redis or Valkey server, or any node of a Redis
Cluster. Without DATABASE, import copies all databases. Put the password into REDISCLI_AUTH, or write USER:PASSWORD. The
import only reads the source, and takes no snapshot: if clients write to it meanwhile, import stores what it has read
and exits with 1. --match selects the keys of one application in a shared Redis.

If data of Redis, etcd or Consul does not fit into the cluster, import names it and stores nothing. From a pipe, it stores
the keys before it. --skip-unfit stores all that fits. Import always skips keys with a lease, and Consul's locks.

--compare stores nothing: it names each key that differs between the source and the cluster, and then exits with 1. It also
exits with 1 if a client writes to the source meanwhile, or if the source is a replica that its primary does not confirm.

--dry-run stores nothing: it checks the source, and lists all that does not fit. It prints the first records of FILE as they
would be stored, with the separator, encoding and header that import has found. Other options correct them.
--columns with --header renames the columns.

Text is UTF-8 or, with a byte-order mark, UTF-16. For other files, name the --encoding. A value has at most %d MiB, or
the limit of the cluster. A row of a table has at most %d MiB and %d cells.

The import waits while nodes fail. It stops at the first record that cannot be read or stored, and names its line. That
includes a ruler, a footer, a repeated header, a cut row, a second row with the same key and another value, and the
end of an export that has failed. In NDJSON without --key, lines for one key take effect in their order.

After an error or an interruption, run the same command again: it stores all records again.`,
	maxValueBytes>>20, cells.MaxRowBytes>>20, cells.MaxCells)

const importExamples = `  kring import all.ndjson
  kring import users.csv --key email --whole-row --prefix users/
  kring import users.csv --key email --whole-row --dry-run
  kring import words.tsv --columns key,value   a table without a header
  zcat all.ndjson.gz | kring import -
  kring import redis://10.0.0.5:6379 --dry-run
  kring import redis://10.0.0.5:6379
  kring import redis://10.0.0.5:6379 --compare
  kring import redis://10.0.0.5:6379 --match 'shop:*' --match 'cart:*'
  consul kv export | kring import - --format consul --prefix consul/`

type importFlags struct {
	cli.ClientFlags
	records.Options
	sourceFlags
	report                     *importReport
	columns                    string
	dryRun, compare, skipUnfit bool
}

func newImport() *cobra.Command {
	var f importFlags
	cmd := &cobra.Command{
		Use: "import FILE|-|URL", Short: "Store the keys and values of a file or of Redis", Long: importHelp, Example: importExamples,
		Args: cli.RangeArgs(1, 1, "FILE, - for standard input, or redis://HOST:PORT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := output.CheckFormat(f.Format, records.Auto, records.NDJSON, records.CSV, records.Etcd, records.Consul)
			if err == nil {
				err = output.CheckFormat(f.Quotes, records.QuotesAuto, records.QuotesEnclose, records.QuotesText)
			}
			if err == nil {
				f.Columns, err = records.ColumnNames(f.columns)
			}
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			f.report = &importReport{stdout: cmd.OutOrStdout(), stderr: cmd.ErrOrStderr()}
			f.Notice = f.report.printNotice
			if redis.IsURL(args[0]) {
				return f.runRedis(cmd, args[0])
			}
			if len(f.match) > 0 {
				return exit.With(exit.Usage, errors.New("--match applies only to Redis: for a file, export only the keys that you want"))
			}
			for _, name := range []string{"rate", "source-ca", "source-cert", "source-key"} {
				switch flag := cmd.Flags().Lookup(name); {
				case config.IsShared(flag):
					f.Notice("--" + name + " applies only to Redis, and has no effect on this import")
				case flag.Changed:
					return exit.Usagef("--%s applies only to Redis: leave it out", name)
				}
			}
			return f.WithClient(cmd, func(ctx context.Context, c *rest.Client) error { return f.run(ctx, cmd, c, args[0]) })
		},
	}
	f.RegisterWithTimeout(cmd, cli.WaitTimeout)
	flags := cmd.Flags()
	flags.BoolVar(&f.dryRun, "dry-run", false, "store nothing; check the source, and print the first records of FILE")
	flags.BoolVar(&f.compare, "compare", false, "store nothing; name the keys that differ between the source and the cluster")
	flags.BoolVar(&f.skipUnfit, "skip-unfit", false, "Redis, etcd, Consul: name and skip what does not fit, and store the rest")
	f.registerSource(flags)
	flags.StringVar(&f.Format, "format", records.Auto, "auto, ndjson, csv, etcd or consul")
	flags.StringVar(&f.Encoding, "encoding", "", "encoding of the text, such as windows-1252")
	flags.StringVar(&f.Prefix, "prefix", "", "put this before each key")
	flags.StringVar(&f.Key, "key", "key", "column or field of the keys")
	flags.StringVar(&f.Value, "value", "value", "column or field of the values")
	flags.BoolVar(&f.WholeRow, "whole-row", false, "store each row as a JSON object; with --key, also each line")
	flags.StringVar(&f.columns, "columns", "", "CSV: names of the columns, separated by commas, for a table without a header")
	flags.UintVar(&f.HeaderLine, "header", 0, "CSV: line of the header; 0: find it")
	flags.StringVar(&f.Separator, "separator", "", "CSV: comma, semicolon, tab, pipe or another character; empty: find it")
	flags.StringVar(&f.Quotes, "quotes", records.QuotesAuto, "CSV: auto, or whether quotation marks enclose cells or are text")
	config.Exclude(flags, "dry-run", "compare")
	config.Exclude(flags, "value", "whole-row")
	return cmd
}

func openImport(cmd *cobra.Command, path string) (*importer.File, error) {
	if path == "-" {
		return importer.Stream(withStdinHint(cmd.InOrStdin(), cmd.ErrOrStderr(), "records")), nil
	}
	return importer.Open(path)
}

func (f *importFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client, path string) error {
	file, err := cli.RunInterruptibly(ctx, func() (*importer.File, error) { return openImport(cmd, path) }) // a named pipe may never open
	if err != nil {
		return err
	}
	i := f.newImport(c)
	switch {
	case f.dryRun:
		_, err = cli.RunInterruptibly(ctx, func() (any, error) { return nil, i.Preview(ctx, file, f.report.printLine) }) // a pipe may never end
		return err
	case f.compare:
		return f.newComparison(i).CompareFile(ctx, file)
	}
	return i.Run(ctx, file)
}

func (f *importFlags) newImport(c *rest.Client) *importer.Import {
	return &importer.Import{
		Options: f.Options, SkipUnfit: f.skipUnfit,
		Target:   &importer.Target{Client: c, Timeout: f.Timeout, Notice: f.Notice, Optional: f.dryRun},
		NewMeter: func(name string, size int64) importer.Meter { return f.report.newMeter(name, size) },
	}
}

// newComparison returns the comparison of an import's source with the cluster.
func (f *importFlags) newComparison(i *importer.Import) *importer.Comparison {
	exportAll := func(ctx context.Context, prefixes []string, w io.Writer) (err error) {
		meter := f.report.newMeter("cluster", 0)
		addLine := func(line []byte) error {
			if !rest.IsNonFinalPart(line) {
				meter.Add(1, 0)
			}
			_, err := w.Write(line)
			return err
		}
		for n := 0; n < len(prefixes) && err == nil; n++ {
			err = exporter.List(ctx, i.Target.Client, f.Timeout, []byte(prefixes[n]), addLine)
		}
		meter.End(err)
		return err
	}
	return &importer.Comparison{Import: i, Export: exportAll, Show: f.report.printLine}
}
