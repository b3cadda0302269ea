package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/importer"
	"github.com/kringdb/kring/cmd/internal/rest"
)

const importHelp = `Store the keys and values of FILE, or of standard input. It replaces the values of keys that exist. FILE has one of two
formats, which import recognizes by the first character:

  NDJSON  one JSON object on each line, as kring export writes it:
          {"key":"a","value":"1"}
  CSV     a header with the columns key and value, or with those of --key
          and --value. Commas, semicolons, tabs and pipes separate cells. With
          --whole-row, each value is its whole row as a JSON object.

--dry-run stores nothing: it checks FILE, and prints the first records as they would be stored, with the separator,
encoding and header that import has found. Other options correct them.
--columns with --header renames the columns.

Text is UTF-8 or, with a byte-order mark, UTF-16. For other files, name the --encoding. A value has at most 16 MiB, or
the limit of the cluster. A row of a table has at most 32 MiB and 1,048,576 cells.

Records for one key take effect in their order, and the summary counts the replaced ones.
The import waits while nodes fail. It stops at the first record that
cannot be read or stored, and names its line. After an interruption, run the same command again: it continues where
FILE.progress says, unless FILE, the options or the cluster have changed.`

const importExamples = `  kring import all.ndjson
  kring import users.csv --key email --whole-row --prefix users/
  kring import users.csv --key email --whole-row --dry-run
  kring import words.tsv --columns key,value   a table without a header
  zcat all.ndjson.gz | kring import -`

type importFlags struct {
	clientFlags
	records.Options
	columns string
	dryRun  bool
}

func newImport() *cobra.Command {
	var f importFlags
	cmd := &cobra.Command{
		Use: "import FILE|-", Short: "Store the keys and values of a file", Long: importHelp, Example: importExamples,
		Args: arguments(1, 1, "FILE, or - for standard input"),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := output.Check(f.Format, records.Auto, records.NDJSON, records.CSV)
			if err == nil {
				err = output.Check(f.Quotes, records.QuotesAuto, records.QuotesEnclose, records.QuotesText)
			}
			if err == nil {
				f.Columns, err = records.ColumnNames(f.columns)
			}
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			f.Notice = func(text string) { fmt.Fprintln(cmd.ErrOrStderr(), output.Escape(text)) }
			if f.dryRun {
				return f.preview(cmd, args[0])
			}
			return f.session(cmd, func(ctx context.Context, c *rest.Client) error { return f.run(ctx, cmd, c, args[0]) })
		},
	}
	f.registerWith(cmd, waitTimeout)
	flags := cmd.Flags()
	flags.BoolVar(&f.dryRun, "dry-run", false, "store nothing; check FILE and print its first records")
	flags.StringVar(&f.Format, "format", records.Auto, "auto, ndjson or csv")
	flags.StringVar(&f.Encoding, "encoding", "", "encoding of the text, such as windows-1252")
	flags.StringVar(&f.Prefix, "prefix", "", "put this before each key")
	flags.StringVar(&f.Key, "key", "key", "column or field of the keys")
	flags.StringVar(&f.Value, "value", "value", "column or field of the values")
	flags.BoolVar(&f.WholeRow, "whole-row", false, "store each row as a JSON object; with --key, also each line")
	flags.StringVar(&f.columns, "columns", "", "CSV: names of the columns, separated by commas, for a table without a header")
	flags.UintVar(&f.Header, "header", 0, "CSV: line of the header; 0: find it")
	flags.StringVar(&f.Separator, "separator", "", "CSV: comma, semicolon, tab, pipe or another character; empty: find it")
	flags.StringVar(&f.Quotes, "quotes", records.QuotesAuto, "CSV: auto, or whether quotation marks enclose cells or are text")
	return cmd
}

func openImport(cmd *cobra.Command, path string) (*importer.File, error) {
	if path == "-" {
		return importer.Stream(sayWaiting(cmd.InOrStdin(), cmd.ErrOrStderr(), "records")), nil
	}
	return importer.Open(path)
}

func (f *importFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client, path string) error {
	file, err := untilDone(ctx, func() (*importer.File, error) { return openImport(cmd, path) }) // a named pipe may never open
	if err != nil {
		return err
	}
	t := newTally(cmd.ErrOrStderr(), file.Size())
	i := importer.Import{
		Options: f.Options, Client: c, Timeout: f.timeout, Fingerprint: f.place(),
		Stored: func(keys uint64, read int64) { t.add(keys, read-t.bytes) }, Ended: t.end,
	}
	return i.Run(ctx, file)
}

func (f *importFlags) preview(cmd *cobra.Command, path string) error {
	file, err := openImport(cmd, path)
	if err != nil {
		return err
	}
	return importer.Preview(file, f.Options, func(line []byte) error {
		text := string(line)
		if isTerminal(cmd.OutOrStdout()) {
			text = output.Escape(strings.TrimSuffix(text, "\n")) + "\n"
		}
		_, err := io.WriteString(cmd.OutOrStdout(), text)
		return err
	})
}

// place returns the options on which the number of a record depends.
func (f *importFlags) place() string {
	return strings.Join([]string{
		f.Format, f.Encoding, f.Prefix, f.Key, f.Value, fmt.Sprint(f.WholeRow), strings.Join(f.addresses, ","),
		f.columns, fmt.Sprint(f.Header), f.Separator, f.Quotes,
	}, "\n")
}
