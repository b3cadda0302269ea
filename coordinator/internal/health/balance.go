package health

import (
	"fmt"

	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

const (
	// A partition is too heavy if it exceeds the largest share of a node by this factor.
	heavyPartitionFactor = 1.25
	// minHotLoad is the load below which no node is busy, in requests a second.
	minHotLoad = 100
	// With fewer primaries for each node, one more or less is a quarter of its load.
	minPrimariesPerNode = 4
)

// addHeavyPartitions adds a concern for each partition that no placement can balance.
func (l *concernList) addHeavyPartitions(in *Input) {
	var loadShare, bytesShare float64
	for _, n := range in.Balance.GetNodes() {
		loadShare, bytesShare = max(loadShare, n.GetLoadShare()), max(bytesShare, float64(n.GetBytesShare()))
	}
	for _, h := range in.Balance.GetHeavy() {
		id := ring.PartitionID(h.GetPartition())
		name := fmt.Sprint("partition ", id)
		if times := h.GetLoad() / loadShare; h.GetHot() && loadShare > 0 && times > heavyPartitionFactor && h.GetLoad() >= minHotLoad {
			l.add(name, concern.New(concern.HotPartition, "spread these requests over more keys or hash tags, or cache the key in the application",
				"has %.0f requests a second, %.1f times the share of a node; %s", h.GetLoad(), times, in.keyText("busiest", in.BusiestKeys[id], "kring busy")))
		}
		if times := float64(h.GetBytes()) / bytesShare; h.GetLarge() && bytesShare > 0 && times > heavyPartitionFactor {
			l.add(name, concern.New(concern.LargePartition, "spread this data over more keys or hash tags, or delete some",
				"has %s, %.1f times the share of a node; %s", wording.Size(h.GetBytes()), times, in.keyText("largest", in.LargestKeys[id], "kring du")))
		}
	}
}

// keyText names a key, or the command that does. Every token may read the concerns, so a cluster with tokens names no key in them.
func (in *Input) keyText(which, key, command string) string {
	if key == "" || in.State.Access != nil {
		return fmt.Sprintf("'%s' shows its %s key", command, which)
	}
	return fmt.Sprintf("its %s key is %q", which, key)
}

// addTooFewPartitions adds a concern if the cluster has too few partitions for an even balance.
func (l *concernList) addTooFewPartitions(t *ring.Table) {
	nodes := 0
	for i := range t.Members {
		if t.Members[i].State != ring.MemberDraining {
			nodes++
		}
	}
	if t.Formed() && nodes > int(t.Settings.Replicas) && len(t.Partitions) < minPrimariesPerNode*nodes {
		l.add("", concern.New(concern.FewPartitions, "use larger nodes, or move the keys to a new cluster with more --partitions ('kring export', 'kring import')",
			"the cluster has outgrown its %d partitions: %d nodes cannot share them evenly", len(t.Partitions), nodes))
	}
}

// addBalancePaused adds a concern while the automatic balance is paused, because nothing else shows that skew stays.
func (l *concernList) addBalancePaused(in *Input) {
	if in.State.Control().Rebalance.GetBalancePaused() {
		l.add("", concern.New(concern.BalancePaused, "run 'kring rebalance resume'", "the automatic balance is paused"))
	}
}

// addHeldMoves adds a concern if the planner has stopped the balance, because further moves would undo earlier ones.
func (l *concernList) addHeldMoves(in *Input) {
	if in.HeldPartitions > 0 {
		l.add("", concern.New(concern.MovesHeld,
			"check the shares in 'kring rebalance'; the next change of a node, a weight or the groups ends the hold",
			"moves for balance of %s are held, because they would undo earlier moves",
			wording.Plural(in.HeldPartitions, "partition")))
	}
}
