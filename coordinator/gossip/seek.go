package gossip

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

func isLiveCoordinator(m Member) bool { return m.Role == RoleCoordinator && m.Alive }

// seekCoordinators exchanges the list of members more often while no coordinator is alive. This process may have missed the
// announcement of a new one.
func (g *Gossip) seekCoordinators(ctx context.Context) {
	for backoff.Pause(ctx, max(searchLeast, time.Duration(g.list.Load().NumMembers())*seekPerMember)) {
		if address := informant(g.Members(), g.Addr()); address != "" {
			g.join(address)
		}
	}
}

// informant returns the address of a random other live member; empty: there is none, or a coordinator is alive.
func informant(members []Member, self string) string {
	others := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !m.Alive || m.Address == self })
	if len(others) == 0 || slices.ContainsFunc(members, isLiveCoordinator) {
		return ""
	}
	return others[rand.IntN(len(others))].Address
}
