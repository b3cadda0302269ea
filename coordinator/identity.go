package coordinator

import (
	"context"
	"fmt"
	"time"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/consensus"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const saveClusterIDRetryInterval = time.Second

// publishClusterID tells gossip the cluster that the directory belongs to. A coordinator with an empty directory follows only
// a cluster that answers it there.
func (c *Coordinator) publishClusterID(d *consensus.Disk) error {
	if d.Cluster() == "" {
		return nil
	}
	return c.cfg.Gossip.SetCluster(d.Cluster())
}

// awaitAndSaveClusterID waits until the ID of the cluster is known. Then it saves the ID in the data directory, and this
// coordinator accepts only members of that cluster.
func (c *Coordinator) awaitAndSaveClusterID(ctx context.Context, d *consensus.Disk) error {
	for {
		_, changed := c.mapFeed.watchTable()
		if id := c.fsm.clusterID(); id != "" {
			return c.saveClusterID(ctx, d, id)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

func (c *Coordinator) saveClusterID(ctx context.Context, d *consensus.Disk, id string) error {
	if known := d.Cluster(); known != "" && known != id {
		return fmt.Errorf("coordinator: the directory %s belongs to cluster %s, and the log in it to cluster %s: move the directory away, and "+
			"start this coordinator with an empty one", d.Dir(), known, id)
	}
	c.consensus.SetCluster(id)
	if err := c.cfg.Gossip.SetCluster(id); err != nil {
		return fmt.Errorf("coordinator: %w", err)
	}
	for logged := false; ; logged = true {
		err := d.SetCluster(id)
		if err == nil {
			return nil
		}
		if !logged {
			c.cfg.Logger.Warn("could not save the ID of the cluster: trying again", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(saveClusterIDRetryInterval):
		}
	}
}

// watchDuplicateID ends this coordinator if another process already runs as the same one. Two processes with one vote
// could elect two leaders.
func (c *Coordinator) watchDuplicateID(ctx context.Context) error {
	changes := c.cfg.Gossip.Subscribe()
	defer changes.Close()
	for {
		if m, displaced := c.cfg.Gossip.Displaced(); displaced {
			return fmt.Errorf("coordinator: %s already runs, at %s: start this one with an --id of its own and an empty directory, or stop the "+
				"other one first", c.cfg.ID, m.Address)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changes.C:
		}
	}
}

// checkClonedStore refuses a node whose data directory is a copy of that of a running node. A node that was restarted comes
// from the same address, or its former process no longer runs. So it is not delayed. Other data directories are subject
// to checkNodeIDTakeover.
func (c *Coordinator) checkClonedStore(t *ring.Table, m *kringv1.Member) error {
	known := t.Member(ring.NodeID(m.GetNodeId()))
	if known == nil || uint64(known.Store) != m.GetStoreId() || known.Address == m.GetAddress() {
		return nil
	}
	other, runs := c.cfg.Gossip.Elsewhere(gossip.RoleNode, m.GetNodeId(), m.GetAddress())
	if !runs || other.GRPCAddress != known.Address { // only the registered process is known to have the same data
		return c.heartbeats.checkAddressChange(known, time.Now())
	}
	return kverr.Newf(kverr.WrongStore, "node %s already runs at %s with the same data: this directory is a copy; start this node with an "+
		"--id of its own and an empty directory", m.GetNodeId(), other.GRPCAddress)
}

// checkAddressChange refuses a start at another address while heartbeats of the node still arrive from its present one. On a busy
// machine, a running process may not answer gossip's pings in time. The refusal is temporary: a node that has ended sends
// none. Only heartbeats that came count, because a coordinator that hears no node at all assumes that it cannot
// listen, and all nodes may have been restarted at once.
func (h *heartbeatTracker) checkAddressChange(known *ring.Member, now time.Time) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.heardWithin(known, h.silentAfter, now) {
		return nil
	}
	since := now.Sub(h.nodes[known.Node].receivedAt)
	return kverr.Retry(kverr.Unavailable, h.silentAfter-since, fmt.Sprintf("node %s was seen %s ago at %s with the same data: stop that "+
		"process, or start this node with an --id of its own and an empty directory", known.Node, since.Round(time.Millisecond), known.Address))
}

// duplicateIDsToProto lists the members as which several processes run.
func duplicateIDsToProto(found []gossip.Clash) []*kringv1.GetClusterResponse_Clash {
	out := make([]*kringv1.GetClusterResponse_Clash, 0, len(found))
	for i := range found {
		c := &found[i]
		out = append(out, &kringv1.GetClusterResponse_Clash{Member: c.Role.String() + " " + c.ID, Address: c.Address, Others: c.Others})
	}
	return out
}

// ReadIdentity returns the IDs of the coordinator and of the cluster that a data directory belongs to. They are empty if
// the directory does not name them.
func ReadIdentity(dir string) (id, cluster string, err error) {
	found, err := consensus.ReadIdentity(dir)
	return found.ID, found.Cluster, err
}
