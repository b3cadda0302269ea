package main

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/lab"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/ring/client"
)

// requestTimeout is the same for all systems.
const requestTimeout = 10 * time.Second

// startBenchCluster starts a cluster of processes, with one coordinator and one gateway, and returns once it is
// healthy.
func startBenchCluster(ctx context.Context, dir string, nodes, copies int) (*local.Cluster, error) {
	binary, err := kringBinary()
	if err != nil {
		return nil, err
	}
	return startClusterWithBinary(ctx, binary, dir, nodes, copies)
}

// startClusterWithBinary is startBenchCluster with any build of kring.
func startClusterWithBinary(ctx context.Context, binary, dir string, nodes, copies int) (c *local.Cluster, err error) {
	t, err := local.NewTopology(local.TopologySpec{Dir: dir, Coordinators: 1, Nodes: nodes, Gateways: 1, Replicas: uint32(copies)})
	if err != nil {
		return nil, err
	}
	c = local.New(t, local.Processes{Binary: binary, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(t.Members))})
	if err := c.StartAll(); err != nil {
		return nil, err
	}
	waiting, cancel := context.WithTimeout(ctx, lab.ReadyTimeout)
	defer cancel()
	if err := c.WaitHealthy(waiting); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// openClientTarget opens the Go client for a cluster.
func openClientTarget(ctx context.Context, t *local.Topology) (bench.Target, error) {
	opening, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	seeds := client.StaticSeeds(t.FirstWithRole(local.Coordinator).Listen)
	return bench.OpenClient(opening, client.Config{Seeds: seeds, Timeout: requestTimeout})
}

func openRESTTarget(t *local.Topology, connections int) (bench.Target, error) {
	return bench.NewREST(bench.RESTConfig{Addresses: []string{t.FirstWithRole(local.Gateway).Endpoint()}, Connections: connections, Timeout: requestTimeout})
}

// startBareHandler starts kring-measure handler in a process of its own. A key's URL is url followed by the key.
func startBareHandler(ctx context.Context, dir string, valueSize int) (p *local.Process, url string, err error) {
	ports, err := freeport.Find(1)
	if err != nil {
		return nil, "", err
	}
	binary, err := os.Executable()
	if err != nil {
		return nil, "", err
	}
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[0]))
	p, err = local.StartProcess(local.Command{
		Name: "handler", Binary: binary,
		Args: []string{"handler", "--http", address, "--value-size", strconv.Itoa(valueSize)},
		Log:  filepath.Join(dir, "handler.log"),
	})
	if err != nil {
		return nil, "", err
	}
	url = "http://" + address + "/v1/kv/"
	waiting, cancel := context.WithTimeout(ctx, lab.ReadyTimeout)
	defer cancel()
	if err := p.WaitReady(waiting, url+"x"); err != nil {
		return nil, "", errors.Join(err, p.Stop(requestTimeout))
	}
	return p, url, nil
}

// experimentCopies is the number of copies of each key in clusters of experiments.
const experimentCopies = 3

// newClusterStarter returns a function that starts clusters of experiments. Each cluster has a directory of its own
// below dir, which is removed when the cluster has stopped.
func newClusterStarter(dir string) experiment.Start {
	return func(ctx context.Context, s experiment.Spec) (c *experiment.Cluster, err error) {
		below, err := os.MkdirTemp(dir, strconv.Itoa(s.Nodes)+"-nodes-")
		if err != nil {
			return nil, err
		}
		var closers []func() error
		closeAll := func() error {
			var failures []error
			for _, end := range slices.Backward(closers) {
				failures = append(failures, end())
			}
			return errors.Join(failures...)
		}
		defer func() {
			if err != nil {
				err = errors.Join(err, closeAll())
			}
		}()
		processes, err := startBenchCluster(ctx, below, s.Nodes, experimentCopies)
		if err != nil {
			return nil, err
		}
		closers = append(closers, processes.Close)
		c = &experiment.Cluster{Processes: lab.RunningMembers(processes), Roles: map[string]string{}}
		for _, m := range processes.Topology().Members {
			c.Roles[m.ID] = string(m.Role)
		}
		if c.Client, err = openClientTarget(ctx, processes.Topology()); err != nil {
			return nil, err
		}
		closers = append(closers, c.Client.Close)
		if c.REST, err = openRESTTarget(processes.Topology(), 0); err != nil {
			return nil, err
		}
		closers = append(closers, c.REST.Close)
		if s.BareValue > 0 {
			handler, url, err := startBareHandler(ctx, below, s.BareValue)
			if err != nil {
				return nil, err
			}
			closers = append(closers, func() error { return handler.Stop(requestTimeout) })
			if c.Bare, err = bench.NewURL(url+"{key}", 64); err != nil {
				return nil, err
			}
			closers = append(closers, c.Bare.Close)
		}
		c.Close = func() error {
			if err := closeAll(); err != nil {
				return err // the directory stays, since its logs may show the cause
			}
			return os.RemoveAll(below)
		}
		return c, nil
	}
}
