package node

import (
	"context"

	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
	"github.com/kringdb/kring/ring/ringpb"
)

// GetRecords returns the coordinators' decisions that this node knows, to coordinators that have lost them. It also
// answers before this node is accepted: all nodes may have restarted, with no coordinator to accept them.
//
// After the answer, this node ignores decisions of coordinators from before the restore, because the answer does not
// contain them. That must also hold after a restart, so the node stores it on disk before it answers.
func (n *Node) GetRecords(_ context.Context, req *kringv1.GetRecordsRequest) (*kringv1.GetRecordsResponse, error) {
	if n.leaving.Load() || n.draining.Load() {
		return nil, kverr.ToGRPC(kverr.New(kverr.Unavailable, "this node is stopping"))
	}
	resp := &kringv1.GetRecordsResponse{ClusterId: n.cfg.Store.Identity().ClusterID, Member: ringpb.FromMember(n.selfAsMember())}
	n.configMu.Lock()
	defer n.configMu.Unlock()
	if resp.GetClusterId() != "" && req.GetClusterId() == resp.GetClusterId() {
		if err := n.cfg.Store.RaiseTablesAbove(req.GetTablesAbove()); err != nil {
			n.log.Error("could not keep on the disk that coordinators were restored, so they are not answered", "error", err)
			return nil, kverr.ToGRPC(kverr.New(kverr.Unavailable, "this node's disk does not keep that coordinators were restored"))
		}
	}
	resp.TablesAbove, resp.Access = n.cfg.Store.TablesAbove(), n.lastKnownAccessList()
	t := n.table.Load()
	settings := n.cfg.Store.Settings()
	if t != nil && t.Formed() {
		resp.TableVersion, settings = t.Version, role.MergeNewerSettings(t.Settings, settings)
		if req.GetWithTable() {
			resp.Table = ringpb.FromTable(t)
		}
	}
	if settings != (ring.Settings{}) {
		resp.Settings = ringpb.FromSettings(settings)
	}
	n.engine.mu.Lock()
	configurations := n.engine.core.Configurations()
	n.engine.mu.Unlock()
	for i := range configurations {
		resp.Configurations = append(resp.Configurations, ringpb.FromPartition(&configurations[i]))
	}
	return resp, nil
}

// predatesRestore reports whether a decision with this version comes from coordinators from before a restore for which this
// node has returned its records. It also logs that. The caller must hold configMu if it then changes partitions.
func (n *Node) predatesRestore(version uint64) bool {
	above := n.cfg.Store.TablesAbove()
	if above == 0 || version > above {
		return false
	}
	n.log.Error("refused a decision of coordinators from before a restore, some of which still run: stop them permanently; or, if the restore "+
		"was a mistake, stop the restored ones permanently, and start this node without the file RESTORED in its data directory", "table", version,
		"restored_at", above)
	return true
}

// selfAsMember returns this node as it registers.
func (n *Node) selfAsMember() *ring.Member {
	identity := n.cfg.Store.Identity()
	start, _ := n.cfg.Store.Starts()
	return &ring.Member{
		Node: n.cfg.ID, Store: identity.Store, Boot: identity.Boot, Start: start,
		Address: n.cfg.AdvertiseAddress, Zone: n.cfg.Zone, Weight: n.cfg.Weight, State: ring.MemberUp,
	}
}

// persistSettings stores the newest settings on disk. If that fails, this node still serves, and tries again with the next
// partition map. It returns the map that the node obeys: older settings must not make keys expire.
func (n *Node) persistSettings(t *ring.Table) *ring.Table {
	if !t.Formed() {
		return t
	}
	kept := n.cfg.Store.Settings()
	next := role.MergeNewerSettings(t.Settings, kept)
	// The log of coordinators that were set back soon passes the revision. Restored ones have had this node's records.
	restored := kept.Revision <= n.cfg.Store.TablesAbove()
	if n.lineage.CoordinatorsSetBack() && !restored {
		next = role.WithRevisedSettings(next, kept)
	}
	behind := next != t.Settings
	if was := n.coordinatorsBehind.Swap(behind); behind && !was {
		n.log.Error("the coordinators have an older role or older settings of the cluster than this node, which keeps its own: if their "+
			"directories were set back, stop them all, and run 'kring coordinator rebuild'", "fence", t.Settings.Fence.Number, "own", kept.Fence.Number,
			"revision", t.Settings.Revision, "own_revision", kept.Revision)
	}
	if next != kept {
		if err := n.cfg.Store.SetSettings(next); err != nil {
			n.log.Warn("could not keep the cluster's settings on the disk", "error", err)
		}
	}
	if !behind {
		return t
	}
	obeyed := *t
	obeyed.Settings.DefaultTTLs = next.DefaultTTLs
	return &obeyed
}

// settingsConcerns returns a concern if the coordinators are behind the settings on the node's disk.
func settingsConcerns(behind bool) []*kringv1.Concern {
	if !behind {
		return nil
	}
	return []*kringv1.Concern{concern.New(concern.SetBack, "stop all coordinators, and run 'kring coordinator rebuild' or 'kring coordinator restore'",
		"has a later role or later settings than the coordinators, and keeps its own")}
}
