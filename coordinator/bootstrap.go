package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/consensus"
	"github.com/kringdb/kring/internal/wording"
)

const (
	bootstrapPollInterval        = 100 * time.Millisecond // applies while the disk is fresh
	singleCoordinatorJoinTimeout = 3 * time.Second        // how long a single coordinator looks for others at its join addresses
	maxNamedNodes                = 5
)

// bootstrapStatus is how a fresh coordinator sees all coordinators.
type bootstrapStatus struct {
	waitReason string          // what is missing, for operators; empty: nothing is
	digest     uint64          // digest of the settings and of the fresh coordinators seen; sent to the others
	members    []gossip.Member // all coordinators, sorted by id; set only if all expected ones are there
}

// evaluateBootstrap checks whether exactly the expected coordinators are there, all with empty disks and the same view. It is
// a pure function of what gossip reports. self is the id of this coordinator.
func evaluateBootstrap(self string, expected int, settings string, members []gossip.Member) bootstrapStatus {
	var fresh []gossip.Member
	var used, starting, doubled, ids []string
	for _, m := range members {
		if m.Role != gossip.RoleCoordinator || !m.Alive || m.Leaving {
			continue
		}
		ids = append(ids, m.ID)
		switch {
		case m.Rivals > 0:
			doubled = append(doubled, m.ID)
		case m.Disk == gossip.DiskUsed, m.Disk == gossip.DiskCatchingUp:
			used = append(used, m.ID)
		case m.Disk == gossip.DiskFresh:
			fresh = append(fresh, m)
		default:
			starting = append(starting, m.ID)
		}
	}
	slices.SortFunc(fresh, func(a, b gossip.Member) int { return cmp.Compare(a.ID, b.ID) })
	c := bootstrapStatus{digest: bootstrapDigest(expected, settings, fresh)}
	switch differences := describeFoundingMismatch(fresh); {
	case len(used) > 0:
		c.waitReason = fmt.Sprintf("coordinator %s has the data of a cluster and %s has none: waiting to be taken in by its leader; where %[2]s "+
			"is new, add it: kring coordinator add %[3]s", strings.Join(used, ", "), self, wording.ShellWord(self))
	case expected == 0:
		c.waitReason = fmt.Sprintf("no coordinator with data is reachable, and %s does not form a cluster (bootstrap-coordinators 0): waiting for "+
			"one", self)
	case len(doubled) > 0:
		c.waitReason = fmt.Sprintf("coordinator %s is seen twice: it has just restarted, or two processes share the id",
			strings.Join(doubled, ", "))
	case len(ids) > expected:
		c.waitReason = fmt.Sprintf("%d coordinators are there (%s) and %d are expected: stop those that do not belong, or start all with "+
			"bootstrap-coordinators %d", len(ids), strings.Join(ids, ", "), expected, len(ids))
	case differences != "":
		c.waitReason = differences
	case len(ids) < expected:
		c.waitReason = fmt.Sprintf("%d of %d coordinators are there (%s): start %d more", len(ids), expected, strings.Join(ids, ", "),
			expected-len(ids))
	case len(starting) > 0:
		c.waitReason = fmt.Sprintf("coordinator %s is starting", strings.Join(starting, ", "))
	default:
		c.waitReason = describeDigestMismatch(c.digest, self, fresh)
		c.members = fresh
	}
	return c
}

// reasonToAwaitNodes returns why coordinators with empty disks must not found a cluster yet; empty if they may. A node of an
// existing cluster shows that the coordinators have lost their disks. Such a node needs some seconds to find a new
// coordinator. So unless enough new nodes have arrived, the coordinators wait while withinBootstrapWait is set.
//
// A node that gossip reports as dead counts too, because it may only be restarting.
func reasonToAwaitNodes(members []gossip.Member, needed int, withinBootstrapWait bool) string {
	var used []string
	fresh := 0
	for _, m := range members {
		switch {
		case m.Role != gossip.RoleNode:
		case m.HasCluster:
			used = append(used, m.ID)
		case m.Alive && !m.Leaving:
			fresh++
		}
	}
	switch {
	case len(used) > 0:
		return fmt.Sprintf("an operator: nodes of an existing cluster are there (%s), "+
			"and no coordinator has its data: "+
			"start the coordinators with their "+
			"old directories, or run 'kring coordinator restore' or 'kring coordinator rebuild'; for a new cluster, stop these nodes and "+
			"restart the coordinators", strings.Join(used[:min(len(used), maxNamedNodes)], ", "))
	case withinBootstrapWait && fresh < needed:
		return fmt.Sprintf("nodes: %d of %d are there, start %d more", fresh, needed, needed-fresh)
	}
	return ""
}

// describeDigestMismatch names the coordinators that have not sent the same digest.
func describeDigestMismatch(digest uint64, self string, fresh []gossip.Member) string {
	var others []string
	for _, m := range fresh {
		if m.ID != self && m.FreshSeen != digest {
			others = append(others, m.ID)
		}
	}
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("coordinator %s does not see the same coordinators yet, or was started with other settings (bootstrap-coordinators, "+
		"partitions, replicas, min-insync, group-size)", strings.Join(others, ", "))
}

// bootstrapDigest returns a digest that is never 0, because 0 means that a coordinator has sent none.
func bootstrapDigest(expected int, settings string, fresh []gossip.Member) uint64 {
	var b strings.Builder
	fmt.Fprintf(&b, "%d\x00%s", expected, settings)
	for _, m := range fresh {
		fmt.Fprintf(&b, "\x00%s\x00%s", m.ID, m.RaftAddress)
	}
	return xxhash.Sum64String(b.String()) | 1
}

// bootstrapAndCatchUp turns a coordinator with an empty disk into one with a vote.
func (c *Coordinator) bootstrapAndCatchUp(ctx context.Context, d *consensus.Disk) error {
	if d.Fresh() {
		if err := c.bootstrap(ctx); err != nil {
			return err
		}
	}
	return c.enableVoteWhenCaughtUp(ctx, d)
}

// bootstrap runs while the disk is fresh. It ends when the log has its first entry, either from this coordinator or
// from another one. Only the coordinator with the lowest id bootstraps, so there is only one first entry. A disk that
// holds this entry never bootstraps again.
func (c *Coordinator) bootstrap(ctx context.Context) error {
	// The settings must precede any digest, which the others wait for.
	if err := c.cfg.Gossip.SetFounding(c.cfg.foundingValues()); err != nil {
		return err
	}
	changes := c.cfg.Gossip.Subscribe()
	defer changes.Close()
	ticks := time.Tick(bootstrapPollInterval)
	started := time.Now()
	for {
		if c.consensus.LastIndex() > 0 {
			c.setWaitReason("")
			return errors.Join(c.cfg.Gossip.SetDisk(gossip.DiskCatchingUp), c.cfg.Gossip.SetFounding(""))
		}
		if err := c.bootstrapStep(time.Since(started)); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changes.C:
		case <-ticks:
		}
	}
}

func (c *Coordinator) bootstrapStep(waited time.Duration) error {
	joined := c.cfg.Gossip.Joined() // read before Members, so that the list has everyone whom the join has found
	members := c.cfg.Gossip.Members()
	census := evaluateBootstrap(c.cfg.ID, c.cfg.BootstrapCoordinators, c.cfg.digestedSettings(), members)
	if err := c.cfg.Gossip.SetFreshSeen(census.digest); err != nil {
		return err
	}
	if census.waitReason != "" { // the status shows it after "waiting for"
		census.waitReason = "coordinators: " + census.waitReason
	}
	// A single coordinator sees all expected ones immediately. If this coordinator has addresses to join, it must
	// look for others there before it founds a cluster.
	if census.waitReason == "" && c.cfg.BootstrapCoordinators == 1 && !joined && waited < singleCoordinatorJoinTimeout {
		census.waitReason = "an answer from the addresses in --join"
	}
	if census.waitReason == "" {
		census.waitReason = reasonToAwaitNodes(members, c.cfg.BootstrapNodes, waited < c.cfg.BootstrapWait)
	}
	last := c.waitReason.Swap(&census.waitReason)
	if census.waitReason != "" && (last == nil || *last != census.waitReason) {
		c.cfg.Logger.Info("this coordinator has no data, and founds no cluster yet", "reason", census.waitReason)
	}
	if census.waitReason != "" || census.members[0].ID != c.cfg.ID {
		return nil
	}
	var voters []raft.Server
	for _, m := range census.members {
		voters = append(voters, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.RaftAddress),
		})
	}
	err := c.consensus.Bootstrap(voters)
	switch {
	case errors.Is(err, consensus.ErrDiskStuck):
		return nil // raft completes the bootstrap when the disk answers
	case errors.Is(err, raft.ErrCantBootstrap) && c.consensus.LastIndex() == 0:
		return fmt.Errorf("coordinator: %s took part in the election of a cluster that is gone: delete its data directory %s",
			c.cfg.ID, c.cfg.DataDir)
	case err != nil && !errors.Is(err, raft.ErrCantBootstrap):
		return fmt.Errorf("coordinator: bootstrap: %w", err)
	}
	c.cfg.Logger.Info("bootstrapped the coordinators", "coordinators", len(voters))
	return nil
}
