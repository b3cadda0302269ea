package coordinator

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/gossip"
)

// nextAddressChange returns the next change that brings the addresses in raft's configuration up to date with gossip.
// Coordinators use these addresses while gossip knows none.
// nextAddressChange is a pure function.
//
// Raft refuses a configuration in which two coordinators have the same address. Coordinators may have exchanged their
// addresses, so nextAddressChange first takes an address away from its old owner.
func nextAddressChange(servers []raft.Server, seen map[string]gossip.Member) (raft.Server, bool) {
	holders := map[raft.ServerAddress]raft.Server{}
	for _, s := range servers {
		holders[s.Address] = s
	}
	for _, s := range servers {
		m := seen[string(s.ID)]
		address := raft.ServerAddress(m.RaftAddress)
		if !m.Alive || m.Leaving || m.Rivals > 0 || address == "" || address == s.Address {
			continue
		}
		holder, taken := holders[address]
		if !taken {
			s.Address = address
			return s, true
		}
		if h := seen[string(holder.ID)]; h.Alive && h.RaftAddress == m.RaftAddress {
			continue // both claim it, and one is wrong
		}
		holder.Address = placeholderAddress(holder.ID)
		return holder, true
	}
	return raft.Server{}, false
}

// placeholderAddress returns an address that no coordinator has: the domain .invalid is reserved for names that do not exist.
func placeholderAddress(id raft.ServerID) raft.ServerAddress {
	return raft.ServerAddress(id) + ".invalid:1"
}

func (c *Coordinator) updateRaftAddress(s raft.Server) error {
	if err := c.consensus.UpdateAddress(s); err != nil {
		return fmt.Errorf("change the address of %s to %s: %w", s.ID, s.Address, err)
	}
	if s.Address != placeholderAddress(s.ID) {
		c.cfg.Logger.Info("a coordinator has a new address", "id", s.ID, "raft", s.Address)
	}
	return nil
}
