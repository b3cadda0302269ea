package node

import (
	"context"

	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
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
	resp := &kringv1.GetRecordsResponse{ClusterId: n.cfg.Store.Identity().ClusterID, Member: ringpb.FromMember(n.member())}
	n.taking.Lock()
	defer n.taking.Unlock()
	if resp.GetClusterId() != "" && req.GetClusterId() == resp.GetClusterId() {
		if err := n.cfg.Store.RaiseTablesAbove(req.GetTablesAbove()); err != nil {
			n.log.Error("could not keep on the disk that coordinators were restored, so they are not answered", "error", err)
			return nil, kverr.ToGRPC(kverr.New(kverr.Unavailable, "this node's disk does not keep that coordinators were restored"))
		}
	}
	resp.TablesAbove, resp.Access = n.cfg.Store.TablesAbove(), n.knownAccess()
	t := n.table.Load()
	settings := n.cfg.Store.Settings()
	if t != nil && t.Formed() {
		resp.TableVersion, settings = t.Version, withNewerFence(t.Settings, settings)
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

// outdated reports whether a decision with this version comes from coordinators from before a restore for which this
// node has returned its records. It also logs that. The caller must hold taking if it then changes partitions.
func (n *Node) outdated(version uint64) bool {
	above := n.cfg.Store.TablesAbove()
	if above == 0 || version > above {
		return false
	}
	n.log.Error("refused a decision of coordinators from before a restore, some of which still run: stop them permanently; or, if the restore "+
		"was a mistake, stop the restored ones permanently, and start this node without the file RESTORED in its data directory", "table", version,
		"restored_at", above)
	return true
}

// member returns this node as it registers.
func (n *Node) member() *ring.Member {
	identity := n.cfg.Store.Identity()
	start, _ := n.cfg.Store.Starts()
	return &ring.Member{
		Node: n.cfg.ID, Store: identity.Store, Boot: identity.Boot, Start: start,
		Address: n.cfg.AdvertiseAddress, Zone: n.cfg.Zone, Weight: n.cfg.Weight, State: ring.MemberUp,
	}
}

// keepSettings stores the newest settings on disk. If that fails, this node still serves, and tries again with the next
// partition map.
func (n *Node) keepSettings(t *ring.Table) {
	kept := n.cfg.Store.Settings()
	next := withNewerFence(t.Settings, kept)
	if t.Formed() && next.Fence != t.Settings.Fence {
		n.log.Error("the coordinators have an older role of the cluster than this node, which keeps its own: if their directories were set "+
			"back, stop them all, and run 'kring coordinator rebuild'", "fence", t.Settings.Fence.Number, "own", kept.Fence.Number)
	}
	if !t.Formed() || next == kept {
		return
	}
	if err := n.cfg.Store.SetSettings(next); err != nil {
		n.log.Warn("could not keep the cluster's settings on the disk", "error", err)
	}
}

// withNewerFence returns the settings of a partition map, without a step back behind the fence on the disk.
func withNewerFence(mapped, kept ring.Settings) ring.Settings {
	mapped.Fence = role.Newer(kept.Fence, mapped.Fence)
	if mapped.Fence != (ring.Fence{}) {
		mapped.Level = max(mapped.Level, kept.Level)
	}
	return mapped
}
