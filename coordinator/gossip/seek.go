package gossip

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

func isLiveCoordinator(m Member) bool { return m.Role == RoleCoordinator && m.Alive }

// seek finds the members that the configured addresses do not lead to, because those are out of date.
//
// While no coordinator is alive, it exchanges the list of members more often: this process may have missed the announcement of a new one.
// It also pings members that seem dead, because they may only have been cut off. Another process at such an address does not answer.
func (g *Gossip) seek(ctx context.Context) {
	for backoff.Pause(ctx, max(searchLeast, time.Duration(g.list.Load().NumMembers())*seekPerMember)) && !g.closed.Load() {
		members := g.Members()
		if address := informant(members, g.Addr()); address != "" {
			g.join(address)
		}
		if silent := missed(members, g.config.Role); len(silent) > 0 {
			if m := &silent[rand.IntN(len(silent))]; !g.aliveAt(m.Address) && g.ping(m) {
				g.join(m.Address)
			}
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

// missed returns the dead members that a process with this role pings. One contact reunites the two sides of a cut. So on a side with
// coordinators, only those look, and only for each other.
func missed(members []Member, role Role) []Member {
	led := slices.ContainsFunc(members, isLiveCoordinator)
	return slices.DeleteFunc(members, func(m Member) bool {
		return m.Alive || m.Leaving || led && (role != RoleCoordinator || m.Role != RoleCoordinator)
	})
}
