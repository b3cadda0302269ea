package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/scenarios"
	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// scenarioCluster implements scenarios.Cluster for a cluster of processes.
type scenarioCluster struct {
	*chaos.Cluster
	cluster *local.Cluster
	rest    *rest.Client
	http    *http.Client

	mu           sync.Mutex
	startedNodes []string // ids of the started nodes, in start order
}

var _ scenarios.Cluster = (*scenarioCluster)(nil)

// startScenarioCluster plans all nodes that the scenario needs, and starts those that it needs at the beginning.
func startScenarioCluster(ctx context.Context, s *scenarios.Scenario, dir string) (c *scenarioCluster, err error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	t, err := local.NewTopology(local.TopologySpec{
		Dir: dir, Coordinators: s.Cluster.Coordinators, Nodes: s.Cluster.Nodes + s.Added(), Gateways: s.Cluster.Gateways,
		Replicas: uint32(min(3, s.Cluster.Nodes)), OutAfter: scenarioOutAfter,
	})
	if err != nil {
		return nil, err
	}
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	runner := local.Processes{
		Binary: binary, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(t.Members)),
		AdaptCommand: func(_ local.Member, command *local.Command) {
			if at := slices.Index(command.Args, "--bootstrap-nodes"); at >= 0 {
				command.Args[at+1] = strconv.Itoa(s.Cluster.Nodes) // the other nodes join later
			}
		},
	}
	c = &scenarioCluster{cluster: local.New(t, runner), http: &http.Client{Transport: &http.Transport{}}}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close())
		}
	}()
	if c.Cluster, err = chaos.NewCluster(c.cluster); err != nil {
		return nil, err
	}
	if c.rest, err = rest.New(c.gatewayURLs()); err != nil {
		return nil, err
	}
	for _, m := range t.Members {
		if m.Role == local.Node {
			if len(c.startedNodes) == s.Cluster.Nodes {
				continue
			}
			c.startedNodes = append(c.startedNodes, m.ID)
		}
		if err := c.cluster.Start(m.ID); err != nil {
			return nil, err
		}
	}
	waiting, cancel := context.WithTimeout(ctx, ReadyTimeout)
	defer cancel()
	return c, c.cluster.WaitHealthy(waiting)
}

// scenarioOutAfter is how long a node is down before its copies are re-replicated: short, so that scenarios show it.
const scenarioOutAfter = 15 * time.Second

func (c *scenarioCluster) close() error {
	if c.Cluster != nil {
		c.Cluster.Close()
	}
	if c.rest != nil {
		c.rest.Close()
	}
	c.http.CloseIdleConnections()
	return c.cluster.Close()
}

func (c *scenarioCluster) gatewayURLs() (all []string) {
	for _, m := range c.cluster.Topology().MembersWithRole(local.Gateway) {
		all = append(all, m.Endpoint())
	}
	return all
}

// Nodes implements scenarios.Cluster.
func (c *scenarioCluster) Nodes() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.startedNodes)
}

// AddNode implements scenarios.Cluster.
func (c *scenarioCluster) AddNode() (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	nodes := c.cluster.Topology().MembersWithRole(local.Node)
	if len(c.startedNodes) == len(nodes) {
		return "", errors.New("there is no node left to start")
	}
	id := nodes[len(c.startedNodes)].ID
	c.startedNodes = append(c.startedNodes, id)
	return id, c.cluster.Start(id)
}

// Operate implements scenarios.Cluster.
func (c *scenarioCluster) Operate(ctx context.Context, kind, node string) error {
	request, key := api.OperationRequest{Kind: kind, Node: node}, "scenario-"+kind+"-"+node
	_, err := c.rest.ForceOperation(ctx, request, key) // a scenario may be meant to measure an overload
	return err
}

// Look implements scenarios.Cluster.
func (c *scenarioCluster) Look(ctx context.Context) (scenarios.Look, error) {
	l := scenarios.Look{Received: c.receivedBytesByNode(ctx)}
	moves, err := c.rest.Rebalance(ctx)
	if err != nil {
		return l, err
	}
	l.MovesLeft, l.BytesLeft, l.BytesPerSecond = uint64(max(moves.MovesLeft, 0)), moves.BytesLeft, float64(moves.BytesPerSecond)
	switch info, err := c.rest.Cluster(ctx); {
	case err != nil:
		return l, err
	case !info.CoordinatorsReachable:
		l.Missing = "no coordinator can be asked"
		return l, nil
	default:
		l.Missing = unhealthyReason(info, moves)
		l.Healthy = l.Missing == ""
	}
	return l, nil
}

// unhealthyReason describes a problem of the cluster; empty: there is none. A failed node without copies is no problem.
func unhealthyReason(info *api.Cluster, moves *api.Rebalance) string {
	for name, n := range map[string]*int{
		"under-replicated": info.Partitions.UnderReplicated, "without a leader": info.Partitions.Leaderless,
		"offline": info.Partitions.Offline,
	} {
		switch {
		case n == nil:
			return "the state of the partitions is unknown"
		case *n > 0:
			return fmt.Sprintf("%d partitions %s", *n, name)
		}
	}
	for _, p := range info.NodeProblems {
		if p.Copies > 0 || p.JoiningCopies > 0 {
			return fmt.Sprintf("node %s is %s", p.Node, p.Kind)
		}
	}
	if n := info.Partitions.JoiningCopies; n != nil && *n > 0 {
		return fmt.Sprintf("%d copies are being brought up to date", *n)
	}
	if moves.MovesLeft > 0 {
		return fmt.Sprintf("%d copies are still to move", moves.MovesLeft)
	}
	return ""
}

// receivedBytesByNode returns how many bytes each node has received, from the nodes' metrics. It omits nodes that do
// not answer.
func (c *scenarioCluster) receivedBytesByNode(ctx context.Context) map[string]uint64 {
	found := make(map[string]uint64)
	for _, id := range c.Nodes() {
		m, _ := c.cluster.Topology().Member(id)
		if !c.cluster.Running(id) {
			continue
		}
		if n, err := c.fetchReceivedBytes(ctx, m.Endpoint()+"/metrics"); err == nil {
			found[id] = n
		}
	}
	return found
}

const metricsTimeout = 500 * time.Millisecond

func (c *scenarioCluster) fetchReceivedBytes(ctx context.Context, url string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return 0, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	return parseReceivedBytes(response.Body)
}

// parseReceivedBytes returns how many bytes a node has received in transfers, according to its metrics.
func parseReceivedBytes(r io.Reader) (uint64, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(r)
	if err != nil {
		return 0, fmt.Errorf("metrics: %w", err)
	}
	transfers, sum := families["kring_node_transfer_bytes_total"].GetMetric(), 0.
	if len(transfers) == 0 {
		return 0, errors.New("metrics: nothing about transfers")
	}
	for _, series := range transfers {
		for _, label := range series.GetLabel() {
			if label.GetName() == "direction" && label.GetValue() == "in" {
				sum += series.GetCounter().GetValue()
			}
		}
	}
	return uint64(sum), nil
}

// Copies implements scenarios.Cluster.
func (c *scenarioCluster) Copies(ctx context.Context) (map[uint32][]string, error) {
	var ring api.Ring
	if err := c.rest.JSON(ctx, api.RingPath, nil, &ring); err != nil {
		return nil, err
	}
	copies := make(map[uint32][]string, len(ring.Partitions))
	for _, p := range ring.Partitions {
		for _, replica := range p.InSync {
			copies[p.ID] = append(copies[p.ID], replica.Node)
		}
	}
	return copies, nil
}

// Processes implements scenarios.Cluster.
func (c *scenarioCluster) Processes() map[string]bench.ProcessRef { return RunningMembers(c.cluster) }

// RunningMembers returns the processes of the members that run now, by member id.
func RunningMembers(c *local.Cluster) map[string]bench.ProcessRef {
	refs := make(map[string]bench.ProcessRef)
	for _, m := range c.Topology().Members {
		if c.Running(m.ID) {
			refs[m.ID] = bench.ProcessRef{Pid: c.Handle(m.ID).Pid()}
		}
	}
	return refs
}

// ReadyTimeout bounds the start of a cluster for a measurement. It is longer than for kring dev, where an operator
// waits.
const ReadyTimeout = 2 * time.Minute
