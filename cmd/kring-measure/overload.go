package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/resources"
)

const (
	overloadCallers        = 64   // callers of the closed loop that finds the capacity
	overloadMaxInFlight    = 8000 // requests that an open loop may have in progress
	overloadRequestTimeout = time.Second
)

// overloadFactors are the offered rates, as multiples of the capacity. The last one shows whether the system has
// recovered.
var overloadFactors = []float64{1.5, 3, 10, 0.5}

// newOverload returns the command that writes bench/results/overload.md. Only bench/measure runs it.
func newOverload() *cobra.Command {
	f := compareFlags{experimentFlags: experimentFlags{
		pageSection: experiment.Place("kring-measure overload"),
		commandLine: func(cmd *cobra.Command) string { return cmd.CommandPath() },
	}}
	cmd := &cobra.Command{
		Use: "overload", Hidden: true, Short: "Offer Kring and etcd more writes than they can serve",
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := errors.Join(f.findPeers(cmd.Context()), f.config.Data.Validate()); err != nil {
				return exit.With(exit.Usage, err)
			}
			return f.runInScratchDir(cmd, "kring-overload-", func(ctx context.Context, dir string) (experimentReport, error) {
				return f.runOverload(ctx, dir)
			})
		},
	}
	f.register(cmd, &f.config.Data)
	cmd.Flags().StringVar(&f.binariesDir, "binaries", "", "directory of "+peerBinary+" and etcd")
	f.peers = []string{experiment.Etcd}
	return cmd
}

func (f *compareFlags) runOverload(ctx context.Context, dir string) (*overloadReport, error) {
	r := &overloadReport{Started: time.Now().UTC(), Data: f.config.Data}
	for _, s := range []struct {
		experiment.System
		title string
	}{
		{experiment.System{Name: experiment.Kring}, "Kring, Go client"},
		{experiment.System{Name: experiment.KringREST}, "Kring, REST"},
		{experiment.System{Name: experiment.Etcd, Peer: experiment.Etcd}, "etcd"},
	} {
		if err := f.runOverloadOnSystem(ctx, filepath.Join(dir, s.Name), s.System, s.title, r); err != nil {
			return r, fmt.Errorf("%s: %w", s.title, err)
		}
	}
	return r, nil
}

func (f *compareFlags) runOverloadOnSystem(ctx context.Context, dir string, s experiment.System, title string, r *overloadReport) (err error) {
	if err := os.Mkdir(dir, 0o750); err != nil {
		return err
	}
	turn, err := f.startTurn(s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, turn.Close()) }()
	d := f.config.Data
	opened, err := turn.Begin(ctx, experiment.Setup{
		System: s.Name, Dir: dir, Binaries: f.binariesDir, Keys: d.Keys, ValueSize: d.ValueSize, Seed: d.Seed, Connections: overloadMaxInFlight,
	})
	if err != nil {
		return err
	}
	// The turn is the generator, and its children are the servers. On shared cores, the generator times out before it has read
	// answers that have arrived.
	if err := resources.SplitCores(); err != nil {
		return err
	}
	closed, err := turn.Do(ctx, experiment.Step{Workload: "put", Workers: overloadCallers, WarmUp: d.WarmUp, Duration: d.Duration})
	if err == nil {
		err = closed.Err()
	}
	if err != nil {
		return err
	}
	r.Cores = closed.Machine.Cores
	system := overloadSystem{Title: title, Version: opened.Info.Version, Capacity: closed.Throughput}
	for _, times := range overloadFactors {
		// Only the recovery has a warm-up: an overload is measured from its first moment.
		step := experiment.Step{Workload: "put", Workers: overloadMaxInFlight, Rate: times * closed.Throughput, Duration: d.Duration, Timeout: overloadRequestTimeout}
		if times < 1 {
			step.WarmUp = 2 * time.Second
		}
		result, err := turn.Do(ctx, step)
		if err != nil {
			return err
		}
		system.Steps = append(system.Steps, overloadStepOf(times, result))
	}
	r.Systems = append(r.Systems, system)
	return nil
}
