package gossip

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

const (
	maxSavedAddresses = 8 // each unreachable address costs up to streamTimeout
	addressFileMode   = 0o600
)

// loadAddresses reads the addresses of the members of an earlier run. The configured addresses may be out of
// date. A coordinator that returns under a new address contacts the other members through these, and they learn its new
// address.
func (g *Gossip) loadAddresses() []string {
	if g.config.Remember == "" {
		return nil
	}
	b, err := os.ReadFile(g.config.Remember)
	if err != nil {
		g.logger.Debug("gossip: no remembered addresses", "reason", err)
		return nil
	}
	found := strings.Fields(string(b))
	return found[:min(len(found), maxSavedAddresses)]
}

// SetRemoved sets the test for members that the cluster has removed. Once such a member is dead, this process neither
// remembers nor calls its address. removed must be quick, and safe for concurrent use.
func (g *Gossip) SetRemoved(removed func(Member) bool) { g.isRemoved.Store(&removed) }

func (g *Gossip) withoutRemovedMembers(members []Member) []Member {
	removed := g.isRemoved.Load()
	return slices.DeleteFunc(members, func(m Member) bool { return !m.Alive && removed != nil && (*removed)(m) })
}

// saveAddresses writes the addresses of members to Config.Remember if they have changed. It writes in the background
// and only logs errors.
func (g *Gossip) saveAddresses() {
	if g.config.Remember == "" {
		return
	}
	members := g.Members()
	for _, old := range g.savedMembers { // a second process may have taken the name of a member that was only cut off
		if !slices.ContainsFunc(members, func(m Member) bool { return m.Address == old.Address }) {
			members = append(members, Member{ID: old.ID, Role: old.Role, Address: old.Address})
		}
	}
	members = g.withoutRemovedMembers(members)
	text := formatAddressFile(slices.Clone(members), g.Addr())
	addresses := strings.Fields(text)
	g.savedMembers = slices.DeleteFunc(members, func(m Member) bool { return !slices.Contains(addresses, m.Address) })
	if text == "" || !g.savingAddresses.CompareAndSwap(false, true) {
		return
	}
	if text == g.savedAddressText {
		g.savingAddresses.Store(false)
		return
	}
	go func() {
		defer g.savingAddresses.Store(false)
		next := g.config.Remember + ".tmp"
		err := os.WriteFile(next, []byte(text), addressFileMode)
		if err == nil {
			err = os.Rename(next, g.config.Remember)
		}
		if err != nil {
			g.logger.Debug("gossip: addresses not remembered", "error", err)
			return
		}
		g.savedAddressText = text
	}()
}

// formatAddressFile returns the addresses of members, one a line. The roles take turns, because the members of a role often get new
// addresses at the same time. Dead members come last in their role: they may only have been cut off from this one.
func formatAddressFile(members []Member, self string) string {
	members = slices.DeleteFunc(members, func(m Member) bool { return m.Leaving || m.Address == self })
	turns, counts := make(map[string]int, len(members)), map[Role]int{}
	for _, alive := range []bool{true, false} {
		for _, m := range members {
			if _, known := turns[m.Address]; m.Alive == alive && !known {
				turns[m.Address] = counts[m.Role]
				counts[m.Role]++
			}
		}
	}
	slices.SortFunc(members, func(a, b Member) int {
		return cmp.Or(cmp.Compare(turns[a.Address], turns[b.Address]), cmp.Compare(a.Role, b.Role))
	})
	var b strings.Builder
	for _, m := range members[:min(len(members), maxSavedAddresses)] {
		b.WriteString(m.Address + "\n")
	}
	return b.String()
}
