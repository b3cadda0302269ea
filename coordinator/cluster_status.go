package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// getCluster returns health and load as the leader sees them. It runs only on the leader.
func (c *Coordinator) getCluster(context.Context, *kringv1.GetClusterRequest) (*kringv1.GetClusterResponse, error) {
	// Until this leader has applied all decisions, its partition map may be old or empty.
	if err := c.checkLeading(); err != nil {
		return nil, err
	}
	resp, err := c.buildClusterStatus(c.cfg.ID)
	if err == nil && !resp.GetFormed() {
		resp.WaitingFor = c.waitReasonText()
	}
	return resp, err
}

// clusterWithoutLeader returns what this coordinator knows itself. It is used if the leader's view is unavailable;
// cause is the reason.
func (c *Coordinator) clusterWithoutLeader(cause error) (*kringv1.GetClusterResponse, error) {
	resp, err := c.buildClusterStatus("")
	if err != nil {
		return nil, err
	}
	switch text := c.waitReason.Load(); {
	case text != nil && *text != "":
		resp.WaitingFor = *text
	case c.consensus.Leader() == "":
		resp.WaitingFor = c.waitReasonText()
	default:
		resp.WaitingFor = "an answer of the leader: " + kverr.As(cause).Message
	}
	// A coordinator with a used disk does not wait for the first start of a cluster, although its partition map may be
	// empty. It reads the map from its log only when there is a leader.
	if c.consensus.LastIndex() > 0 {
		resp.ExpectedCoordinators, resp.ExpectedNodes = 0, 0
	}
	return resp, nil
}

func memberIdentities(members []gossip.Member) (out []*kringv1.GetClusterResponse_MemberIdentity) {
	for i := range members {
		if m := &members[i]; m.Alive && !m.Leaving {
			out = append(out, &kringv1.GetClusterResponse_MemberIdentity{Member: m.Role.String() + " " + m.ID, Digest: m.Identity})
		}
	}
	return out
}

// buildClusterStatus returns health and load as this coordinator sees them. Only the leader knows the loads. leader is the id
// of this coordinator if it leads, else empty.
func (c *Coordinator) buildClusterStatus(leader string) (*kringv1.GetClusterResponse, error) {
	now := time.Now()
	s := c.fsm.cloneState()
	v := c.heartbeats.healthView(s.Table, c.gossipLiveness(), now)
	coordinators, err := c.coordinatorInfos(leader)
	if err != nil {
		return nil, err
	}
	healthStatus := c.evaluateHealth(s, now)
	resp := &kringv1.GetClusterResponse{
		Settings: ringpb.FromSettings(s.Table.Settings), TableVersion: s.Table.Version, Formed: s.Table.Formed(),
		Coordinators: coordinators, Nodes: c.nodeInfos(s, v, now), Gateways: c.gatewayInfos(now),
		Problems: healthStatus.problems, Waits: healthStatus.waits, Concerns: healthStatus.concerns,
		ExpectedCoordinators: uint32(c.cfg.BootstrapCoordinators), ExpectedNodes: uint32(c.cfg.BootstrapNodes),
		OutAfterMillis: uint64(c.cfg.OutAfter.Milliseconds()), Identities: memberIdentities(c.cfg.Gossip.Members()),
		Clashes: duplicateIDsToProto(c.cfg.Gossip.Clashes()), Sidelining: currentSidelines(s),
	}
	addVersions(resp, c.cfg.Gossip.Members())
	if leader != "" {
		resp.Level, resp.Balance = c.levelStatus(s.Table, now), healthStatus.balance
		resp.Backups, resp.Standby = redactedBackupNotes(c.fsm.backupNotes()), redactedStandbyNote(s)
		healthStatus.capacity.addToStatus(resp)
	}
	if s.Restored != nil {
		c.adjustStatusForRestore(resp)
	}
	return resp, nil
}

// addVersions adds the versions of the members that run. One that is down may return with any version.
func addVersions(resp *kringv1.GetClusterResponse, members []gossip.Member) {
	type key struct {
		role gossip.Role
		id   string
	}
	byKey := make(map[key]gossip.Member, len(members))
	for _, m := range members {
		if !m.Alive {
			m.Version = ""
		}
		byKey[key{m.Role, m.ID}] = m
	}
	lookup := func(role gossip.Role, id string) (gossip.Member, bool) {
		m, known := byKey[key{role, id}]
		return m, known
	}
	for _, info := range resp.GetCoordinators() {
		info.Version = byKey[key{gossip.RoleCoordinator, info.GetId()}].Version
	}
	for _, info := range resp.GetNodes() {
		info.Version = byKey[key{gossip.RoleNode, info.GetMember().GetNodeId()}].Version
	}
	for _, info := range resp.GetGateways() {
		info.Version = gatewayProcess(lookup, info.GetId()).Version
	}
}

// adjustStatusForRestore corrects resp while restored coordinators wait for the nodes. Their partition map may be old, and the
// sizes of a new cluster do not apply. They accept no heartbeats, so only a node whose records are missing is suspect.
func (c *Coordinator) adjustStatusForRestore(resp *kringv1.GetClusterResponse) {
	resp.Formed, resp.Problems, resp.Waits = false, nil, nil
	resp.ExpectedCoordinators, resp.ExpectedNodes = 0, 0
	awaited := c.awaitedNodes.Load()
	for _, n := range resp.GetNodes() {
		n.Suspect = awaited != nil && slices.Contains(*awaited, ring.NodeID(n.GetMember().GetNodeId()))
	}
}

// coordinatorInfos lists the coordinators in raft's configuration. Before the bootstrap it lists those that gossip
// knows. leader is the id of the leader, or empty.
func (c *Coordinator) coordinatorInfos(leader string) ([]*kringv1.CoordinatorInfo, error) {
	byID := map[string]gossip.Member{}
	var ids []string
	for _, m := range c.cfg.Gossip.Members() {
		if m.Role == gossip.RoleCoordinator {
			byID[m.ID] = m
			ids = append(ids, m.ID)
		}
	}
	servers, err := c.consensus.Servers()
	if err != nil {
		return nil, err
	}
	if len(servers) > 0 {
		ids = ids[:0]
		for _, s := range servers {
			ids = append(ids, string(s.ID))
		}
	}
	var out []*kringv1.CoordinatorInfo
	for _, id := range ids {
		m := byID[id]
		info := &kringv1.CoordinatorInfo{Id: id, Address: m.GRPCAddress, Leader: id == leader, Alive: m.Alive && !m.Leaving,
			NewestLevel: m.NewestLevel, StartedUnixMillis: startedMillis(&m)}
		if id == c.cfg.ID {
			info.AppliedIndex = c.consensus.AppliedIndex()
		}
		out = append(out, info)
	}
	return out, nil
}

// startedMillis returns the start of a member's process; 0: not known.
func startedMillis(m *gossip.Member) int64 {
	if m.Started.IsZero() {
		return 0
	}
	return m.Started.UnixMilli()
}

// startTimes returns when the processes with a role started, by the ID of the member.
func (c *Coordinator) startTimes(role gossip.Role) map[string]int64 {
	out := map[string]int64{}
	for _, m := range c.cfg.Gossip.Members() {
		if m.Role == role {
			out[m.ID] = startedMillis(&m)
		}
	}
	return out
}

func (c *Coordinator) gatewayInfos(now time.Time) []*kringv1.GatewayInfo {
	out, started := c.heartbeats.gatewayList(now), c.startTimes(gossip.RoleGateway)
	for _, g := range out {
		g.StartedUnixMillis = started[g.GetId()]
	}
	return out
}

func (c *Coordinator) nodeInfos(s *state.State, v plan.View, now time.Time) []*kringv1.NodeInfo {
	primaries, copies, joins := map[ring.NodeID]uint32{}, plan.CountCopies(s.Table), plan.CountJoins(s.Table)
	for i := range s.Table.Partitions {
		primaries[s.Table.Partitions[i].Primary.Node]++
	}
	gossips, started := c.gossipLiveness(), c.startTimes(gossip.RoleNode)
	following, _ := v.Standbys(s.Table)
	downs := downSince(s, v, now)
	out := make([]*kringv1.NodeInfo, 0, len(s.Table.Members))
	for i := range s.Table.Members {
		m := &s.Table.Members[i]
		since, down := downs[m.Node]
		info := &kringv1.NodeInfo{
			Member: ringpb.FromMember(m), Down: &down, GossipAlive: gossips(m.Node),
			Primaries: primaries[m.Node], Copies: uint32(copies[m.Node]), Joining: uint32(joins[m.Node]),
			StateSinceUnixMillis: cmp.Or(since, s.MemberSince[m.Node]),
			Suspect:              m.State != ring.MemberDown && v.Doubtful(m), Leaving: v[m.Node].Leaving,
			StartedUnixMillis: started[string(m.Node)], StandingBy: uint32(following[m.Node]),
		}
		if b, ok := c.heartbeats.lastHeartbeat(m); ok {
			info.Load, info.TableVersion, info.ClockSkewMillis = b.load, b.tableVersion, b.clockSkew.Milliseconds()
			info.NewestLevel = b.maxSupportedLevel
		}
		info.LastHeartbeatMillisAgo = uint64(max(c.heartbeats.heartbeatAge(m, now), 0).Milliseconds())
		out = append(out, info)
	}
	return out
}

// waitReasonText tells operators what the coordinators wait for.
func (c *Coordinator) waitReasonText() string {
	if text := c.waitReason.Load(); text != nil && *text != "" {
		return *text
	}
	if c.consensus.Leader() == "" {
		return "a leader, none is elected: " + c.electionText()
	}
	return "the leader to give the cluster its id and lay it out"
}

// electionText tells operators what an election waits for while there is no leader.
func (c *Coordinator) electionText() string {
	if text := c.waitReason.Load(); text != nil && *text != "" {
		return *text
	}
	infos, err := c.coordinatorInfos("")
	if err != nil {
		return err.Error()
	}
	servers, err := c.consensus.Servers()
	if err != nil {
		return err.Error()
	}
	voters, alive := len(infos), 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			voters--
			infos = slices.DeleteFunc(infos, func(i *kringv1.CoordinatorInfo) bool { return i.GetId() == string(s.ID) })
		}
	}
	for _, i := range infos {
		if i.GetAlive() {
			alive++
		}
	}
	return fmt.Sprintf("%d of %d coordinators are alive, %d must be", alive, voters, voters/2+1)
}

func (c *Coordinator) setWaitReason(text string) { c.waitReason.Store(&text) }
