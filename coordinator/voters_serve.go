package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

const peerRequestTimeout = time.Second

func (s server) ListCoordinators(ctx context.Context, req *kringv1.ListCoordinatorsRequest) (*kringv1.ListCoordinatorsResponse, error) {
	resp, err := runOnLeader(ctx, s.Coordinator, "ListCoordinators", req, s.listCoordinators, peerClient.ListCoordinators)
	if err == nil || ctx.Err() != nil || isForwarded(ctx) {
		return resp, err
	}
	if resp := s.fetchCoordinatorListFromPeers(ctx, req); resp != nil {
		return resp, nil
	}
	return s.coordinatorList(ctx, "")
}

// fetchCoordinatorListFromPeers asks all other coordinators, because one of them may lead. While its disk hangs or while it is cut off,
// this coordinator does not know the leader. fetchCoordinatorListFromPeers returns nil if none of them leads.
func (c *Coordinator) fetchCoordinatorListFromPeers(ctx context.Context, req *kringv1.ListCoordinatorsRequest) *kringv1.ListCoordinatorsResponse {
	ctx, cancel := context.WithTimeout(c.forwardingContext(ctx), peerRequestTimeout)
	defer cancel()
	others := c.gossipCoordinators()
	answers := make(chan *kringv1.ListCoordinatorsResponse, len(others))
	asked := 0
	for id, m := range others {
		if id == c.cfg.ID || !m.Alive || m.GRPCAddress == "" {
			continue
		}
		asked++
		go func() {
			client, err := c.connections.client(m.GRPCAddress)
			if err != nil {
				answers <- nil
				return
			}
			// Only the leader answers a forwarded call.
			resp, err := client.ListCoordinators(ctx, req)
			if err != nil {
				resp = nil
			}
			answers <- resp
		}()
	}
	for range asked {
		if resp := <-answers; resp != nil {
			return resp
		}
	}
	return nil
}

func (s server) AddCoordinator(ctx context.Context, req *kringv1.AddCoordinatorRequest) (*kringv1.AddCoordinatorResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "AddCoordinator", req, s.addCoordinator, peerClient.AddCoordinator)
}

func (s server) RemoveCoordinator(ctx context.Context, req *kringv1.RemoveCoordinatorRequest) (*kringv1.RemoveCoordinatorResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "RemoveCoordinator", req, s.removeCoordinator, peerClient.RemoveCoordinator)
}

func (s server) ReplaceCoordinator(ctx context.Context, req *kringv1.ReplaceCoordinatorRequest) (*kringv1.ReplaceCoordinatorResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "ReplaceCoordinator", req, s.replaceCoordinator, peerClient.ReplaceCoordinator)
}

func (s server) GetCoordinatorState(context.Context, *kringv1.GetCoordinatorStateRequest) (*kringv1.GetCoordinatorStateResponse, error) {
	servers, err := s.consensus.Servers()
	if err != nil {
		return nil, err
	}
	resp := &kringv1.GetCoordinatorStateResponse{
		Id: s.cfg.ID, ClusterId: s.fsm.clusterID(), AppliedIndex: s.consensus.AppliedIndex(), Removed: s.fsm.removedCoordinators(),
		Concerns: s.localConcerns(servers), UnixNanos: wallNow(time.Now()).UnixNano(),
		StallMicros: uint32(min(s.heartbeats.stallMeter.MeanLag(stallReportWindow, time.Now()), time.Hour).Microseconds()) + 1,
	}
	for _, other := range servers {
		resp.Members = append(resp.Members, string(other.ID))
	}
	return resp, nil
}

func (m *stateMachine) removedCoordinators() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Gone()
}

// listCoordinators returns the leader's view. It runs only on the leader.
func (c *Coordinator) listCoordinators(ctx context.Context, _ *kringv1.ListCoordinatorsRequest) (*kringv1.ListCoordinatorsResponse, error) {
	if err := c.checkLeading(); err != nil {
		return nil, err
	}
	return c.coordinatorList(ctx, c.cfg.ID)
}

// coordinatorList returns the coordinators that this one knows. It asks each live one for its applied index. leader is
// the id of the leader, or empty.
func (c *Coordinator) coordinatorList(ctx context.Context, leader string) (*kringv1.ListCoordinatorsResponse, error) {
	servers, err := c.consensus.Servers()
	if err != nil {
		return nil, err
	}
	list := coordinatorStatuses(servers, c.fsm.leavingCoordinators(), c.gossipCoordinators(), leader)
	var asking sync.WaitGroup
	for _, s := range list {
		if s.GetId() == c.cfg.ID {
			s.AppliedIndex = c.consensus.AppliedIndex()
		} else if s.GetAlive() && s.GetAddress() != "" {
			asking.Go(func() {
				// A coordinator that does not answer is listed without an index.
				if state, err := c.fetchPeerState(ctx, s.GetAddress()); err == nil && state.GetId() == s.GetId() {
					s.AppliedIndex = state.GetAppliedIndex()
				}
			})
		}
	}
	asking.Wait()
	return &kringv1.ListCoordinatorsResponse{Coordinators: list, ClusterId: c.fsm.clusterID()}, nil
}

// coordinatorStatuses returns raft's servers and the live coordinators that wait to be added, sorted by id. It is a pure function.
func coordinatorStatuses(servers []raft.Server, leavers map[string]state.Leaving, seen map[string]gossip.Member, leader string) []*kringv1.CoordinatorStatus {
	var out []*kringv1.CoordinatorStatus
	in := map[string]bool{}
	for _, s := range servers {
		id := string(s.ID)
		in[id] = true
		l, leaves := leavers[id]
		m := seen[id]
		address := string(s.Address)
		if s.Address == placeholderAddress(s.ID) {
			address = m.RaftAddress
		}
		out = append(out, &kringv1.CoordinatorStatus{
			Id: id, Address: m.GRPCAddress, RaftAddress: address, Leader: id == leader, Voter: s.Suffrage == raft.Voter, Member: true,
			Alive: m.Alive && !m.Leaving, Leaving: leaves, ReplacedBy: l.After,
		})
	}
	for id, m := range seen {
		if !in[id] && m.Alive && !m.Leaving {
			_, leaves := leavers[id]
			out = append(out, &kringv1.CoordinatorStatus{
				Id: id, Address: m.GRPCAddress, RaftAddress: m.RaftAddress, Alive: true, Leaving: leaves,
			})
		}
	}
	slices.SortFunc(out, func(a, b *kringv1.CoordinatorStatus) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return out
}

func (c *Coordinator) fetchPeerState(ctx context.Context, address string) (*kringv1.GetCoordinatorStateResponse, error) {
	client, err := c.connections.client(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, peerRequestTimeout)
	defer cancel()
	return client.GetCoordinatorState(c.forwardingContext(ctx), &kringv1.GetCoordinatorStateRequest{})
}

// addCoordinator adds a fresh coordinator, at first without a vote. It runs only on the leader.
func (c *Coordinator) addCoordinator(ctx context.Context, req *kringv1.AddCoordinatorRequest) (*kringv1.AddCoordinatorResponse, error) {
	c.voterChangeMu.Lock()
	defer c.voterChangeMu.Unlock()
	servers, err := c.addNonvoter(ctx, req.GetId())
	if err != nil {
		return nil, err
	}
	resp := &kringv1.AddCoordinatorResponse{}
	if n := coordinatorCountAfter(servers, c.fsm.leavingCoordinators(), req.GetId(), ""); n%2 == 0 {
		resp.Warnings = append(resp.Warnings, evenCountWarning(n))
	}
	return resp, nil
}

// addNonvoter adds a coordinator to raft's configuration. It returns raft's servers from before the change.
func (c *Coordinator) addNonvoter(ctx context.Context, id string) ([]raft.Server, error) {
	if err := c.checkLeading(); err != nil {
		return nil, err
	}
	servers, err := c.consensus.Servers()
	if err != nil {
		return nil, err
	}
	seen := c.gossipCoordinators()
	if m := seen[id]; m.Disk == gossip.DiskUsed && !c.peerHasState(ctx, m) {
		m.Disk = gossip.DiskUnknown
		seen[id] = m
	}
	m, err := checkNewCoordinator(id, servers, c.fsm.leavingCoordinators(), seen)
	if err != nil || m.ID == "" {
		return servers, err
	}
	err = c.consensus.AddNonvoter(raft.ServerID(id), raft.ServerAddress(m.RaftAddress))
	if err != nil {
		return nil, err
	}
	c.cfg.Logger.Info("took a coordinator in: it votes once it has caught up", "id", id, "raft", m.RaftAddress)
	return servers, nil
}

// peerHasState asks a coordinator whether its directory holds a cluster's state. For a moment after a start with an empty
// directory, gossip may still describe the directory before. A coordinator that does not answer counts as without state.
func (c *Coordinator) peerHasState(ctx context.Context, m gossip.Member) bool {
	answer, err := c.fetchPeerState(ctx, m.GRPCAddress)
	return err == nil && answer.GetId() == m.ID && (answer.GetClusterId() != "" || len(answer.GetMembers()) > 0)
}

// checkNewCoordinator returns the member to add, or an empty one if raft's configuration already has it. It is a pure function.
func checkNewCoordinator(id string, servers []raft.Server, leavers map[string]state.Leaving, seen map[string]gossip.Member) (gossip.Member, error) {
	none := gossip.Member{}
	if _, leaves := leavers[id]; leaves {
		return none, kverr.Newf(kverr.Conflict, "coordinator %s was removed, or has to leave, and ids are not used again: start the new one with "+
			"another --id and an empty directory", id)
	}
	m, known := seen[id]
	for _, s := range servers {
		switch {
		case string(s.ID) == id:
			return none, nil
		case known && string(s.Address) == m.RaftAddress:
			return none, kverr.Newf(kverr.Conflict, "coordinator %s has the raft address %s of coordinator %s", id, m.RaftAddress, s.ID)
		}
	}
	switch {
	case id == "":
		return none, kverr.New(kverr.BadRequest, "name the coordinator to add")
	case !known || !m.Alive || m.Leaving:
		return none, kverr.Newf(kverr.NotFound, "no coordinator %s is reachable: start it with an empty directory, --bootstrap-coordinators 0 and "+
			"--join with the gossip addresses of the others, and then add it", id)
	case m.Rivals > 0:
		return none, kverr.Retry(kverr.Unavailable, time.Second, "coordinator "+id+" is seen twice: it has just restarted, or two processes share the id")
	case m.Disk == gossip.DiskUnknown:
		return none, kverr.Retry(kverr.Unavailable, leaderTickInterval, "coordinator "+id+" does not yet say what is in its directory: ask again")
	case m.Disk == gossip.DiskUsed:
		return none, kverr.Newf(kverr.Conflict, "coordinator %s has a directory that was used before: start it with an empty one", id)
	case len(servers) >= maxCoordinators:
		return none, kverr.Newf(kverr.Conflict, "%d coordinators are enough: more decide slower and survive nothing more", len(servers))
	}
	return m, nil
}

// removeCoordinator decides that a coordinator leaves. It runs only on the leader.
func (c *Coordinator) removeCoordinator(_ context.Context, req *kringv1.RemoveCoordinatorRequest) (*kringv1.RemoveCoordinatorResponse, error) {
	c.voterChangeMu.Lock()
	defer c.voterChangeMu.Unlock()
	if err := c.checkLeading(); err != nil {
		return nil, err
	}
	servers, done, err := c.findCoordinatorToRemove(req.GetId())
	if done || err != nil {
		return &kringv1.RemoveCoordinatorResponse{}, err
	}
	if err := c.checkQuorumWithout(req.GetId(), req.GetForce()); err != nil {
		return nil, err
	}
	if err := c.proposeCoordinatorChange(&kringv1.ChangeCoordinatorCommand{
		Id: req.GetId(), Kind: kringv1.ChangeCoordinatorCommand_KIND_LEAVES,
	}); err != nil {
		return nil, err
	}
	resp := &kringv1.RemoveCoordinatorResponse{}
	if n := coordinatorCountAfter(servers, c.fsm.leavingCoordinators(), "", req.GetId()); n%2 == 0 {
		resp.Warnings = append(resp.Warnings, evenCountWarning(n))
	}
	return resp, nil
}

// findCoordinatorToRemove checks that the coordinator to remove exists, and returns raft's servers. done means that its removal is
// already decided.
func (c *Coordinator) findCoordinatorToRemove(id string) (servers []raft.Server, done bool, err error) {
	if servers, err = c.consensus.Servers(); err != nil {
		return nil, false, err
	}
	l, leaves := c.fsm.leavingCoordinators()[id]
	if leaves && l.After == "" {
		return servers, true, nil
	}
	if !slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id }) {
		return nil, false, kverr.Newf(kverr.NotFound, "%q is none of the coordinators: kring coordinators lists them", id)
	}
	return servers, false, nil
}

// replaceCoordinator adds one coordinator and decides that another one leaves once the new one votes. It runs only on
// the leader.
func (c *Coordinator) replaceCoordinator(ctx context.Context, req *kringv1.ReplaceCoordinatorRequest) (*kringv1.ReplaceCoordinatorResponse, error) {
	c.voterChangeMu.Lock()
	defer c.voterChangeMu.Unlock()
	if err := c.checkLeading(); err != nil {
		return nil, err
	}
	_, done, err := c.findCoordinatorToRemove(req.GetOldId())
	if err != nil {
		return nil, err
	}
	servers, err := c.addNonvoter(ctx, req.GetNewId())
	if err != nil {
		return nil, err
	}
	if !done {
		if err := c.proposeCoordinatorChange(&kringv1.ChangeCoordinatorCommand{
			Id: req.GetOldId(), Kind: kringv1.ChangeCoordinatorCommand_KIND_LEAVES, After: req.GetNewId(),
		}); err != nil {
			return nil, err
		}
	}
	resp := &kringv1.ReplaceCoordinatorResponse{}
	if n := coordinatorCountAfter(servers, c.fsm.leavingCoordinators(), req.GetNewId(), req.GetOldId()); n%2 == 0 {
		resp.Warnings = append(resp.Warnings, evenCountWarning(n))
	}
	return resp, nil
}

// coordinatorCountAfter returns how many coordinators there will be after all decided changes, with added and without removed.
// Either may be empty.
func coordinatorCountAfter(servers []raft.Server, leavers map[string]state.Leaving, added, removed string) int {
	ids := map[string]bool{}
	for _, s := range servers {
		ids[string(s.ID)] = true
	}
	if added != "" {
		ids[added] = true
	}
	for id := range leavers {
		delete(ids, id)
	}
	delete(ids, removed)
	return len(ids)
}

func evenCountWarning(n int) string {
	return fmt.Sprintf("%d coordinators survive the loss of %d, as %d would: use an odd number", n, (n-1)/2, max(n-1, 1))
}
