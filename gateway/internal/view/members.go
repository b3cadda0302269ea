package view

import (
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// maxLoadAgeMillis is the age of a node's last heartbeat from which its load is unknown.
const maxLoadAgeMillis = 3000

// LabeledMembers returns the members with the labels of the nodes. cluster comes from the same answer.
func LabeledMembers(c *kringv1.GetClusterResponse, cluster *api.Cluster) api.Members {
	v := Members(c)
	v.Describe(cluster)
	return v
}

func Members(c *kringv1.GetClusterResponse) api.Members {
	v := api.Members{
		CoordinatorsReachable: true, TableVersion: c.GetTableVersion(),
		Coordinators: []api.Coordinator{}, Nodes: []api.Node{}, Gateways: []api.Gateway{},
	}
	for _, m := range c.GetCoordinators() {
		v.Coordinators = append(v.Coordinators, api.Coordinator{
			ID: m.GetId(), Address: m.GetAddress(), Leader: m.GetLeader(), Alive: m.GetAlive(), AppliedIndex: m.GetAppliedIndex(),
			Started: timeOf(m.GetStartedUnixMillis()), Version: m.GetVersion(),
		})
	}
	amounts := amountsByNode(c.GetBalance())
	for _, n := range c.GetNodes() {
		node := viewNode(n)
		node.Amounts = amounts[node.Node]
		silent := node.Report.HeartbeatMillisAgo > maxLoadAgeMillis
		if node.IsDown() || silent || lacksLeader(c) {
			node.Report.Load, node.Amounts, node.Utilization = nil, nil, nil
		}
		if lacksLeader(c) {
			markUnknown(&node)
		}
		v.Nodes = append(v.Nodes, node)
	}
	for _, m := range c.GetGateways() {
		v.Gateways = append(v.Gateways, api.Gateway{
			ID: m.GetId(), Address: m.GetHttpAddress(), HeartbeatMillisAgo: m.GetLastHeartbeatMillisAgo(), Started: timeOf(m.GetStartedUnixMillis()),
			NearReads: viewNearReads(m.GetNearReads()), Version: m.GetVersion(),
			Utilization: viewUtilization(m.GetUtilization()),
		})
	}
	return v
}

// lacksLeader reports whether c comes from a coordinator that does not lead, and so receives no heartbeats.
func lacksLeader(c *kringv1.GetClusterResponse) bool {
	all := c.GetCoordinators()
	return len(all) > 0 && !slices.ContainsFunc(all, (*kringv1.CoordinatorInfo).GetLeader)
}

// markUnknown labels a node that no leader watches. One that is down stays so, because only a leader can let it return.
func markUnknown(n *api.Node) {
	if !n.IsDown() {
		n.Label = "unknown"
	}
}

func viewNearReads(r *kringv1.NearReads) *api.NearReads {
	if r == nil {
		return nil
	}
	return &api.NearReads{Zone: r.GetZone(), Outcomes: r.GetOutcomes()}
}

func viewNode(n *kringv1.NodeInfo) api.Node {
	m := ringpb.ToMember(n.GetMember())
	v := api.Node{
		Member:    Member(&m),
		Primaries: int(n.GetPrimaries()), Copies: int(n.GetCopies()), Utilization: viewUtilization(n.GetUtilization()),
		Report: &api.Report{
			StateSince:         time.UnixMilli(n.GetStateSinceUnixMillis()).UTC(),
			Started:            timeOf(n.GetStartedUnixMillis()),
			Version:            n.GetVersion(),
			HeartbeatMillisAgo: n.GetLastHeartbeatMillisAgo(), GossipAlive: n.GetGossipAlive(),
			Down: n.Down, Suspect: n.GetSuspect(), Leaving: n.GetLeaving(), JoiningCopies: int(n.GetJoining()), StandbyCopies: int(n.GetStandingBy()),
			ClockSkewMillis: n.GetClockSkewMillis(), TableVersion: n.GetTableVersion(),
		},
	}
	if v.IsDown() {
		v.Standing = ring.StandingFailed.String()
	}
	if l := n.GetLoad(); l != nil {
		v.Report.Load = &api.Load{
			ReadsPerSecond: l.GetReadsPerSecond(), WritesPerSecond: l.GetWritesPerSecond(),
			BytesOnDisk: l.GetBytesOnDisk(), LogBytes: l.GetLogBytes(), DiskFreeBytes: l.GetDiskFreeBytes(),
			InFlight: l.GetInFlight(), PartitionsPrimary: int(l.GetPartitionsPrimary()), PartitionsHeld: int(l.GetPartitionsHeld()),
			SyncP99Millis: l.GetSyncP99Millis(), ErrorsPerSecond: l.GetErrorsPerSecond(),
			P50Micros: l.GetP50Micros(), P99Micros: l.GetP99Micros(),
		}
	}
	return v
}

// timeOf returns the zero time for 0.
func timeOf(unixMillis int64) time.Time {
	if unixMillis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMillis).UTC()
}

func MembersOfTable(t *ring.Table, unreachable error) api.Members {
	v := api.Members{CoordinatorsError: unreachable.Error(), TableVersion: t.Version, Nodes: []api.Node{}}
	primaries, copies := make(map[ring.NodeID]int), make(map[ring.NodeID]int)
	for i := range t.Partitions {
		p := &t.Partitions[i]
		primaries[p.Primary.Node]++
		for _, r := range p.InSync {
			copies[r.Node]++
		}
		for _, r := range p.Joining {
			copies[r.Node]++
		}
	}
	for i := range t.Members {
		m := &t.Members[i]
		v.Nodes = append(v.Nodes, api.Node{Member: Member(m), Primaries: primaries[m.Node], Copies: copies[m.Node]})
		markUnknown(&v.Nodes[i])
	}
	v.Describe(nil)
	return v
}
