package coordinator

import (
	"maps"

	"github.com/kringdb/kring/coordinator/gossip"
)

// gossipLookup finds a member in gossip.
type gossipLookup func(role gossip.Role, id string) (gossip.Member, bool)

// gatewayProcess returns the process of a gateway, which may be that of a node.
func gatewayProcess(lookup gossipLookup, id string) gossip.Member {
	m, known := lookup(gossip.RoleGateway, id)
	if !known {
		m, _ = lookup(gossip.RoleNode, id)
	}
	return m
}

// forgetStoppedGateways drops the gateways whose processes have announced a clean stop. A process does that after its
// last request. A later heartbeat comes from a new start that gossip does not know yet. A gateway that is merely silent
// may still serve clients, so it stays until gatewayExpiry.
func (h *heartbeatTracker) forgetStoppedGateways(lookup gossipLookup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.gateways, func(id string, g gatewayHeartbeat) bool {
		m := gatewayProcess(lookup, id)
		return m.Leaving && !m.Alive && !g.receivedAt.After(m.Since)
	})
}
