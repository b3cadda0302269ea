package lab

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const standardHelp = `Start a cluster of processes on this machine (3 nodes, a coordinator, a gateway), measure the standard set, and stop it:

  Go client   PUT with 1, 64, 256 callers, GET with 64, 256; YCSB A, B with 64
  open loop   PUT and GET at half of the highest rate of the first round
  REST        GET and PUT over 64 connections
  ratio       REST GET to a bare net/http and chi handler, in turns

Each step is measured in every round; even rounds go through the steps in reverse. Printed are medians, the lowest and the highest:
throughput, latency, CPU seconds for a million operations and peak memory by role, and bytes written to disk for each byte of
keys and values. With the defaults it takes about 5 minutes.`

const standardExamples = `  kring bench standard
  kring bench standard --rounds 5 --json standard.json
  kring bench standard --json standard.json`

type standardFlags struct {
	experimentFlags
	config experiment.StandardConfig
}

func newStandard() *cobra.Command {
	f := standardFlags{experimentFlags: experimentFlags{place: experiment.StandardPlace, command: commandGiven}}
	cmd := &cobra.Command{
		Use: "standard", Short: "Measure a cluster of its own with the standard set", Long: standardHelp, Example: standardExamples,
		Args: cli.Arguments(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.register(cmd, &f.config.Data)
	f.registerQuick(cmd)
	cmd.Flags().IntVar(&f.config.Rounds, "rounds", 3, "times that each step is measured")
	return cmd
}

func (f *standardFlags) run(cmd *cobra.Command) error {
	if err := errors.Join(f.shorten(cmd), f.config.Validate()); err != nil {
		return exit.With(exit.Usage, err)
	}
	return f.inScratch(cmd, "kring-standard-", func(ctx context.Context, dir string) (experimentReport, error) {
		f.config.Start, f.config.Progress = measuredClusters(dir), f.progress(cmd.OutOrStdout())
		r, err := experiment.RunStandard(ctx, f.config)
		if err != nil {
			return nil, err
		}
		return r, nil
	})
}
