package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const costHelp = `Measure how the cost of a request depends on the number of nodes, the value size and the number of
keys. For each data point, the command starts a temporary cluster on this machine, loads it, and measures PUT and GET
with 64 callers of the Go client. Node counts are also measured in an open loop at --rate.

The tables show CPU microseconds per request for each role, throughput, p99 latency, memory and bytes written to disk.
--html plots them.

The defaults take about 10 minutes, and --many-keys adds about 10 minutes and several GB of disk space. For a shorter
run, use --axes, --nodes, --value-sizes, --key-counts or --duration. If the run is interrupted or fails, --json and
--html save the results so far and mark them as incomplete, while --markdown leaves its page unchanged.`

type costFlags struct {
	experimentFlags
	config     experiment.CostConfig
	axes       []string
	axisValues experiment.CostAxes
	manyKeys   bool
}

func newCost() *cobra.Command {
	f := costFlags{experimentFlags: experimentFlags{pageSection: experiment.CostPlace, commandLine: reproducibleCommandLine}}
	values := experiment.DefaultCostAxes()
	cmd := &cobra.Command{
		Use: "cost", Short: "Measure request cost by node count, value size and key count", Long: costHelp,
		Example: `  kring-measure cost --html c.html --markdown bench/results/cost.md
  kring-measure cost --axes nodes --nodes 3,6 --rate 1000
  kring-measure cost --axes keys --many-keys --duration 10s`,
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.register(cmd, &f.config.Data)
	f.registerQuick(cmd)
	flags := cmd.Flags()
	flags.Float64Var(&f.config.Rate, "rate", 2000, "operations per second in the open loops")
	flags.StringSliceVar(&f.axes, "axes", experiment.Axes(), "what to measure: any of "+strings.Join(experiment.Axes(), ", "))
	flags.IntSliceVar(&f.axisValues.Nodes, "nodes", values.Nodes, "node counts to measure")
	flags.IntSliceVar(&f.axisValues.ValueSizes, "value-sizes", values.ValueSizes, "sizes of values in bytes; 10,000 keys, fewer where they would be more than 128 MiB")
	config.MarkSizeFlags(flags, "value-sizes")
	flags.UintSliceVar(&f.axisValues.Keys, "key-counts", values.Keys, "key counts to measure")
	flags.BoolVar(&f.manyKeys, "many-keys", false, "also measure 10,000,000 keys")
	flags.StringVar(&f.html, "html", "", "also write a page with plots to this file; it needs no network")
	return cmd
}

func (f *costFlags) run(cmd *cobra.Command) error {
	if err := f.applyQuickDefaults(cmd); err != nil {
		return exit.With(exit.Usage, err)
	}
	for _, axis := range f.axes {
		if !slices.Contains(experiment.Axes(), axis) {
			return exit.Usagef("--axes %s: write some of %s", axis, strings.Join(experiment.Axes(), ","))
		}
	}
	if f.manyKeys && !slices.Contains(f.axisValues.Keys, experiment.ManyKeys) {
		f.axisValues.Keys = append(f.axisValues.Keys, experiment.ManyKeys)
	}
	points := experiment.CostPoints(f.config.Data, f.axisValues)
	f.config.Points = slices.DeleteFunc(points, func(p experiment.Point) bool { return !slices.Contains(f.axes, p.Axis) })
	if err := f.config.Validate(); err != nil {
		return exit.With(exit.Usage, err)
	}
	return f.runInScratchDir(cmd, "kring-cost-", func(ctx context.Context, dir string) (experimentReport, error) {
		f.config.Start, f.config.Progress = newClusterStarter(dir), f.progressPrinter(cmd.OutOrStdout())
		r, err := experiment.RunCost(ctx, f.config)
		if r == nil {
			return nil, err
		}
		return r, err
	})
}
