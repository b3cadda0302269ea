package coordinator

import (
	"context"
	"path"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// accessState is the list of tokens in the form of the state, and in that of the checks.
type accessState struct {
	encoded *kringv1.AccessList
	list    *access.List
	// known is false before this coordinator has the state of its cluster. It is also false while restored coordinators
	// ask the nodes: the list of a backup may contain tokens that were revoked since.
	known bool
}

// publishAccess publishes the list of tokens if it has changed. mu must be held.
func (m *stateMachine) publishAccess() {
	old := m.tokens()
	next := accessState{encoded: m.state.Access, list: old.list, known: m.state.Table.Settings.ClusterID != "" && m.state.Restored == nil}
	if next == old {
		return
	}
	if next.encoded != old.encoded {
		next.list = access.NewList(next.encoded, old.list)
	}
	m.access.Store(&next)
}

func (m *stateMachine) tokens() accessState {
	if a := m.access.Load(); a != nil {
		return *a
	}
	return accessState{}
}

// checkToken checks the token of a caller whose certificate does not allow the call. If the call is forwarded to the
// leader, the leader checks the token again.
func (c *Coordinator) checkToken(ctx context.Context, token string, needs guard.Token) (context.Context, error) {
	tokens := c.fsm.tokens()
	if !tokens.known {
		return ctx, kverr.Retry(kverr.Unavailable, noLeaderRetryDelay, "this coordinator does not know the tokens yet: use admin.pem with --identity, or wait")
	}
	h, err := tokens.list.Find(token, time.Now())
	if err == nil && needs == guard.AdminToken {
		err = h.Admin()
	}
	return guard.OnBehalf(ctx, token), err
}

// audit logs administrative calls, and at most one refused call a second.
func (c *Coordinator) audit(ctx context.Context, method string, caller guard.Caller, err error) {
	who := caller.Name(c.fsm.tokens().list.NameOf)
	if err == nil {
		c.cfg.Logger.Info("an administrator calls", "audit", true, "method", path.Base(method), "by", who, "from", guard.AddressOf(ctx))
		return
	}
	c.refusalLogLimiter.Do(func() {
		c.cfg.Logger.Warn("refused a call", "audit", true, "method", path.Base(method), "by", who, "from", guard.AddressOf(ctx), "reason", err)
	})
}

// accessListIfChanged returns the list of tokens for a member that has another version; nil if it has this one.
func (c *Coordinator) accessListIfChanged(has uint64) *kringv1.AccessList {
	if list := c.fsm.tokens().encoded; list.GetVersion() != has {
		return list
	}
	return nil
}

func (s server) PutToken(ctx context.Context, req *kringv1.PutTokenRequest) (*kringv1.PutTokenResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "PutToken", req, s.putToken, peerClient.PutToken)
}

func (s server) RevokeToken(ctx context.Context, req *kringv1.RevokeTokenRequest) (*kringv1.RevokeTokenResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "RevokeToken", req, s.revokeToken, peerClient.RevokeToken)
}

func (s server) ListTokens(ctx context.Context, req *kringv1.ListTokensRequest) (*kringv1.ListTokensResponse, error) {
	return runOnLeader(ctx, s.Coordinator, "ListTokens", req, s.listTokens, peerClient.ListTokens)
}

func (c *Coordinator) putToken(ctx context.Context, req *kringv1.PutTokenRequest) (*kringv1.PutTokenResponse, error) {
	if err := access.Check(req.GetToken()); err != nil {
		return nil, err
	}
	req.Token.Copied = false
	c.tokenChangeMu.Lock()
	defer c.tokenChangeMu.Unlock()
	if req.GetIfAbsent() {
		if err := access.CheckNameIsFree(c.fsm.tokens().encoded, req.GetToken()); err != nil {
			return nil, err
		}
	}
	err := c.proposeTokenChange(ctx, req.GetToken().GetName(), req.GetToken())
	return &kringv1.PutTokenResponse{Version: c.fsm.tokens().encoded.GetVersion()}, err
}

// firstTokenName is the name of the token in Config.BootstrapToken.
const firstTokenName = "root"

// createFirstToken stores Config.BootstrapToken before the cluster forms. So a token that is revoked later stays revoked.
func (l *leader) createFirstToken(now time.Time) error {
	list := l.fsm.tokens().encoded
	if l.cfg.BootstrapToken == "" || l.mapFeed.table().Formed() || list == nil || len(list.GetTokens()) > 0 {
		return nil
	}
	hash, err := access.HashOf(l.cfg.BootstrapToken)
	if err != nil {
		return err
	}
	token := &kringv1.Token{Name: firstTokenName, Hash: hash, Admin: true, CreatedUnixMillis: now.UnixMilli()}
	_, err = l.propose("set_token", state.SetToken(firstTokenName, token))
	return err
}

func (c *Coordinator) revokeToken(ctx context.Context, req *kringv1.RevokeTokenRequest) (*kringv1.RevokeTokenResponse, error) {
	existed := c.fsm.tokens().encoded == nil && req.GetName() == access.Anonymous
	for _, t := range c.fsm.tokens().encoded.GetTokens() {
		existed = existed || t.GetName() == req.GetName()
	}
	err := c.proposeTokenChange(ctx, req.GetName(), nil)
	return &kringv1.RevokeTokenResponse{Version: c.fsm.tokens().encoded.GetVersion(), Existed: existed}, err
}

func (c *Coordinator) proposeTokenChange(_ context.Context, name string, token *kringv1.Token) error {
	if err := c.checkCanPropose(); err != nil {
		return err
	}
	_, err := c.proposeIdempotent("set_token", state.SetToken(name, token))
	return err
}

func (c *Coordinator) listTokens(context.Context, *kringv1.ListTokensRequest) (*kringv1.ListTokensResponse, error) {
	list := proto.CloneOf(c.fsm.tokens().encoded)
	if list != nil { // backups carry the list into clusters of any level
		list.Revoked, list.SourceUnixMillis = nil, 0
		for _, t := range list.Tokens {
			t.Copied = false
		}
	}
	return &kringv1.ListTokensResponse{List: list, Behind: c.heartbeats.membersWithStaleTokens(c.mapFeed.table(), list.GetVersion(), time.Now())}, nil
}

// membersWithStaleTokens returns the members that have not confirmed this version of the list of tokens. A silent node may
// only be cut off from the coordinators, so it counts as long as it has keys to serve.
func (h *heartbeatTracker) membersWithStaleTokens(t *ring.Table, version uint64, now time.Time) (behind []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range t.Members {
		m := &t.Members[i]
		stopped := m.State == ring.MemberDown || m.State == ring.MemberDraining && h.silenceDuration(m, now) > h.silentAfter
		if h.nodes[m.Node].accessVersion != version && (!stopped || hasCopies(t, m.Node)) {
			behind = append(behind, "node "+string(m.Node))
		}
	}
	for id, g := range h.gateways {
		if g.accessVersion != version && now.Sub(g.receivedAt) < gatewayExpiry {
			behind = append(behind, "gateway "+id)
		}
	}
	slices.Sort(behind)
	return behind
}

func hasCopies(t *ring.Table, id ring.NodeID) bool {
	return slices.ContainsFunc(t.Partitions, func(p ring.Partition) bool {
		return state.NamesNode(p.InSync, id) || state.NamesNode(p.Joining, id)
	})
}
