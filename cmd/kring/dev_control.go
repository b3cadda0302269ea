package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/sample"
	"github.com/kringdb/kring/gateway/api"
)

// The methods in this file implement local.DevController. Its orders come from the dashboard, and from the commands below.

const (
	startupTimeout     = 30 * time.Second // how long an order waits for a cluster that is still starting
	memberStartTimeout = 8 * time.Second  // less than the dashboard waits for an answer
	gatewayCallTimeout = 6 * time.Second  // limits a request to the cluster's own gateway
)

// Kill ends a member at once.
func (d *devSession) Kill(id string) error { return d.cluster.Kill(id) }

// Slow makes a node slow, or ends that.
func (d *devSession) Slow(id string, on bool) error { return d.cluster.Slow(id, on) }

// Start starts a member again, and waits some seconds for it. It returns an error if the member exits meanwhile.
func (d *devSession) Start(id string) error {
	if err := d.cluster.Start(id); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), memberStartTimeout)
	defer cancel()
	m, _ := d.cluster.Topology().Member(id)
	h, waited := d.cluster.Handle(id), make(chan error, 1)
	go func() { waited <- local.AwaitReady(ctx, m.Endpoint()+"/readyz?exclude=restore") }()
	select {
	case <-h.Done():
		return cmp.Or(h.Err(), fmt.Errorf("%s has exited", id))
	case err := <-waited:
		if err != nil { // it may only wait for other members
			d.printf("%s is started, but not ready yet.\n", id)
		} else {
			d.printf("%s is started.\n", id)
		}
		return nil
	}
}

// Add starts one more node, and waits some seconds for its join. If the cluster is still starting, Add waits for it first, but not for a cluster that stays
// unhealthy: the new node may be what it lacks.
func (d *devSession) Add(ctx context.Context) (string, error) {
	select {
	case <-d.readyCh:
	case <-time.After(time.Until(d.startTime.Add(startupTimeout))):
	case <-ctx.Done():
		return "", ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, memberStartTimeout)
	defer cancel()
	taken, err := d.nodeNames(ctx) // some may have been started by hand
	problem := (*rest.Problem)(nil)
	refused := errors.As(err, &problem) // such as after somebody has created the first token
	if err != nil && !refused {
		return "", fmt.Errorf("the first gateway does not tell which names are free: %w", err)
	}
	id, err := d.cluster.AddNode(d.dir, taken)
	if err != nil {
		return "", err
	}
	d.printf("%s is added. It receives its share of the data.\n", id)
	if refused {
		return id, nil
	}
	return id, d.awaitJoin(ctx, id)
}

// awaitJoin returns when the cluster has the node, or ctx ends: a slow node joins later. It returns an error if the node fails.
func (d *devSession) awaitJoin(ctx context.Context, id string) error {
	h, again := d.cluster.Handle(id), time.NewTicker(100*time.Millisecond)
	defer again.Stop()
	for {
		if names, err := d.nodeNames(ctx); err == nil && slices.Contains(names, id) {
			return nil
		}
		select {
		case <-h.Done():
			return h.Err()
		case <-ctx.Done():
			return nil
		case <-again.C:
		}
	}
}

// nodeNames returns the nodes that the cluster has now.
func (d *devSession) nodeNames(ctx context.Context) (names []string, err error) {
	err = d.callGateway(ctx, func(ctx context.Context, c *rest.Client) error {
		members, err := c.Members(ctx)
		for i := 0; err == nil && i < len(members.Nodes); i++ {
			names = append(names, members.Nodes[i].Node)
		}
		return err
	})
	return names, err
}

// callGateway calls the first gateway.
func (d *devSession) callGateway(ctx context.Context, call func(context.Context, *rest.Client) error) error {
	c, err := rest.New([]string{d.address()})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, gatewayCallTimeout)
	defer cancel()
	return call(ctx, c)
}

// wasRemoved reports whether an operator has removed or replaced the node. If the gateway does not tell, it reports false.
func (d *devSession) wasRemoved(ctx context.Context, id string) (removed bool) {
	if names, err := d.nodeNames(ctx); err != nil || slices.Contains(names, id) {
		return false
	}
	err := d.callGateway(ctx, func(ctx context.Context, c *rest.Client) error {
		all, err := c.Operations(ctx)
		removed = err == nil && slices.ContainsFunc(all.Operations, func(o api.Operation) bool {
			return o.Node == id && o.State == "done" && (o.Kind == "remove" || o.Kind == "replace")
		})
		return err
	})
	return err == nil && removed
}

// Traffic starts or stops the sample traffic.
func (d *devSession) Traffic(on bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopping {
		return errors.New("the cluster is stopping")
	}
	if d.traffic == nil { // created this late, because a secure cluster has no token before
		options, err := rest.OptionsFromEnv()
		if err != nil {
			return err
		}
		config := sample.Default()
		config.ValueBytes = int(min(int64(config.ValueBytes), d.flags.gateway.MaxValueBytes))
		options.Connections = config.Writers
		if d.client, err = rest.NewWithOptions([]string{d.address()}, options); err != nil {
			return err
		}
		d.traffic = sample.New(d.client, config)
	}
	if on {
		d.traffic.Start()
	} else {
		d.traffic.Stop()
	}
	return nil
}

// Heat makes some keys of the sample traffic hot, or ends that.
func (d *devSession) Heat(ctx context.Context, on bool) error {
	d.mu.Lock()
	traffic, client := d.traffic, d.client
	d.mu.Unlock()
	switch {
	case traffic == nil:
		return sample.ErrNotRunning
	case !on:
		traffic.StopHotSpot()
		return nil
	}
	var now api.Ring
	if err := client.JSON(ctx, api.RingPath, nil, &now); err != nil {
		return err
	}
	return traffic.StartHotSpot(now.Partitions)
}

// endTraffic ends the sample traffic permanently, and prints its counts.
func (d *devSession) endTraffic() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopping = true
	if d.traffic == nil {
		return
	}
	d.traffic.Close()
	d.client.Close()
	r := d.traffic.Report()
	d.printf("Sample traffic: %d of %d requests failed, %d of %d acknowledged writes lost.\n", r.Failed, r.Requests, r.Lost, r.Checked)
}

// Pids returns every member's pid, as in local.DevState.
func (d *devSession) Pids() map[string]int {
	pids := make(map[string]int)
	for _, m := range d.cluster.Topology().Members {
		pids[m.ID] = 0
		if h := d.cluster.Handle(m.ID); h != nil && d.cluster.Running(m.ID) {
			pids[m.ID] = h.Pid()
		}
	}
	return pids
}

// devView is the answer of GET /v1/dev.
type devView struct {
	Data      string          `json:"data"`      // directory of the cluster
	Processes bool            `json:"processes"` // false: a kill is simulated
	Running   map[string]bool `json:"running"`   // keyed by member
	Slow      map[string]bool `json:"slow"`      // the nodes that were made slow
	Traffic   sample.Report   `json:"traffic"`
}

// Describe returns a devView.
func (d *devSession) Describe() any {
	v := devView{Data: d.dir, Processes: d.flags.processes, Running: map[string]bool{}, Slow: map[string]bool{}, Traffic: sample.Report{Phase: sample.Off}}
	for _, m := range d.cluster.Topology().Members {
		v.Running[m.ID] = d.cluster.Running(m.ID)
		if d.cluster.IsSlow(m.ID) {
			v.Slow[m.ID] = true
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.traffic != nil {
		v.Traffic = d.traffic.Report()
	}
	return v
}

const devClusterChoiceHelp = `

The command acts on the cluster that you started in this folder. Name any other one with --data.`

const (
	devKillHelp  = `Kill a member of a running kring dev, as a crash would: with --processes its process gets SIGKILL.` + devClusterChoiceHelp
	devStartHelp = `Start a member that was killed, with its data. The command waits up to 8 s until the member is ready, and fails if it exits.` + devClusterChoiceHelp
	devHealHelp  = `Let a node that was made slow run normally again. If it is sidelined, it returns after about 15 s.` + devClusterChoiceHelp
	devSlowHelp  = `Make a node of a running kring dev slow. With --processes, it runs 20 ms of each 100 ms, as under a CPU limit. In one
process, each sync of its disk takes 100 ms, which shows only while there are writes.

The latency rises for a few seconds, until the coordinators sideline the node. 'kring status' then says why.` + devClusterChoiceHelp
	devAddHelp = `Add a node to a running kring dev. The node receives its share of the data; 'kring operations' shows the progress.

The node keeps its data in the cluster's directory, and starts with the cluster. After 'kring remove NODE', kring dev
deletes the node's directory.` + devClusterChoiceHelp
)

// newDevCommand returns a command that sends an order. act returns the member, and what has happened to it.
func newDevCommand(cmd *cobra.Command, act func(context.Context, local.DevState, []string) (id, done string, err error)) *cobra.Command {
	var data string
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		state, err := local.FindDev(data)
		if err != nil {
			return err
		}
		id, done, err := act(cmd.Context(), state, args)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s, in the cluster at %s with its data in %s\n", id, done, state.Address, state.Data)
		return err
	}
	cmd.Flags().StringVar(&data, "data", "", "directory of the cluster, unless it was started in this folder")
	return cmd
}

func newDevMemberCommand(order, done, short, help string) *cobra.Command {
	return newDevCommand(&cobra.Command{
		Use: order + " NODE", Short: short, Long: help, Example: "  kring dev " + order + " n2",
		Args: cli.RangeArgs(1, 1, "the name of a member, such as n2"),
	}, func(ctx context.Context, state local.DevState, args []string) (string, string, error) {
		return args[0], done, local.RequestMemberAction(ctx, state, order, args[0])
	})
}

func newDevAdd() *cobra.Command {
	return newDevCommand(&cobra.Command{
		Use: "add", Short: "Add a node", Long: devAddHelp, Example: "  kring dev add", Args: cli.RangeArgs(0, 0, "no arguments"),
	}, func(ctx context.Context, state local.DevState, _ []string) (string, string, error) {
		id, err := local.RequestAddNode(ctx, state)
		return id, "added", err
	})
}
