package node

import (
	"context"
	"path"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/node/internal/wire"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
)

// caller is the token of a client that is no member. Such a client may only do what its token allows. A nil caller may
// do everything.
type caller struct {
	node  *Node
	token access.Finder
}

type callerKey struct{}

// callerOf returns the caller of a gRPC call.
func callerOf(ctx context.Context) *caller {
	c, _ := ctx.Value(callerKey{}).(*caller)
	return c
}

// checkToken validates the token of a call. If its rights depend on keys, the handler checks them with the caller that
// the returned context has.
func (n *Node) checkToken(ctx context.Context, token string, needs guard.Token) (context.Context, error) {
	c := &caller{node: n, token: access.Finder{Secret: token}}
	h, err := c.currentRights()
	if err != nil {
		return ctx, err
	}
	if needs == guard.AdminToken {
		return ctx, h.Admin()
	}
	return context.WithValue(ctx, callerKey{}, c), nil
}

// logRefusedCall logs at most one refused call a second. Administrators change nothing here.
func (n *Node) logRefusedCall(ctx context.Context, method string, caller guard.Caller, err error) {
	n.refusalLogLimiter.Do(func() {
		n.log.Warn("refused a call", "audit", true, "method", path.Base(method), "by", caller.Name(n.accessList.Load().NameOf),
			"from", guard.AddressOf(ctx), "reason", err)
	})
}

// updateAccessList takes the list of tokens from an answer to a heartbeat.
func (n *Node) updateAccessList(answer *kringv1.HeartbeatResponse) {
	before := n.accessList.Load()
	if before == nil && answer.GetSetBack() { // the coordinators' list may have revoked tokens
		if kept := n.lastKnownAccessList().GetList(); kept != nil {
			answer.Access = kept
		}
	}
	access.Learn(&n.accessList, answer)
	if n.accessList.Load() != before {
		wake(n.accessChanged)
	}
}

// persistAccessLoop stores every new list of tokens on disk until ctx ends. Heartbeats do not wait for the disk.
func (n *Node) persistAccessLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.accessChanged:
		}
		known := n.accessList.Load().Known()
		known.ClusterId = n.clusterID()
		b, err := proto.Marshal(known)
		if err == nil {
			err = n.cfg.Store.KeepAccess(b)
		}
		if err != nil {
			n.log.Warn("could not keep the list of tokens on the disk", "error", err)
		}
	}
}

// lastKnownAccessList returns the list of tokens that the coordinators sent last, perhaps before this start of the node. It
// returns nil if the node does not know the list.
func (n *Node) lastKnownAccessList() *kringv1.KnownAccess {
	if list := n.accessList.Load(); list != nil {
		return list.Known()
	}
	var known kringv1.KnownAccess
	b, err := n.cfg.Store.Access()
	if err == nil && b != nil {
		err = proto.Unmarshal(b, &known)
	}
	if err != nil {
		n.log.Warn("the list of tokens on the disk is not used", "error", err)
	}
	if err != nil || b == nil || known.GetClusterId() != n.cfg.Store.Identity().ClusterID {
		return nil
	}
	return &known
}

// GetAccess returns the list of tokens to gateways that start while no coordinator leads.
func (n *Node) GetAccess(_ context.Context, req *kringv1.GetAccessRequest) (*kringv1.GetAccessResponse, error) {
	if own := n.cfg.Store.Identity().ClusterID; req.GetClusterId() != own {
		return nil, kverr.ToGRPC(kverr.Newf(kverr.WrongCluster, "the call is for cluster %s, this node belongs to cluster %s", req.GetClusterId(), own))
	}
	return &kringv1.GetAccessResponse{Access: n.lastKnownAccessList()}, nil
}

// currentRights returns the present rights of the caller. They end when the token is revoked or expires.
func (c *caller) currentRights() (*access.Holder, error) {
	list := c.node.accessList.Load()
	if list == nil {
		return nil, kverr.Retry(kverr.Unavailable, wire.RetryAfter, "this node has just started, and does not know the tokens yet")
	}
	return c.token.Find(list, time.Now())
}

// authorize returns an error unless the caller may make this request.
func (c *caller) authorize(req *kringv1.Request) error {
	h, err := c.currentRights()
	if err != nil {
		return err
	}
	if !c.node.overload.repeatCredits.consume(c.token.Secret, req) {
		if err := h.Take(); err != nil {
			return err
		}
	}
	if req.Fence != 0 {
		return h.Admin()
	}
	switch req.Op {
	case kringv1.Op_OP_GET, kringv1.Op_OP_HEAD:
		return h.Read(req.Key)
	case kringv1.Op_OP_TRANSACT:
		for _, part := range req.Parts {
			authorize := h.Write
			if part.Op == kringv1.Op_OP_GET || part.Op == kringv1.Op_OP_UNSPECIFIED {
				authorize = h.Read
			}
			if err := authorize(part.Key); err != nil {
				return err
			}
			if part.Op == kringv1.Op_OP_GET && (req.Reservation != 0 || req.Guarded) && h.Write(part.Key) != nil {
				req.Reservation, req.Guarded = 0, false // only a caller that may write a key may delay its writes
			}
		}
		return nil
	}
	return h.Write(req.Key)
}
