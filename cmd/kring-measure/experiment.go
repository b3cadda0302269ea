package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/bench/report"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/lab"
	"github.com/kringdb/kring/cmd/internal/service"
)

// experimentFlags are the common flags of the commands that start clusters of their own and measure them.
type experimentFlags struct {
	dir, json, html, markdown string // html: only for experiments whose reports have a page
	quick, quiet              bool
	pageSection               experiment.Place
	commandLine               func(*cobra.Command) string // returns the command that a page shows
}

func (f *experimentFlags) register(cmd *cobra.Command, data *experiment.Data) {
	f.registerWithoutKeys(cmd, data)
	flags := cmd.Flags()
	flags.Uint64Var(&data.Keys, "keys", 100_000, "number of keys")
	flags.IntVar(&data.ValueSize, "value-size", 128, "value size in bytes")
	config.MarkSizeFlags(flags, "value-size")
}

func (f *experimentFlags) registerWithoutKeys(cmd *cobra.Command, data *experiment.Data) {
	flags := cmd.Flags()
	flags.DurationVar(&data.Duration, "duration", 5*time.Second, "duration of each measurement")
	flags.DurationVar(&data.WarmUp, "warm-up", time.Second, "warm-up time before each measurement")
	flags.Uint64Var(&data.Seed, "seed", 1, "the same seed chooses the same operations")
	flags.StringVar(&f.dir, "dir", "", "directory on a disk for the servers' data (default: the temporary directory)")
	flags.StringVar(&f.json, "json", "", "also write all figures to this file (- for standard output)")
	flags.StringVar(&f.markdown, "markdown", "", f.page().usage())
	flags.BoolVar(&f.quiet, "quiet", false, "print the tables only")
}

func (f *experimentFlags) registerQuick(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.quick, "quick", false, "run each step briefly as a smoke test; the figures are meaningless")
}

// applyQuickDefaults applies --quick. It does not change flags that were given.
func (f *experimentFlags) applyQuickDefaults(cmd *cobra.Command) error {
	if !f.quick {
		return nil
	}
	var failures []error
	for name, value := range map[string]string{
		"rounds": "1", "duration": "200ms", "warm-up": "100ms", "keys": "1000", "nodes": "3", "value-sizes": "16384", "key-counts": "1000",
	} {
		if flag := cmd.Flags().Lookup(name); flag != nil && !flag.Changed {
			failures = append(failures, flag.Value.Set(value))
		}
	}
	return errors.Join(failures...)
}

func (f *experimentFlags) page() markdownPage {
	return markdownPage{path: f.markdown, section: f.pageSection}
}

// progressPrinter returns the function that prints lines while the experiment runs.
func (f *experimentFlags) progressPrinter(w io.Writer) func(line string) {
	if f.quiet {
		return nil
	}
	return func(line string) { fmt.Fprintln(w, line) }
}

// experimentReport writes the figures of an experiment in several formats.
type experimentReport interface {
	WriteText(w io.Writer) error
	WriteMarkdown(w io.Writer, command string) error
	WriteJSON(w io.Writer) error
}

// runInScratchDir calls measure, whose clusters use a directory of their own. Then it prints the tables and writes the
// files that the flags request. A report that measure returns with an error is incomplete: the files receive it, but
// the page does not.
func (f *experimentFlags) runInScratchDir(cmd *cobra.Command, name string, measure func(ctx context.Context, dir string) (experimentReport, error)) (err error) {
	out, err := f.openOutputs(cmd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	ctx, stop := service.SignalContext(cmd.Context())
	defer stop()
	return lab.WithScratchDir(ctx, f.dir, name, func(dir string) error {
		r, err := measure(ctx, dir)
		if r == nil {
			return err
		}
		return errors.Join(err, f.save(out, r, err == nil))
	})
}

// experimentOutput holds the open files of an experiment. json and html are nil unless they were requested.
type experimentOutput struct {
	lab.OutputFiles
	json, html io.Writer
}

func (f *experimentFlags) openOutputs(cmd *cobra.Command) (*experimentOutput, error) {
	out := &experimentOutput{OutputFiles: lab.OutputFiles{Command: cmd}}
	var jsonErr, htmlErr error
	out.json, jsonErr = out.Open("json", f.json)
	out.html, htmlErr = out.Open("html", f.html)
	if err := errors.Join(f.page().check("markdown"), jsonErr, htmlErr); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	return out, nil
}

func (f *experimentFlags) save(out *experimentOutput, r experimentReport, complete bool) error {
	failures := []error{r.WriteText(out.TextWriter())}
	if out.json != nil {
		failures = append(failures, r.WriteJSON(out.json))
	}
	if paged, there := r.(interface{ Page() report.Document }); there && out.html != nil {
		failures = append(failures, paged.Page().Write(out.html))
	}
	if !complete {
		return errors.Join(failures...)
	}
	var page bytes.Buffer
	failures = append(failures, r.WriteMarkdown(&page, f.commandLine(out.Command)), f.page().update(page.String()))
	return errors.Join(failures...)
}

// outputFlagNames are the flags that select where figures go. They do not affect the figures, and their paths are
// valid on one machine only.
var outputFlagNames = []string{"dir", "html", "json", "markdown", "quiet"}

// reproducibleCommandLine returns the command with the given flags that affect the figures. A page shows it, so that
// readers can repeat the measurement.
func reproducibleCommandLine(cmd *cobra.Command) string {
	var b strings.Builder
	b.WriteString(cmd.CommandPath())
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if slices.Contains(outputFlagNames, flag.Name) {
			return
		}
		fmt.Fprintf(&b, " --%s", flag.Name)
		if flag.Value.Type() != "bool" {
			fmt.Fprintf(&b, " %s", strings.Trim(flag.Value.String(), "[]"))
		}
	})
	return b.String()
}
