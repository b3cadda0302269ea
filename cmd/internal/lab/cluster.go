package lab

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
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/ring/client"
)

// Timeouts for clusters that are started for a measurement.
const (
	measuredTimeout = 10 * time.Second // of one request, for all systems
	measuredReady   = 2 * time.Minute  // of a start; longer than for kring dev, where an operator waits
)

// startMeasured starts a cluster of processes, with one coordinator and one gateway, and returns once it is healthy.
func startMeasured(ctx context.Context, dir string, nodes, copies int) (*local.Cluster, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return startBuild(ctx, binary, dir, nodes, copies)
}

// startBuild is startMeasured with any build of kring.
func startBuild(ctx context.Context, binary, dir string, nodes, copies int) (c *local.Cluster, err error) {
	t, err := local.NewTopology(local.Request{Dir: dir, Coordinators: 1, Nodes: nodes, Gateways: 1, Replicas: uint32(copies)})
	if err != nil {
		return nil, err
	}
	c = local.New(t, local.Processes{Binary: binary, LogDir: filepath.Join(dir, "logs"), Env: resources.Shares(len(t.Members))})
	if err := c.StartAll(); err != nil {
		return nil, err
	}
	waiting, cancel := context.WithTimeout(ctx, measuredReady)
	defer cancel()
	if err := c.WaitHealthy(waiting); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// openMeasuredClient opens the Go client for a cluster.
func openMeasuredClient(ctx context.Context, t *local.Topology) (bench.Target, error) {
	opening, cancel := context.WithTimeout(ctx, measuredTimeout)
	defer cancel()
	seeds := client.StaticSeeds(t.First(local.Coordinator).Listen)
	return bench.OpenClient(opening, client.Config{Seeds: seeds, Timeout: measuredTimeout})
}

func openMeasuredREST(t *local.Topology, connections int) (bench.Target, error) {
	return bench.NewREST(bench.RESTConfig{Addresses: []string{t.First(local.Gateway).Endpoint()}, Connections: connections, Timeout: measuredTimeout})
}

// startBareHandler starts kring bench handler in a process of its own. A key's URL is url followed by the key.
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
		Name: "handler", Binary: binary, Args: []string{"bench", "handler", "--http", address, "--value-size", strconv.Itoa(valueSize)},
		Log: filepath.Join(dir, "handler.log"),
	})
	if err != nil {
		return nil, "", err
	}
	url = "http://" + address + "/v1/kv/"
	waiting, cancel := context.WithTimeout(ctx, measuredReady)
	defer cancel()
	if err := p.WaitReady(waiting, url+"x"); err != nil {
		return nil, "", errors.Join(err, p.Stop(measuredTimeout))
	}
	return p, url, nil
}

// measuredCopies is the number of copies of each key in clusters of experiments.
const measuredCopies = 3

// measuredClusters returns a function that starts clusters of experiments. Each cluster has a directory of its own below dir,
// which is removed when the cluster has stopped.
func measuredClusters(dir string) experiment.Start {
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
		processes, err := startMeasured(ctx, below, s.Nodes, measuredCopies)
		if err != nil {
			return nil, err
		}
		closers = append(closers, processes.Close)
		c = &experiment.Cluster{Processes: runningMembers(processes), Roles: map[string]string{}}
		for _, m := range processes.Topology().Members {
			c.Roles[m.ID] = string(m.Role)
		}
		if c.Client, err = openMeasuredClient(ctx, processes.Topology()); err != nil {
			return nil, err
		}
		closers = append(closers, c.Client.Close)
		if c.REST, err = openMeasuredREST(processes.Topology(), 0); err != nil {
			return nil, err
		}
		closers = append(closers, c.REST.Close)
		if s.BareValue > 0 {
			handler, url, err := startBareHandler(ctx, below, s.BareValue)
			if err != nil {
				return nil, err
			}
			closers = append(closers, func() error { return handler.Stop(measuredTimeout) })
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
