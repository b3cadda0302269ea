package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/lab"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/service"
)

// compareTurnCommandName is the hidden command whose process measures one of Kring's own systems for compare.
const compareTurnCommandName = "compare-turn"

func newCompareTurn() *cobra.Command {
	return &cobra.Command{
		Use: compareTurnCommandName, Hidden: true, Short: "Measure one system for compare",
		Args: cli.RangeArgs(0, 0, "nothing"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := service.SignalContext(cmd.Context())
			defer stop()
			return experiment.Serve(ctx, cmd.InOrStdin(), cmd.OutOrStdout(), openComparedSystem)
		},
	}
}

// openComparedSystem starts one of Kring's own systems.
func openComparedSystem(ctx context.Context, s experiment.Setup) (*experiment.Running, error) {
	switch s.System {
	case experiment.Kring, experiment.KringTwo, experiment.KringREST, experiment.BaselineServers:
		return openComparedCluster(ctx, s)
	case experiment.Handler:
		return openComparedHandler(ctx, s)
	}
	return nil, fmt.Errorf("there is no system %q", s.System)
}

const comparedNodes = 3

func openComparedCluster(ctx context.Context, s experiment.Setup) (running *experiment.Running, err error) {
	copies := 3
	if s.System == experiment.KringTwo {
		copies = 2
	}
	binary, err := kringBinary()
	if err != nil {
		return nil, err
	}
	if s.System == experiment.BaselineServers {
		binary = s.Baseline
	}
	version, err := versionOf(ctx, binary)
	if err != nil {
		return nil, err
	}
	c, err := startClusterWithBinary(ctx, binary, s.Dir, comparedNodes, copies)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	running = &experiment.Running{Close: c.Close, Info: experiment.Info{
		Title: "Kring", Version: version, Servers: "3 nodes and 1 coordinator, with a gateway",
		Guarantee: experiment.Guarantee{
			Copies: copies, Acknowledged: copies, Synced: copies, Sync: "every in-sync copy before the answer", Reads: experiment.Linearizable,
		},
	}}
	if s.System == experiment.KringREST {
		running.Info.Client = "HTTP/1.1, 64 connections (fasthttp)"
		running.Target, err = openRESTTarget(c.Topology(), s.Connections)
	} else {
		running.Info.Servers, running.Info.Client = "3 nodes and 1 coordinator", "the Go client, one for all callers"
		running.Connect = func(ctx context.Context) (experiment.WatchClient, error) { return openWatchClient(ctx, c.Topology()) }
		running.Target, err = stopGatewayAndOpenClient(ctx, c)
	}
	running.Processes = lab.RunningMembers(c)
	running.Kill = func() error { return c.Kill(c.Topology().FirstWithRole(local.Node).ID) }
	return running, err
}

// stopGatewayAndOpenClient opens the Go client. Before that, it stops the gateway, which only had to report the
// cluster healthy.
func stopGatewayAndOpenClient(ctx context.Context, c *local.Cluster) (bench.Target, error) {
	t := c.Topology()
	if err := c.Stop(t.FirstWithRole(local.Gateway).ID); err != nil {
		return nil, err
	}
	return openClientTarget(ctx, t)
}

// openComparedHandler starts the bare handler in a process of its own.
func openComparedHandler(ctx context.Context, s experiment.Setup) (*experiment.Running, error) {
	p, url, err := startBareHandler(ctx, s.Dir, s.ValueSize)
	if err != nil {
		return nil, err
	}
	end := func() error { return p.Stop(requestTimeout) }
	target, err := bench.NewURL(url+"{key}", 64)
	if err != nil {
		return nil, errors.Join(err, end())
	}
	return &experiment.Running{
		Target: target, Close: end, Unverified: true,
		Processes: map[string]bench.ProcessRef{s.System: {Pid: p.Pid()}},
		Info: experiment.Info{
			Title: "net/http and chi", Servers: "1 process that answers with one value from memory",
			Client: "HTTP/1.1, 64 connections (fasthttp)", Guarantee: experiment.Guarantee{Sync: "none", Reads: experiment.NoStore},
		},
	}, nil
}
