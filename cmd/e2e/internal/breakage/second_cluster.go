package breakage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// secondCluster is the cluster that StartSecond starts.
type secondCluster struct {
	topology          *local.Topology // nil before the first start
	cluster           *local.Cluster
	rest              *rest.Client
	bridgesJoinFirst  bool     // the members in bridgeMemberIDs also join the first cluster
	gatewayJoinsFirst bool     // the gateway also joins one address of the first cluster
	writtenKeys       []string // each key has itself as its value
}

// keysPerStart is how many keys each StartSecond writes.
const keysPerStart = 50

// bridgeMemberIDs are the members of the second cluster that also join the addresses of the first one. They know their
// cluster from their directories. A gateway has none, so it follows most of its addresses.
var bridgeMemberIDs = []string{"c1", "n1"}

// StartSecond implements faults.Strangers.
func (f *ForeignMembers) StartSecond(ctx context.Context) error {
	two := &f.secondCluster
	if two.topology == nil {
		if err := f.initSecondTopology(); err != nil {
			return err
		}
	}
	two.cluster = local.New(two.topology, local.Processes{
		Binary: f.runner.Binary, LogDir: filepath.Join(f.dir, "logs", "second"), Env: f.runner.Env, AdaptCommand: f.joinBothClusters,
	})
	if err := two.cluster.StartAll(); err != nil {
		return err
	}
	if err := two.cluster.WaitHealthy(ctx); err != nil {
		return fmt.Errorf("the second cluster: %w", err)
	}
	if !two.bridgesJoinFirst {
		two.bridgesJoinFirst = true
		if err := two.restart(ctx, bridgeMemberIDs...); err != nil {
			return fmt.Errorf("the second cluster: %w", err)
		}
	}
	for range keysPerStart {
		key := fmt.Sprintf("second/%d", len(two.writtenKeys))
		two.writtenKeys = append(two.writtenKeys, key)
		if _, err := two.rest.Put(ctx, []byte(key), []byte(key), rest.PutOptions{}); err != nil {
			return fmt.Errorf("write to the second cluster: %w", err)
		}
	}
	// A gateway has no directory, so it must find its cluster again. Its coordinators run now, and outvote a wrong
	// address.
	two.gatewayJoinsFirst = true
	defer func() { two.gatewayJoinsFirst = false }()
	return two.restart(ctx, two.topology.FirstWithRole(local.Gateway).ID)
}

// initSecondTopology gives the second cluster its addresses and directories.
func (f *ForeignMembers) initSecondTopology() error {
	layout, err := local.NewTopology(local.TopologySpec{Dir: filepath.Join(f.dir, "second"), Coordinators: 3, Nodes: 2, Gateways: 1, Partitions: 32})
	if err != nil {
		return err
	}
	for i := range layout.Members {
		if err := layout.Members[i].SetHost(f.host); err != nil {
			return err
		}
	}
	f.secondCluster.rest, err = rest.New([]string{layout.FirstWithRole(local.Gateway).Endpoint()})
	f.secondCluster.topology = layout
	return err
}

// joinBothClusters adds addresses of the first cluster to --join of the bridges and the gateway.
func (f *ForeignMembers) joinBothClusters(m local.Member, c *local.Command) {
	at, first := slices.Index(c.Args, "--join")+1, f.firstCluster.Local().Topology().JoinAddresses()
	switch {
	case f.secondCluster.bridgesJoinFirst && slices.Contains(bridgeMemberIDs, m.ID):
		c.Args[at] = strings.Join(append(first, c.Args[at]), ",")
	case f.secondCluster.gatewayJoinsFirst && m.Role == local.Gateway:
		c.Args[at] = first[0] + "," + c.Args[at]
	}
	if f.runner.AdaptCommand != nil {
		f.runner.AdaptCommand(m, c)
	}
}

// restart stops and starts members, one after the other.
func (c *secondCluster) restart(ctx context.Context, ids ...string) error {
	for _, id := range ids {
		err := c.cluster.Stop(id)
		if err == nil {
			err = c.cluster.Start(id)
		}
		if err == nil {
			err = c.cluster.WaitHealthy(ctx)
		}
		if err != nil {
			return fmt.Errorf("restart of %s: %w", id, err)
		}
	}
	return nil
}

// EndSecond implements faults.Strangers.
func (f *ForeignMembers) EndSecond() error {
	if f.secondCluster.cluster == nil {
		return nil
	}
	var failures []error
	for _, m := range f.secondCluster.topology.Members {
		if f.secondCluster.cluster.Running(m.ID) {
			failures = append(failures, f.secondCluster.cluster.Kill(m.ID))
		}
	}
	return errors.Join(append(failures, f.secondCluster.cluster.CrashError())...)
}

// CheckSecond implements faults.Strangers.
func (f *ForeignMembers) CheckSecond(ctx context.Context) (keys int, wrong []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, chaos.CompareCopiesTimeout)
	defer cancel()
	two := &f.secondCluster
	for _, key := range two.writtenKeys {
		value, err := two.get(ctx, key)
		if err != nil {
			return 0, nil, err
		}
		if value != key {
			wrong = append(wrong, fmt.Sprintf("%s has the value %.40q", key, value))
		}
	}
	copies := &api.Copies{}
	if err := two.rest.JSON(ctx, api.CopiesPath, nil, copies); err != nil {
		return 0, nil, err
	}
	if copies.Keys != uint64(len(two.writtenKeys)) {
		wrong = append(wrong, fmt.Sprintf("%d keys are there, and %d were written", copies.Keys, len(two.writtenKeys)))
	}
	return len(two.writtenKeys), wrong, nil
}

// get returns the value of a key. The value of an absent key is empty.
func (c *secondCluster) get(ctx context.Context, key string) (string, error) {
	a, err := c.rest.Get(ctx, []byte(key))
	var problem *rest.Problem
	if errors.As(err, &problem) && problem.Status == http.StatusNotFound {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	value, err := io.ReadAll(a.Body)
	return string(value), errors.Join(err, a.Body.Close())
}
