package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const standardHelp = `Run the standard benchmarks on a temporary cluster of three nodes, a coordinator and a gateway:

  Go client   PUT with 1, 64, 256 callers, GET with 64, 256; YCSB A, B with 64
  open loop   PUT and GET at half of the highest rate of the first round
  REST        GET and PUT over 64 connections
  ratio       REST GET to a bare net/http and chi handler, in turns

Every round measures all steps, and even rounds reverse their order. The tables show the median and range of throughput,
latency, write amplification, and each role's peak memory and CPU seconds per million operations. The defaults take
about 5 minutes.`

const standardExamples = `  kring-measure standard
  kring-measure standard --rounds 5 --json standard.json`

type standardFlags struct {
	experimentFlags
	config experiment.StandardConfig
}

func newStandard() *cobra.Command {
	f := standardFlags{experimentFlags: experimentFlags{pageSection: experiment.StandardPlace, commandLine: reproducibleCommandLine}}
	cmd := &cobra.Command{
		Use: "standard", Short: "Run the standard benchmarks on a temporary cluster", Long: standardHelp, Example: standardExamples,
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.register(cmd, &f.config.Data)
	f.registerQuick(cmd)
	cmd.Flags().IntVar(&f.config.Rounds, "rounds", 3, "number of measurements of each step")
	return cmd
}

func (f *standardFlags) run(cmd *cobra.Command) error {
	if err := errors.Join(f.applyQuickDefaults(cmd), f.config.Validate()); err != nil {
		return exit.With(exit.Usage, err)
	}
	return f.runInScratchDir(cmd, "kring-standard-", func(ctx context.Context, dir string) (experimentReport, error) {
		f.config.Start, f.config.Progress = newClusterStarter(dir), f.progressPrinter(cmd.OutOrStdout())
		r, err := experiment.RunStandard(ctx, f.config)
		if err != nil {
			return nil, err
		}
		return r, nil
	})
}
