package gossip

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

func isLiveCoordinator(m Member) bool { return m.Role == RoleCoordinator && m.Alive }

// runDiscovery finds the members that the configured addresses do not lead to, because those are out of date.
//
// While no coordinator is alive, it exchanges the list of members more often: this process may have missed the announcement of a new one.
// So does a coordinator that has just started with data. Once the others see it alive, they stop calling it, although it
// may have heard of only a few of them.
// It also calls members that seem dead, because they may only have been cut off.
func (g *Gossip) runDiscovery(ctx context.Context) {
	began := time.Now()
	pause := func() time.Duration {
		interval := max(minRejoinInterval, time.Duration(g.list.Load().NumMembers())*discoveryIntervalPerMember)
		return g.phase.Until(interval)
	}
	for backoff.Sleep(ctx, pause()) && !g.closed.Load() {
		members := g.Members()
		newcomer := g.config.Role == RoleCoordinator && g.ClusterID() != "" && time.Since(began) < exchangeInterval
		if address := pickSyncPeer(members, g.Addr(), newcomer); address != "" {
			g.join(address)
		}
		if silent := g.withoutRemovedMembers(deadMembersToRetry(members, g.config.Role)); len(silent) > 0 {
			m := silent[rand.IntN(len(silent))]
			go g.rejoin(m.Address, m.BootID) // streamTimeout ends it within a few rounds, and it must not delay a stop
		}
	}
}

// rejoin joins at an address that a member once had, with this boot ID if that is not 0. Another process may have
// that address now. If it has no cluster yet, it would accept this one's members, so rejoin asks first.
func (g *Gossip) rejoin(address string, boot uint64) {
	if address == g.Addr() || g.hasLiveMemberAt(address) || g.view.isForeignAddress(address) {
		return
	}
	a, err := g.queryCluster(address)
	if err != nil {
		g.logger.Debug("gossip: no answer", "address", address, "error", err)
		return
	}
	own := clusterDigest(g.ClusterID())
	sameProcess := boot != 0 && a.bootID == boot
	cannotTell := own == 0 && boot == 0 || a.clusterDigest == 0 && a.bootID == 0
	if own != 0 && a.clusterDigest == own || sameProcess || cannotTell {
		g.join(address)
	}
}

// pickSyncPeer returns the address of a random other live node or gateway. It is empty if there is none, or if a
// coordinator is alive and this process is no newcomer.
func pickSyncPeer(members []Member, self string, newcomer bool) string {
	others := slices.DeleteFunc(slices.Clone(members), func(m Member) bool {
		return !m.Alive || m.Address == self || m.Role == RoleCoordinator
	})
	if len(others) == 0 || !newcomer && slices.ContainsFunc(members, isLiveCoordinator) {
		return ""
	}
	return others[rand.IntN(len(others))].Address
}

// deadMembersToRetry returns the dead members that a process with this role calls. One contact reunites the two sides of a cut. So on a side with
// coordinators, only those look, and only for each other.
func deadMembersToRetry(members []Member, role Role) []Member {
	led := slices.ContainsFunc(members, isLiveCoordinator)
	return slices.DeleteFunc(members, func(m Member) bool {
		return m.Alive || m.Leaving || led && (role != RoleCoordinator || m.Role != RoleCoordinator)
	})
}
