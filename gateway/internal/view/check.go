package view

import (
	"cmp"
	"net/url"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func Check(table *ring.Table, answers []client.NodeCheck) api.Check {
	v := api.Check{Nodes: []api.NodeCheck{}, Silent: []api.Silent{}}
	for _, a := range answers {
		if a.Err == nil {
			v.Nodes = append(v.Nodes, viewNodeCheck(a.Node, a.State))
		} else if !isInactiveAndEmpty(table, a.Node) {
			v.Silent = append(v.Silent, api.Silent{Node: string(a.Node), Error: a.Err.Error()})
		}
	}
	return v
}

func viewNodeCheck(node ring.NodeID, s *kringv1.CheckState) api.NodeCheck {
	v := api.NodeCheck{
		Node: string(node), Store: Hex64(s.GetReplica().GetStoreId()), Completed: s.GetCompleted(), Running: s.GetRunning(),
		Bytes: s.GetBytes(), Partitions: s.GetPartitions(), PartitionsLeft: s.GetPartitionsLeft(), NotCompared: s.GetNotCompared(),
		Differences: []api.Difference{}, Damage: s.GetDamage(), CompletedAt: timeOf(s.GetCompletedUnixMillis()),
		Repaired: s.GetRepaired(), RepairBytes: s.GetRepairBytes(), LostValues: s.GetLostValues(),
	}
	for _, key := range s.GetLostKeys() {
		v.LostKeys = append(v.LostKeys, (&url.URL{Path: string(key)}).EscapedPath())
	}
	for _, d := range s.GetDifferences() {
		difference := api.Difference{Partition: d.GetPartition(), From: []string{}}
		for _, r := range d.GetFrom() {
			difference.From = append(difference.From, r.GetNodeId())
		}
		v.Differences = append(v.Differences, difference)
	}
	return v
}

func viewChecked(nodes []*kringv1.NodeInfo) *api.Checked {
	var v *api.Checked
	for _, n := range nodes {
		if node := viewNode(n); n.GetLoad() == nil || n.GetCopies() == 0 || node.IsDown() {
			continue
		}
		v = cmp.Or(v, &api.Checked{})
		if n.GetLoad().GetChecking() {
			v.Running++
		}
		if at := timeOf(n.GetLoad().GetCheckedUnixMillis()); at.IsZero() {
			v.Never++
		} else if v.Oldest.IsZero() || at.Before(v.Oldest) {
			v.Oldest = at
		}
	}
	return v
}
