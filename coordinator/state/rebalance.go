package state

import (
	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Defaults of the rebalance settings.
const (
	DefaultTransfersPerNode          = 8
	DefaultTransfers                 = 64
	DefaultNodeBytesPerSecond        = 64 << 20
	DefaultRepairFloorBytesPerSecond = 512 << 10
)

// Limits of the rebalance settings.
const (
	maxTransfersPerNode   = 256
	maxTransfers          = 4096
	minNodeBytesPerSecond = 64 << 10
	maxNodeBytesPerSecond = 1 << 40
	maxThrottleMicros     = 60e6
)

// WithDefaults returns a copy of r with defaults for the settings that are zero.
func WithDefaults(r *kringv1.Rebalance) *kringv1.Rebalance {
	out := proto.CloneOf(r)
	if out == nil {
		out = &kringv1.Rebalance{}
	}
	if out.TransfersPerNode == 0 {
		out.TransfersPerNode = DefaultTransfersPerNode
	}
	if out.Transfers == 0 {
		out.Transfers = max(DefaultTransfers, out.TransfersPerNode)
	}
	if out.NodeBytesPerSecond == 0 {
		out.NodeBytesPerSecond = DefaultNodeBytesPerSecond
	}
	if out.RepairFloorBytesPerSecond == 0 {
		out.RepairFloorBytesPerSecond = min(DefaultRepairFloorBytesPerSecond, out.NodeBytesPerSecond)
	}
	if out.Guard == nil {
		out.Guard = &kringv1.Guard{}
	}
	return out
}

// CheckRebalance returns an error that names a setting out of range and the valid range. Zero means the default.
func CheckRebalance(r *kringv1.Rebalance) error {
	bad := func(name string, got, least, most uint64) error {
		return kverr.Newf(kverr.BadRequest, "%s is %d: write %d to %d, or 0 for the default", name, got, least, most)
	}
	switch {
	case r.GetTransfersPerNode() > maxTransfersPerNode:
		return bad("transfers_per_node", uint64(r.GetTransfersPerNode()), 1, maxTransfersPerNode)
	case r.GetTransfers() > maxTransfers:
		return bad("transfers", uint64(r.GetTransfers()), 1, maxTransfers)
	case r.GetGuard().GetP99Micros() > maxThrottleMicros:
		return bad("guard.p99_micros", r.GetGuard().GetP99Micros(), 1, maxThrottleMicros)
	}
	for name, rate := range map[string]uint64{
		"node_bytes_per_second": r.GetNodeBytesPerSecond(), "repair_floor_bytes_per_second": r.GetRepairFloorBytesPerSecond(),
	} {
		if rate != 0 && (rate < minNodeBytesPerSecond || rate > maxNodeBytesPerSecond) {
			return bad(name, rate, minNodeBytesPerSecond, maxNodeBytesPerSecond)
		}
	}
	full := WithDefaults(r)
	if full.RepairFloorBytesPerSecond > full.NodeBytesPerSecond {
		return kverr.Newf(kverr.BadRequest, "repair_floor_bytes_per_second is %d, above node_bytes_per_second, %d: write at most that",
			full.RepairFloorBytesPerSecond, full.NodeBytesPerSecond)
	}
	return nil
}

// Control holds the operators' settings and open operations for the planner. It must not be modified.
type Control struct {
	version   uint64               // changes whenever another field changes
	Open      []*kringv1.Operation // open operations, sorted by ID
	Rebalance *kringv1.Rebalance   // has defaults for zero fields
	Chosen    *kringv1.Rebalance   // has no defaults filled in
	Weights   *kringv1.Weights     // decided by the leader; not covered by version
	Intents   Intents              // not covered by version
}

// Paused returns the nodes with paused operations: plans omit their moves. If all is true, the moves for all drains and
// for balance are paused.
func (c *Control) Paused() (nodes map[ring.NodeID]bool, all bool) {
	for _, op := range c.Open {
		if op.GetState() != OpPaused || op.GetNodeId() == "" {
			continue
		}
		if nodes == nil {
			nodes = map[ring.NodeID]bool{}
		}
		for _, id := range Subjects(op) {
			nodes[ring.NodeID(id)] = true
		}
	}
	return nodes, c.Rebalance.GetPaused()
}

// Control returns the settings and open operations of the operators.
func (s *State) Control() Control {
	return Control{
		version: s.Operations.Version, Rebalance: WithDefaults(s.rebalanceSettings), Chosen: s.rebalanceSettings, Weights: s.Weights,
		Open: s.Operations.filterOpen(func(*kringv1.Operation) bool { return true }), Intents: s.Intents,
	}
}
