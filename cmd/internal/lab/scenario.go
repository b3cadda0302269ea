package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/bench/scenarios"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/service"
)

const scenarioHelp = `Run a scenario, such as a failover, on a temporary cluster under load. The report shows:

  - the time until the cluster detected each event, until every sampled key
    was writable again, and until all copies were in place
  - the bytes that moved, compared with the minimum needed
  - the slowest second, failed requests and lost writes
  - whether the histories of the sampled keys are linearizable (Porcupine)

The exit code is 1 if an acknowledged write was lost, a check failed, or the cluster had not settled by the end.

The built-in scenarios are grow, shrink, failover, rolling-restart and no-coordinators. To write your own, start from
the output of --print, or from this file:

  name: mine
  cluster: {coordinators: 3, nodes: 3, gateways: 2}
  load: {workload: a, keys: 20000, value_size: 1024, rate: 300}
  duration: 120s
  events:
    20s: add node
    60s: drain n2
    90s: [kill -9 n4, stop coordinators]

The workload may be a mix, as in {get: 80, put: 20}: see 'kring bench run --help'.

An event is "add node", "rolling restart", or an action followed by a member, such as n1, c1 or g1. The actions are
drain, remove, kill -9, stop, start, restart, pause and resume. With kill -9, stop and start, "coordinators" selects all
coordinators.`

type scenarioFlags struct {
	list, print, quiet bool
	rate               float64
	seed               uint64
	outputs            runOutputFlags
}

func newScenario() *cobra.Command {
	var f scenarioFlags
	cmd := &cobra.Command{
		Use: "scenario NAME|FILE", Short: "Measure failovers and resizing on a temporary cluster", Long: scenarioHelp,
		Example: `  kring bench scenario failover --html failover.html
  kring bench scenario grow --print > mine.yaml
  kring bench scenario mine.yaml --json mine.json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.list {
				return listScenarios(cmd)
			}
			if len(args) == 0 {
				return exit.Usagef("name a scenario, %s, or a file", strings.Join(scenarios.Names(), ", "))
			}
			return f.run(cmd, args[0])
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.list, "list", false, "list the built-in scenarios")
	flags.BoolVar(&f.print, "print", false, "print the scenario's file and exit")
	flags.Float64Var(&f.rate, "rate", 0, "operations per second; overrides the file")
	flags.Uint64Var(&f.seed, "seed", 0, "random seed; overrides the file")
	flags.BoolVar(&f.quiet, "quiet", false, "print the summary only")
	f.outputs.register(cmd)
	config.Exclude(flags, "lines", "quiet")
	config.Exclude(flags, "list", "print")
	for _, name := range []string{"list", "print"} { // they run nothing
		config.Replace(flags, name, "rate", "seed", "json", "html", "csv", "hlog")
	}
	return cmd
}

func listScenarios(cmd *cobra.Command) error {
	for _, name := range scenarios.Names() {
		s, err := scenarios.Open(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%-16s %s\n", name, s.About)
	}
	return nil
}

func (f *scenarioFlags) run(cmd *cobra.Command, name string) (err error) {
	s, err := scenarios.Open(name)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	if f.print {
		text, err := scenarios.Text(name)
		if err != nil {
			return err
		}
		_, err = cmd.OutOrStdout().Write(text)
		return err
	}
	if err := requireAboveZero(cmd, "rate"); err != nil {
		return err
	}
	if f.rate > 0 {
		s.Load.Rate = f.rate
	}
	if cmd.Flags().Changed("seed") {
		s.Load.Seed = f.seed
	}
	out, err := f.outputs.open(cmd, f.quiet)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.close()) }()
	ctx, stop := service.SignalContext(cmd.Context())
	defer stop()
	dir, err := os.MkdirTemp("", "kring-scenario-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	fmt.Fprintf(out.textOut, "%s: %s\n", s.Name, s.About)
	cluster, err := startScenarioCluster(ctx, s, filepath.Join(dir, "data"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.close()) }()
	return runScenario(ctx, s, cluster, out)
}

// scenarioTimeout is the timeout of one request. It is longer than a failover, so that requests fail because of the
// cluster and not because of the client.
const scenarioTimeout = 10 * time.Second

func runScenario(ctx context.Context, s *scenarios.Scenario, cluster *scenarioCluster, out *benchOutput) (err error) {
	open := func() (*bench.REST, error) {
		return bench.NewREST(bench.RESTConfig{Addresses: cluster.gatewayURLs(), Connections: defaultOutstanding, Timeout: scenarioTimeout})
	}
	target, err := open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	sampled, err := open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, sampled.Close()) }()
	ctx, cancel := out.untilUnread(ctx)
	defer cancel()
	var attached bench.Config
	out.attach(&attached)
	report, err := scenarios.Run(ctx, scenarios.Config{
		Scenario: s, Cluster: cluster, Target: target, Store: faults.NewREST(sampled), OnSecond: attached.OnSecond, Histograms: attached.Histograms,
		OnText: func(text string) {
			if !out.quiet && out.liveDisplay == nil {
				fmt.Fprintf(out.textOut, "         .. %s\n", text)
			}
		},
	})
	if err != nil {
		return err
	}
	out.printer.Summary(report.Result)
	return errors.Join(report.Text(out.textOut), out.save(report, report.Page()), report.Err())
}
