package view

import (
	"cmp"
	"encoding/base64"
	"math"
	"net/url"
	"slices"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func Busy(answers []client.NodeBusy, listed int) api.Busy {
	v := api.Busy{Partitions: []api.BusyPartition{}, Keys: []api.BusyKey{}, Silent: []api.Silent{}}
	for _, a := range answers {
		if a.Err != nil {
			v.Silent = append(v.Silent, api.Silent{Node: string(a.Node), Error: a.Err.Error()})
			continue
		}
		for _, p := range a.Busy.GetPartitions() {
			v.Partitions = append(v.Partitions, viewBusyPartition(a.Node, p))
		}
		for _, k := range a.Busy.GetKeys() {
			key := api.BusyKey{BusyPartition: viewBusyPartition(a.Node, k)}
			if utf8.Valid(k.GetKey()) {
				key.Key = string(k.GetKey())
			} else {
				key.KeyBase64 = base64.RawURLEncoding.EncodeToString(k.GetKey())
			}
			v.Keys = append(v.Keys, key)
		}
	}
	slices.SortStableFunc(v.Partitions, busier)
	slices.SortStableFunc(v.Keys, func(a, b api.BusyKey) int { return busier(a.BusyPartition, b.BusyPartition) })
	v.Partitions, v.Keys = v.Partitions[:min(len(v.Partitions), listed)], v.Keys[:min(len(v.Keys), listed)]
	return v
}

func busier(a, b api.BusyPartition) int {
	return cmp.Compare(b.ReadsPerSecond+b.WritesPerSecond, a.ReadsPerSecond+a.WritesPerSecond)
}

func viewBusyPartition(node ring.NodeID, b *kringv1.GetBusyResponse_Busy) api.BusyPartition {
	return api.BusyPartition{
		Partition: b.GetPartition(), Node: string(node), ReadsPerSecond: math.Round(b.GetReadsPerSecond()), WritesPerSecond: math.Round(b.GetWritesPerSecond()),
	}
}

func Check(table *ring.Table, answers []client.NodeCheck) api.Check {
	v := api.Check{Nodes: []api.NodeCheck{}, Silent: []api.Silent{}}
	for _, a := range answers {
		if a.Err == nil {
			v.Nodes = append(v.Nodes, viewNodeCheck(a.Node, a.State))
		} else if !idle(table, a.Node) {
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
		if n.GetLoad() == nil || n.GetCopies() == 0 || ring.MemberState(n.GetMember().GetState()) == ring.MemberDown {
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
