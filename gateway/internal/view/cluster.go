package view

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/concern"
)

// Epochs and store IDs are strings in JSON, because they may need more than the 53 bits that JSON readers keep.

func viewReplica(r ring.Replica) api.Replica {
	return api.Replica{Node: string(r.Node), Store: Hex64(uint64(r.Store))}
}

func Replicas(rs []ring.Replica) []api.Replica {
	out := make([]api.Replica, len(rs))
	for i, r := range rs {
		out[i] = viewReplica(r)
	}
	return out
}

func Partition(p *ring.Partition) api.Partition {
	return api.Partition{
		ID: uint32(p.ID), Epoch: p.Epoch.String(), Primary: viewReplica(p.Primary),
		InSync: Replicas(p.InSync), Joining: Replicas(p.Joining),
	}
}

func Member(m *ring.Member) api.Member {
	return api.Member{
		Node: string(m.Node), Store: Hex64(uint64(m.Store)), Boot: m.Boot, Address: m.Address, Zone: m.Zone, Weight: m.Weight,
		Group: m.Group, State: m.State.String(), Sidelined: m.Sidelined, Standing: m.Standing().String(),
	}
}

func viewSettings(s ring.Settings) api.Settings {
	return api.Settings{Partitions: s.Partitions, Replicas: s.Replicas, MinInSync: s.MinInSync, GroupSize: s.GroupSize}
}

// TableJSON returns the partition map as JSON. Unlike other answers it is not indented, because a large map has
// megabytes of JSON.
func TableJSON(t *ring.Table) ([]byte, error) {
	view := api.Ring{
		ClusterID: t.Settings.ClusterID, TableVersion: t.Version, Settings: viewSettings(t.Settings),
		Members: make([]api.Member, len(t.Members)), Partitions: make([]api.Partition, len(t.Partitions)),
	}
	for i := range t.Members {
		view.Members[i] = Member(&t.Members[i])
	}
	for i := range t.Partitions {
		view.Partitions[i] = Partition(&t.Partitions[i])
	}
	body, err := json.Marshal(view)
	return append(body, '\n'), err
}

// countNodes counts the nodes and lists those with problems. unhealthyHolders is the number of nodes with copies that are
// down, leaving, suspect, full or sidelined. Such a node without copies does no harm.
func countNodes(v *api.Cluster, nodes []api.Node) (unhealthyHolders int) {
	joining := 0
	for i := range nodes {
		n, r := &nodes[i], nodes[i].Report
		if n.Standing != ring.StandingFull.String() { // its joiners wait for space
			joining += r.JoiningCopies - r.StandbyCopies
		}
		if !n.IsDown() {
			v.Nodes.Up++
		}
		kind := n.Label
		switch unhealthy := api.Severity(kind) > 0; {
		case !unhealthy && r.JoiningCopies == 0:
			continue
		case !unhealthy:
			kind = "joining"
		case n.Copies+r.JoiningCopies > 0:
			unhealthyHolders++
		}
		v.NodeProblems = append(v.NodeProblems, api.NodeProblem{
			Node: n.Node, Kind: kind, StateSince: r.StateSince, HeartbeatMillisAgo: r.HeartbeatMillisAgo, Copies: n.Copies,
			JoiningCopies: r.JoiningCopies, StandbyCopies: r.StandbyCopies,
		})
	}
	v.Partitions.JoiningCopies = &joining
	return unhealthyHolders
}

// lostZones returns the zones whose nodes are all down, sorted. If no node is up, the failure is not that of a zone.
func lostZones(nodes []api.Node) (lost []string) {
	up := map[string]bool{}
	for i := range nodes {
		zone, _ := ring.SplitZone(nodes[i].Zone)
		up[zone] = up[zone] || !nodes[i].IsDown()
	}
	for _, zone := range slices.Sorted(maps.Keys(up)) {
		if !up[zone] {
			lost = append(lost, zone)
		}
	}
	if len(lost) == len(up) {
		return nil
	}
	return slices.DeleteFunc(lost, func(zone string) bool { return zone == "" })
}

// countProblems counts and lists the problems of partitions. notServing is the number of problems that stop a partition
// from serving.
func countProblems(v *api.Cluster, problems []*kringv1.PartitionProblem) (notServing int) {
	var under, blocked, leaderless, offline int
	for _, p := range problems {
		switch p.GetKind() {
		case kringv1.PartitionProblem_KIND_LEADERLESS:
			leaderless++
		case kringv1.PartitionProblem_KIND_OFFLINE:
			offline++
		case kringv1.PartitionProblem_KIND_BLOCKED:
			blocked++
		default:
			under++
		}
		v.Problems = append(v.Problems, api.Problematic{
			Partition: p.GetPartition(), Kind: problemKinds[p.GetKind()], Since: time.UnixMilli(p.GetSinceUnixMillis()).UTC(),
		})
	}
	v.Partitions.UnderReplicated, v.Partitions.Leaderless, v.Partitions.Offline = &under, &leaderless, &offline
	v.Partitions.Blocked = &blocked
	return blocked + leaderless + offline
}

// addWaitsAndConcerns adds the leader's explanations.
func addWaitsAndConcerns(v *api.Cluster, c *kringv1.GetClusterResponse) {
	for _, w := range c.GetWaits() {
		v.Waits = append(v.Waits, api.Wait{Reason: w.GetReason(), Remedy: w.GetRemedy(), Partitions: w.GetPartitions()})
	}
	for _, one := range c.GetConcerns() {
		if one.GetKind() == string(concern.NotServing) {
			continue // Waits has the details
		}
		v.Concerns = append(v.Concerns, api.Concern{
			Kind: one.GetKind(), Member: one.GetMember(), Reason: one.GetReason(), Remedy: one.GetRemedy(), Degrades: one.GetDegrades(),
			Since: timeOf(one.GetSinceUnixMillis()),
		})
	}
}

var problemKinds = map[kringv1.PartitionProblem_Kind]string{
	kringv1.PartitionProblem_KIND_UNDER_REPLICATED: "under_replicated",
	kringv1.PartitionProblem_KIND_LEADERLESS:       "leaderless",
	kringv1.PartitionProblem_KIND_OFFLINE:          "offline",
	kringv1.PartitionProblem_KIND_BLOCKED:          "blocked",
}

func Cluster(c *kringv1.GetClusterResponse) api.Cluster {
	gateways := len(c.GetGateways())
	v := api.Cluster{
		ClusterID: c.GetSettings().GetClusterId(), Formed: c.GetFormed(), WaitingFor: c.GetWaitingFor(),
		CoordinatorsReachable: true, TableVersion: c.GetTableVersion(),
		Settings: api.Settings{
			Partitions: c.GetSettings().GetPartitions(), Replicas: c.GetSettings().GetReplicas(), MinInSync: c.GetSettings().GetMinInSync(),
			GroupSize: c.GetSettings().GetGroupSize(), OutAfterMillis: c.GetOutAfterMillis(),
		},
		Level:        Level(c.GetLevel()),
		Backups:      viewBackups(c.GetBackups()),
		ReadOnly:     c.GetSettings().GetFence().GetMode() != kringv1.Fence_MODE_UNSPECIFIED,
		Standby:      viewStandby(c.GetStandby()),
		Balance:      viewSpread(c.GetBalance(), c.GetSettings().GetPartitions()),
		Capacity:     viewCapacity(c.GetCapacity()),
		Checked:      viewChecked(c.GetNodes()),
		Coordinators: &api.Count{Total: len(c.GetCoordinators())}, Nodes: api.Count{Total: len(c.GetNodes())},
		Gateways: &gateways, Problems: []api.Problematic{}, NodeProblems: []api.NodeProblem{},
	}
	if v.Formed {
		v.Partitions.Total = int(c.GetSettings().GetPartitions())
	} else {
		v.Coordinators.Expected, v.Nodes.Expected = c.GetExpectedCoordinators(), c.GetExpectedNodes()
	}
	for _, clash := range c.GetClashes() {
		v.Clashes = append(v.Clashes, api.Clash{Member: clash.GetMember(), Address: clash.GetAddress(), Others: clash.GetOthers()})
	}
	led := false
	for _, m := range c.GetCoordinators() {
		led = led || m.GetLeader()
		if m.GetAlive() {
			v.Coordinators.Up++
		}
	}
	addWaitsAndConcerns(&v, c)
	nodes := LabeledMembers(c, nil).Nodes
	unhealthyHolders := countNodes(&v, nodes)
	v.LostZones = lostZones(nodes)
	v.Health = healthOf(&v, countProblems(&v, c.GetProblems()), unhealthyHolders)
	// Without a leader, one coordinator answers from memory, and a restart may have erased that. If it still knows how
	// many coordinators it expects, the cluster is forming. Otherwise the health is unknown.
	if !led && (v.Formed || c.GetExpectedCoordinators() == 0) {
		v.Health = api.HealthUnknown
		v.Gateways, v.Partitions = nil, api.PartitionCounts{Total: v.Partitions.Total}
	}
	return v
}

func healthOf(v *api.Cluster, notServing, unhealthyHolders int) string {
	switch {
	case !v.Formed:
		return api.HealthForming
	case notServing > 0:
		return api.HealthPartial
	case len(v.Problems) > 0 || v.Coordinators.Up < v.Coordinators.Total || unhealthyHolders > 0,
		slices.ContainsFunc(v.Concerns, func(c api.Concern) bool { return c.Degrades }):
		return api.HealthDegraded
	}
	return api.HealthHealthy
}

// ClusterOfTable describes the cluster from the partition map, when no coordinator answers. The health is unknown,
// because the states in the map may be old.
func ClusterOfTable(t *ring.Table, unreachable error) api.Cluster {
	v := api.Cluster{
		ClusterID: t.Settings.ClusterID, Health: api.HealthUnknown, Formed: t.Formed(), CoordinatorsError: unreachable.Error(),
		ReadOnly: t.Settings.Fence.Closed(), TableVersion: t.Version, Settings: viewSettings(t.Settings), Nodes: api.Count{Total: len(t.Members)},
		Partitions: api.PartitionCounts{Total: len(t.Partitions)}, Problems: []api.Problematic{}, NodeProblems: []api.NodeProblem{},
	}
	for i := range t.Members {
		if t.Members[i].State != ring.MemberDown {
			v.Nodes.Up++
		}
	}
	return v
}

func viewBackups(notes *kringv1.BackupNotes) *api.Backups {
	if notes == nil {
		return nil
	}
	v := new(api.Backups)
	if millis := notes.GetNewestUnixMillis(); millis != 0 {
		v.Newest = time.UnixMilli(millis).UTC()
	}
	if millis := notes.GetStreamUnixMillis(); millis != 0 {
		v.Stream = time.UnixMilli(millis).UTC()
	}
	for _, n := range notes.GetStreams() {
		v.Streams = append(v.Streams, api.Stream{Target: n.GetTarget().GetName(), Saved: time.UnixMilli(n.GetSavedUnixMillis()).UTC()})
	}
	for _, r := range notes.GetRestores() {
		v.Restores = append(v.Restores, api.Restore{
			Moment: time.UnixMilli(r.GetMomentUnixMillis()).UTC(), Reported: time.UnixMilli(r.GetNotedUnixMillis()).UTC(),
			Progress: float64(r.GetDone()) / float64(max(r.GetPartitions(), 1)),
		})
	}
	return v
}

func Level(l *kringv1.Level) *api.Level {
	if l == nil {
		return nil
	}
	v := &api.Level{Level: l.GetNow(), Newest: l.GetNewest(), HeldBack: l.GetHeldBack()}
	if v.HeldBack == nil {
		v.HeldBack = []string{}
	}
	return v
}

func Detours(detours []client.Detour) []api.Detour {
	var all []api.Detour
	for _, d := range detours {
		all = append(all, api.Detour{Node: string(d.Node), Via: string(d.Via), Since: d.Since.UTC()})
	}
	return all
}

// Hex64 formats 64-bit IDs and digests as 16 hex digits, because JSON readers lose some bits of such large numbers.
func Hex64(v uint64) string { return fmt.Sprintf("%016x", v) }
