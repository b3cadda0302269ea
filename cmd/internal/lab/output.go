package lab

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/report"
	"github.com/kringdb/kring/cmd/internal/cli"
)

// runOutputFlags holds the flags that select where the figures of a run go.
type runOutputFlags struct {
	json, html, csv, histograms string
	linePerSecond               bool
}

func (f *runOutputFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.json, "json", "", "also write the result to this file (- for standard output)")
	flags.StringVar(&f.html, "html", "", "also write a page with plots to this file; it needs no network")
	flags.StringVar(&f.csv, "csv", "", "also write each second's results to this CSV file")
	flags.StringVar(&f.histograms, "hlog", "", "also write each second's latencies to this file, in HdrHistogram's log format")
	flags.BoolVar(&f.linePerSecond, "lines", false, "print one line per second, even on a terminal")
}

// benchOutput writes the figures of a run to the terminal and to files.
type benchOutput struct {
	textOut     io.Writer
	printer     *bench.Printer
	liveDisplay *bench.Live // nil: print lines
	quiet       bool

	csv        *bench.CSV
	histograms *bench.HistogramLog
	json, html io.Writer
	files      OutputFiles

	endRun context.CancelFunc // set by untilUnread
}

// open opens the files. If quiet is set, the figures of each second are not printed.
func (f *runOutputFlags) open(cmd *cobra.Command, quiet bool) (*benchOutput, error) {
	o := &benchOutput{files: OutputFiles{Command: cmd}, quiet: quiet, endRun: func() {}}
	if err := o.openFiles(f); err != nil {
		return nil, errors.Join(err, o.close())
	}
	o.textOut = o.files.TextWriter()
	o.printer = bench.NewPrinter(o.textOut)
	if width := cli.TerminalWidth(o.textOut); width > 0 && !f.linePerSecond && !quiet {
		o.liveDisplay = bench.NewLive(o.textOut, "kring bench", width)
	}
	return o, nil
}

func (o *benchOutput) openFiles(f *runOutputFlags) error {
	var csv, histograms io.Writer
	for _, file := range []struct {
		flag, path string
		to         *io.Writer
	}{{"json", f.json, &o.json}, {"html", f.html, &o.html}, {"csv", f.csv, &csv}, {"hlog", f.histograms, &histograms}} {
		var err error
		if *file.to, err = o.files.Open(file.flag, file.path); err != nil {
			return err
		}
	}
	if csv != nil {
		o.csv = bench.NewCSV(csv)
	}
	if histograms != nil {
		o.histograms = bench.NewHistogramLog(histograms)
	}
	return nil
}

// attach sends the figures of each second of a run to o.
func (o *benchOutput) attach(c *bench.Config) {
	if o.liveDisplay != nil {
		o.liveDisplay.Reset()
	}
	c.Histograms = o.histograms
	c.OnSecond = func(s bench.Second) {
		if o.csv != nil {
			o.csv.Second(s)
		}
		switch {
		case o.quiet:
		case o.liveDisplay != nil:
			o.liveDisplay.Second(s)
		default:
			o.printer.Second(s)
		}
		onlyText := o.json == nil && o.html == nil && o.csv == nil && o.histograms == nil
		if onlyText && o.printer.Err() != nil {
			o.endRun()
		}
	}
}

// untilUnread returns the context of a run. It ends if the text is the only output, and its reader has left.
func (o *benchOutput) untilUnread(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, o.endRun = context.WithCancel(ctx)
	return ctx, o.endRun
}

// save writes the result to the file of --json, and the page to the file of --html.
func (o *benchOutput) save(result interface{ WriteJSON(w io.Writer) error }, page report.Document) error {
	var failures []error
	if o.json != nil {
		failures = append(failures, result.WriteJSON(o.json))
	}
	if o.html != nil {
		failures = append(failures, page.Write(o.html))
	}
	return errors.Join(failures...)
}

// close closes the files and returns the errors of all outputs.
func (o *benchOutput) close() error {
	var failures []error
	if o.printer != nil {
		failures = append(failures, o.printer.Err())
	}
	if o.liveDisplay != nil {
		failures = append(failures, o.liveDisplay.Err())
	}
	if o.csv != nil {
		failures = append(failures, o.csv.Err())
	}
	if o.histograms != nil {
		failures = append(failures, o.histograms.Err())
	}
	return errors.Join(append(failures, o.files.Close())...)
}
