package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/records"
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

func (f *importFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client, path string) (err error) {
	file, err := untilDone(ctx, func() (*importFile, error) { return openImport(cmd, path) }) // a named pipe may never open
	if err != nil {
		return err
	}
	place := &file.progress
	place.Options = f.place()
	if err := place.load(ctx, c, f.timeout, f.Notice); err != nil {
		file.close()
		return err
	}
	r := readImport(ctx, file, f.Options, place.Records)
	defer r.stop()
	t := newTally(cmd.ErrOrStderr(), file.size)
	total := importTotal{}
	defer func() {
		t.end(err)
		total.report(f.Notice, err)
	}()
	for {
		part, err := r.next(ctx)
		if errors.Is(err, io.EOF) {
			return place.remove()
		}
		if err != nil {
			return place.keep(err)
		}
		s := sending{client: c, timeout: f.timeout, all: part.records, stored: make([]bool, len(part.records))}
		err = s.send(ctx)
		place.Records += uint64(s.before())
		t.add(total.count(&s), part.read-t.bytes)
		if err != nil {
			return place.keep(err)
		}
		place.saveSometimes(f.Notice)
	}
}

// place returns the options on which the number of a record depends.
func (f *importFlags) place() string {
	return strings.Join([]string{
		f.Format, f.Encoding, f.Prefix, f.Key, f.Value, fmt.Sprint(f.WholeRow), strings.Join(f.addresses, ","),
		f.columns, fmt.Sprint(f.Header), f.Separator, f.Quotes,
	}, "\n")
}

// previewed is how many records --dry-run prints.
const previewed = 10

// preview reads the whole file, and prints how it is read and its first records.
func (f *importFlags) preview(cmd *cobra.Command, path string) error {
	in, err := openImport(cmd, path)
	if err != nil {
		return err
	}
	defer in.close()
	file, err := records.Open(in, f.Options)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	for _, line := range file.About {
		f.Notice(line)
	}
	keys, all := keySet{}, 0
	for {
		r, err := file.Next()
		if errors.Is(err, io.EOF) {
			f.Notice(fmt.Sprintf("%d records with %d keys can be read; nothing was stored", all, keys.count))
			return nil
		}
		if err != nil {
			return err
		}
		keys.add(r.Key)
		if all++; all > previewed {
			continue
		}
		text := string(r.Text)
		if isTerminal(cmd.OutOrStdout()) {
			text = output.Escape(strings.TrimSuffix(text, "\n")) + "\n"
		}
		if _, err := io.WriteString(cmd.OutOrStdout(), text); err != nil {
			return err
		}
	}
}
