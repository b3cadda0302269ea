package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/ringpb"
)

// runMembership registers this node. Then it sends heartbeats and follows the partition map until ctx ends.
func (n *Node) runMembership(ctx context.Context) error {
	for hasTime := false; !hasTime; hasTime = n.fetchClusterTime(ctx) { // the coordinators refuse heartbeats if the registration no longer holds
		if err := n.register(ctx); err != nil {
			return err
		}
	}
	cachedRing, err := client.NewCachedRing(client.CachedRingConfig{
		Coordinators: n.coordinators, ClusterID: n.clusterID(), Logger: n.log,
	})
	if err != nil {
		return err
	}
	// The cached ring learns from the registration and from the answers to heartbeats which version exists. If its
	// coordinator is cut off and does not send that version, it changes to another one. Otherwise this node would wait
	// forever.
	ctx, expel := context.WithCancelCause(ctx)
	defer expel(nil)
	var background sync.WaitGroup
	background.Go(func() { n.statsSampler.run(ctx) })
	background.Go(func() { n.heartbeatLoop(ctx) })
	background.Go(func() { n.reregisterLoop(ctx, expel) })
	background.Go(func() {
		if err := awaitFirstMap(ctx, n, cachedRing); err != nil {
			expel(err)
		}
	})
	err = cachedRing.Run(ctx, n.applyMap)
	background.Wait()
	if expelled := context.Cause(ctx); err == nil && !errors.Is(expelled, context.Canceled) {
		return expelled
	}
	return err
}

// reregisterLoop registers this node again whenever a partition map does not name this process. If the node was removed, or another
// process has taken its place, the coordinators refuse the registration. reregisterLoop then calls expel with the error.
// If the coordinators were set back, the node becomes a member again.
func (n *Node) reregisterLoop(ctx context.Context, expel context.CancelCauseFunc) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.missingFromMap:
		}
		if err := n.register(ctx); err != nil && ctx.Err() == nil {
			expel(err)
			return
		}
	}
}

// register registers this node, and retries until a coordinator has decided. It returns an error if the cluster refuses
// this disk, or if ctx ends.
func (n *Node) register(ctx context.Context) error {
	identity := n.cfg.Store.Identity()
	n.log.Info("registering", "store", fmt.Sprintf("%x", uint64(identity.Store)), "boot", identity.Boot)
	_, before := n.cfg.Store.Starts()
	req := &kringv1.RegisterRequest{Member: ringpb.FromMember(n.selfAsMember()), ClusterId: identity.ClusterID, StartsBefore: before,
		NewestLevel: ring.NewestLevel, Decision: n.lineage.LatestDecision()}
	resp, err := n.registerWithCurrentCoordinators(ctx, req)
	if err != nil {
		return fmt.Errorf("node: the cluster refuses %s: %w", n.cfg.ID, err)
	}
	if err := n.cfg.Store.SetClusterID(resp.ClusterId); err != nil {
		return fmt.Errorf("node: cluster %s: %w", resp.ClusterId, err)
	}
	n.configMu.Lock()
	n.minTableVersion = max(n.minTableVersion, resp.TableVersion)
	n.configMu.Unlock()
	n.joinedClusterID.Store(&resp.ClusterId)
	n.coordinators.SetCluster(resp.ClusterId)
	if n.cfg.Joined != nil {
		n.cfg.Joined(resp.ClusterId)
	}
	n.log.Info("registered", "cluster", resp.ClusterId, "table", resp.TableVersion)
	return nil
}

const (
	registerWarnInterval = 10 * time.Second // how often the node logs a warning while no coordinator decides
	registerRetryDelay   = time.Second      // pause after an answer from coordinators from before a restore
)

// registerWithCurrentCoordinators calls registerWithRetry, and repeats that if coordinators from before a restore have answered. The restored
// coordinators do not know a start that those have accepted. They would refuse this data directory as one that was set
// back.
func (n *Node) registerWithCurrentCoordinators(ctx context.Context, req *kringv1.RegisterRequest) (*kringv1.RegisterResponse, error) {
	for {
		resp, err := n.registerWithRetry(ctx, registerWarnInterval, req)
		if err != nil || !n.predatesRestore(resp.GetTableVersion()) {
			return resp, err
		}
		if !backoff.Sleep(ctx, registerRetryDelay) {
			return nil, ctx.Err()
		}
	}
}

// registerWithRetry retries until a coordinator has decided. From time to time it logs why none has, so that operators see
// why the node is not ready. If only coordinators of other clusters answer, it waits for those of its own cluster.
func (n *Node) registerWithRetry(
	ctx context.Context, warnInterval time.Duration, req *kringv1.RegisterRequest,
) (*kringv1.RegisterResponse, error) {
	var lastWarnedAt time.Time
	reached := false // its own cluster answers
	for {
		attempt, cancel := context.WithTimeout(ctx, warnInterval)
		resp, err := n.coordinators.Register(attempt, req)
		late := attempt.Err() != nil && ctx.Err() == nil && kverr.CodeOf(err) == kverr.Deadline
		cancel()
		foreignCluster := kverr.CodeOf(err) == kverr.WrongCluster && req.GetClusterId() != ""
		if err == nil || !late && (!foreignCluster || reached) {
			return resp, err // its own cluster may refuse it with WrongCluster too, because of the cluster level
		}
		if late || time.Since(lastWarnedAt) >= warnInterval {
			n.log.Warn("no coordinator takes this node's registration; they are asked again", "cluster", req.GetClusterId(), "error", err)
			lastWarnedAt = time.Now()
		}
		if foreignCluster {
			reached = n.canReachCluster(ctx, req.GetClusterId())
			if !backoff.Sleep(ctx, registerRetryDelay) {
				return nil, ctx.Err()
			}
		}
	}
}

// canReachCluster reports whether a coordinator of this cluster answers.
func (n *Node) canReachCluster(ctx context.Context, clusterID string) bool {
	ctx, cancel := context.WithTimeout(ctx, registerRetryDelay)
	defer cancel()
	cluster, err := n.coordinators.GetCluster(ctx)
	return err == nil && cluster.GetSettings().GetClusterId() == clusterID
}

// applyMap adopts a newer partition map, and passes its changes to the protocol. It ignores maps from before this node's
// registration. They may name this node as primary in an epoch from before its restart, which it must never resume
// (rule 6).
func (n *Node) applyMap(t *ring.Table) {
	n.configMu.Lock()
	defer n.configMu.Unlock()
	if t.Version < n.minTableVersion || n.predatesRestore(t.Version) {
		return
	}
	if t.Formed() && (!t.Holds(n.self()) || t.Member(n.cfg.ID).Boot > n.cfg.Store.Identity().Boot) {
		wake(n.missingFromMap)
	}
	old := n.table.Load()
	changed := changedPartitions(old, t)
	mayHaveRetired := changed
	if old == nil || old.Settings != t.Settings || !slices.Equal(old.Members, t.Members) {
		n.engine.step(&replica.Standings{Members: t.Members, Settings: t.Settings})
		mayHaveRetired = t.Partitions
	}
	retired := retiredReplicas(t, mayHaveRetired)
	t = n.persistSettings(t) // first, so that the disk has the role before it has a write of that role
	n.fence.Set(t.Settings.Fence, n.cfg.Store.Settings().Fence)
	uncacheHandedOver(n.cfg.Store, n.self(), n.table.Swap(t), changed)
	n.engine.updateLinks(permanentPeers(t, n.self()))
	if len(retired) > 0 {
		n.engine.step(&replica.Configure{Retired: retired})
	}
	n.applyConfigurations(changed)
}

// uncacheHandedOver frees the cache of the changed partitions of which the node is no longer the primary, or no longer
// a follower, which may have served near reads.
func uncacheHandedOver(s store.Store, self ring.Replica, old *ring.Table, changed []ring.Partition) {
	if old == nil {
		return
	}
	for i := range changed {
		was, is := old.Partition(changed[i].ID), &changed[i]
		if was != nil && (was.Primary == self && is.Primary != self || was.IsInSync(self) && !is.IsInSync(self)) {
			s.Uncache(was.ID)
		}
	}
}

// retiredReplicas returns the in-sync replicas of these partitions whose data directory is no longer that of a member.
func retiredReplicas(t *ring.Table, partitions []ring.Partition) []ring.Replica {
	current := make(map[ring.Replica]bool, len(t.Members))
	for i := range t.Members {
		current[t.Members[i].Replica()] = true
	}
	var retired []ring.Replica
	for i := range partitions {
		for _, r := range partitions[i].InSync {
			if !current[r] && !slices.Contains(retired, r) {
				retired = append(retired, r)
			}
		}
	}
	return retired
}

// applyConfigurations passes decided configurations to the protocol, and to the moves that this node receives.
func (n *Node) applyConfigurations(partitions []ring.Partition) {
	if len(partitions) == 0 {
		return
	}
	n.snapshotReceiver.cancelObsolete(partitions)
	n.moveProgress.applyConfigurations(n.self(), partitions)
	ev := &replica.Configure{Partitions: partitions}
	if t := n.table.Load(); t != nil {
		ev.MinInSync, ev.Replicas = int(t.Settings.MinInSync), int(t.Settings.Replicas)
	}
	n.engine.step(ev)
	n.urgentChanges.dropOutdated(partitions)
	n.deferrableChanges.dropOutdated(partitions)
}

// changedPartitions returns the partitions of t whose epoch is not that in old. If the settings have changed, it
// returns all partitions, because applyConfigurations passes the settings on only with partitions.
func changedPartitions(old, t *ring.Table) []ring.Partition {
	if old == nil || len(old.Partitions) != len(t.Partitions) || old.Settings != t.Settings {
		return t.Partitions
	}
	var changed []ring.Partition
	for i := range t.Partitions {
		if t.Partitions[i].Epoch != old.Partitions[i].Epoch {
			changed = append(changed, t.Partitions[i])
		}
	}
	return changed
}

func (n *Node) tableVersion() uint64 {
	if t := n.table.Load(); t != nil {
		return t.Version
	}
	return 0
}
