package lab

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
)

const diffHelp = `Compare runs or sweeps before and after a change, and exit with 1 on a regression. Both sides
must have used the same settings, and none may have ended in an error.

For each figure, the command prints the ratio of the geometric means and its confidence interval (Student's t, on the
logarithms). A figure has regressed if it is worse by more than --bound and its interval excludes 1. The intervals have
a joint confidence of 95%, so an unchanged system fails at most one comparison in twenty. For a change by half or more,
only the variation of the BEFORE runs counts as noise.

The last two rows compare failures and the longest outage, regardless of --bound. They have regressed if more operations
fail than chance explains, or if an outage has grown by about a second. An operation that waits that long counts as an
outage.

The intervals come from repeated runs. 'kring bench run --repeat 5 --json a.json' saves five runs in one file, and each
side may list several files, separated by commas. Alternate between the two sides on an otherwise idle machine. With a
single run on each side, the command uses the variation from second to second instead. For runs shorter than three
seconds, the ratio alone decides. "not known" marks a figure whose interval allows both no change and a large one.

For results of --sweep, the command compares the capacity. Its interval also covers the gap between the last rate that a
sweep held and the first that it missed.`

func newDiff() *cobra.Command {
	var (
		bound  float64
		format string
	)
	cmd := &cobra.Command{
		Use: "diff BEFORE AFTER", Short: "Compare runs, and fail on a regression", Long: diffHelp,
		Example: `  kring bench run --workload a --repeat 5 --json before.json
  kring bench run --workload a --repeat 5 --json after.json
  kring bench diff before.json after.json --bound 0.05
  kring bench diff a1.json,a2.json,a3.json b1.json,b2.json,b3.json`,
		Args: cli.RangeArgs(2, 2, "two files that --json wrote, or lists of them"),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, notes, err := diffFiles(args[0], args[1], bound)
			if err != nil {
				return err
			}
			if format == output.JSON {
				err = output.WriteJSON(cmd.OutOrStdout(), map[string]any{"figures": all, "notes": notes})
			} else {
				err = printDiff(cmd.OutOrStdout(), all, notes)
			}
			return errors.Join(err, regressionError(all, bound))
		},
	}
	cmd.Flags().Float64Var(&bound, "bound", 0.05, "fraction by which a figure may get worse")
	config.MarkPercentFlags(cmd.Flags(), "bound")
	cli.CheckedOutputFlag(cmd, &format)
	return cmd
}

func diffFiles(beforePaths, afterPaths string, bound float64) (all []bench.Difference, notes []string, err error) {
	before, sweepsBefore, err := readResults(beforePaths)
	if err != nil {
		return nil, nil, err
	}
	after, sweepsAfter, err := readResults(afterPaths)
	if err != nil {
		return nil, nil, err
	}
	switch {
	case len(sweepsBefore)+len(sweepsAfter) == 0:
		all, notes, err = bench.Diff(before, after, bound)
	case len(before)+len(after) == 0:
		all, notes, err = bench.DiffSweeps(sweepsBefore, sweepsAfter, bound)
	default:
		err = errors.New("the files have sweeps and single runs: compare sweeps with sweeps, or runs with runs")
	}
	return all, notes, exit.With(exit.Usage, err)
}

func printDiff(w io.Writer, all []bench.Difference, notes []string) error {
	header := []string{"figure", "before", "after", "ratio", "95% interval", "runs", ""}
	var rows [][]string
	for _, d := range all {
		interval, ratio := "one run: none", fmt.Sprintf("%.3f", d.Ratio)
		switch {
		case d.Low != nil && d.High != nil:
			interval = fmt.Sprintf("%.3f to %.3f", *d.Low, *d.High)
		case d.Low != nil:
			interval = fmt.Sprintf("at least %.3f", *d.Low)
		case d.High != nil:
			interval = fmt.Sprintf("at most %.3f", *d.High)
		case d.Figure == bench.CapacityFigure:
			interval = "none"
		}
		if d.Ratio == 0 {
			ratio, interval = "", ""
		}
		rows = append(rows, []string{
			d.Figure, d.Format(d.A), d.Format(d.B), ratio, interval,
			fmt.Sprintf("%d, %d", d.RunsA, d.RunsB), d.Verdict,
		})
	}
	if err := output.WriteTable(w, header, rows); err != nil {
		return err
	}
	for _, n := range notes {
		if _, err := fmt.Fprintf(w, "note: %s\n", n); err != nil {
			return err
		}
	}
	return nil
}

func regressionError(all []bench.Difference, bound float64) error {
	var ratios, others []string
	for _, d := range all {
		switch {
		case !d.Regression:
		case d.Ratio == 0: // the bound does not apply
			verb := "rose"
			if d.HigherIsBetter {
				verb = "fell"
			}
			others = append(others, fmt.Sprintf("%s %s from %s to %s", d.Figure, verb, d.Format(d.A), d.Format(d.B)))
		default:
			ratios = append(ratios, d.Figure)
		}
	}
	if len(ratios) > 0 {
		others = append(others, fmt.Sprintf("worse by more than %g%%: %s", 100*bound, strings.Join(ratios, ", ")))
	}
	if len(others) == 0 {
		return nil
	}
	return errors.New(strings.Join(others, "; "))
}

// readResults reads runs and sweeps. Commas separate the files in paths, and each file may hold several results. Of a
// scenario, it reads the run of its load.
func readResults(paths string) (runs []*bench.Result, sweeps []*bench.SweepResult, err error) {
	for path := range strings.SplitSeq(paths, ",") {
		pages, err := readPages(path)
		if err != nil {
			return nil, nil, err
		}
		for _, page := range pages {
			switch {
			case page.Failure != nil:
				return nil, nil, exit.Usagef("%s: the scenario ended in an error: %w", path, page.Failure)
			case page.Sweep != nil:
				sweeps = append(sweeps, page.Sweep)
			default:
				runs = append(runs, page.Result)
			}
		}
	}
	return runs, sweeps, nil
}
