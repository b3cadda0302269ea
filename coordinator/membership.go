package coordinator

import (
	"context"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/internal/removal"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// registerNode registers the start of a node. It runs only on the leader.
func (c *Coordinator) registerNode(_ context.Context, req *kringv1.RegisterRequest) (*kringv1.RegisterResponse, error) {
	if err := checkKnowsCluster(c); err != nil {
		return nil, err
	}
	if err := checkSupportsLevel(c.mapFeed.table(), "node "+req.GetMember().GetNodeId(), req.GetNewestLevel()); err != nil {
		return nil, err
	}
	if err := compareDecisionHistory(c, &kringv1.HeartbeatRequest{
		ClusterId: req.GetClusterId(), Id: req.GetMember().GetNodeId(), Decision: req.GetDecision(),
	}); err != nil {
		return nil, err
	}
	if err := checkAtFloor(c); err != nil { // only now, because the raise needs the evidence of a rollback
		return nil, err
	}
	if id := req.GetMember().GetNodeId(); req.GetOnlyReplaces() && c.mapFeed.table().Member(ring.NodeID(id)) == nil {
		return nil, removal.Refusal(id)
	}
	if t := c.mapFeed.table(); !c.fsm.knowsStore(ring.StoreID(req.GetMember().GetStoreId())) {
		replaced := c.checkDiskReplacement(t, req.GetMember(), time.Now())
		if err := c.heartbeats.checkNodeIDTakeover(t, req.GetMember(), time.Now()); err != nil {
			return nil, err
		}
		if replaced != nil {
			return nil, replaced
		}
	}
	if err := c.checkClonedStore(c.mapFeed.table(), req.GetMember()); err != nil {
		return nil, err
	}
	m := ringpb.ToMember(req.GetMember())
	c.heartbeats.beginRegistration(pendingRegistrationOf(&m), time.Now())
	r, err := c.propose("register", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Register{
		Register: &kringv1.RegisterMemberCommand{ClusterId: req.GetClusterId(), Member: req.GetMember(),
			StartsBefore: req.GetStartsBefore(), MayReplace: true, StartsJoin: true},
	}})
	if kverr.CodeOf(err) == kverr.OutcomeUnknown {
		return nil, kverr.Retry(kverr.Unavailable, leaderTickInterval, kverr.As(err).Message+"; registering twice does no harm")
	}
	defer c.heartbeats.endRegistration(pendingRegistrationOf(&m))
	if err != nil {
		c.cfg.Logger.Warn("registration refused", "node", req.GetMember().GetNodeId(), "address", req.GetMember().GetAddress(),
			"error", err)
		return nil, err
	}
	c.heartbeats.recordRegistration(req, time.Now())
	c.cfg.Logger.Info("node registered", "node", req.GetMember().GetNodeId(), "start", req.GetMember().GetBootCount(),
		"address", req.GetMember().GetAddress(), "table_version", r.Version)
	c.wakeLeader()
	return &kringv1.RegisterResponse{ClusterId: c.mapFeed.table().Settings.ClusterID, TableVersion: r.Version}, nil
}

// handleHeartbeat records a heartbeat and answers it. It runs only on the leader.
func (c *Coordinator) handleHeartbeat(_ context.Context, req *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
	if err := checkKnowsCluster(c); err != nil {
		return nil, err
	}
	if req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE {
		if err := compareDecisionHistory(c, req); err != nil {
			return nil, err
		}
	}
	t := c.mapFeed.table()
	if err := checkHeartbeat(t, req); err != nil {
		return nil, err
	}
	if err := checkSupportsLevel(t, roleText(req.GetRole())+" "+req.GetId(), req.GetNewestLevel()); err != nil {
		return nil, err
	}
	now := time.Now()
	if err := c.heartbeats.recordHeartbeat(req, now); err != nil {
		return nil, err
	}
	c.moves.Heard(req, now)
	c.impact.Observe(plan.ClientReport(req), now)
	c.slowDetector.RecordHeartbeat(req, now)
	resp := &kringv1.HeartbeatResponse{
		TableVersion: t.Version, LeaderId: c.cfg.ID, LeaderAddress: c.cfg.AdvertiseAddress, ClusterId: t.Settings.ClusterID,
	}
	resp.Access = c.accessListIfChanged(req.GetAccessVersion())
	addHistoryToResponse(c, req, resp)
	if req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE {
		resp.Handovers = c.handovers.Of(ring.Replica{Node: ring.NodeID(req.GetId()), Store: ring.StoreID(req.GetStoreId())})
		resp.TransferLimits = c.moves.Limits(ring.NodeID(req.GetId()))
		resp.Survey, resp.SurveyIsRoutine = c.copySizes.recordHeartbeat(t, ring.NodeID(req.GetId()), req.GetCopySizes(), now)
		resp.NobodyStays = req.GetLeaving() && c.heartbeats.allNodesStopping(t, time.Now())
		resp.Clocks = c.heartbeats.clusterClocks(t, time.Now())
		resp.Behind = c.heartbeats.laggingSidelinedNodes(t)
		if req.GetWantsEmptyStore() {
			healthOf := c.heartbeats.classifyStores(t, c.heartbeats.healthView(t, c.gossipLiveness(), now))
			resp.EmptyStorePermitted = c.heartbeats.wipePermits.tryGrant(t, t.Member(ring.NodeID(req.GetId())).Replica(), healthOf, now)
		}
	}
	return resp, nil
}
