package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/spare"
	"github.com/kringdb/kring/ring"
)

// The coordinators sideline a node if it is slow or its disk is full. That is advice, on which the primaries act with
// the usual changes (rule 31):
//
//   - A sidelined primary hands its partitions over.
//   - A primary moves a sidelined follower from the in-sync set to the joiners, if the partition can spare it. The joiner still
//     gets every entry, and no commit waits for it.
//   - If the partition loses another replica, or is about to, the primary adds the joiner again. That needs no new advice.
//
// So nodes may disagree about which nodes are sidelined, and any of them may be wrong.

// Standings has the members and the settings of a partition map, from which the standing of each node follows. It replaces the
// previous advice. Members must be sorted by node, and the caller must not modify them.
type Standings struct {
	Members  []ring.Member
	Settings ring.Settings
}

func (*Standings) event() {}

// Sideline is Standings for a cluster in which these nodes are slow, and all others are fit.
type Sideline struct{ Nodes []ring.NodeID }

func (*Sideline) event() {}

const (
	// maxSidelineHandoversPerTick bounds the handovers that a sidelined primary begins in one tick. Clients wait for this node anyway, so small
	// groups would only prolong that.
	maxSidelineHandoversPerTick = 512
	// A sidelined joiner keeps at most Config.MaxTailBytes / sidelinedTailDivisor of entries in memory.
	sidelinedTailDivisor = 8
)

func (c *Core) sideline(ev *Sideline) {
	var members []ring.Member
	for _, id := range slices.Sorted(slices.Values(ev.Nodes)) {
		members = append(members, ring.Member{Node: id, Sidelined: true})
	}
	c.applyStandings(&Standings{Members: members})
}

func (c *Core) applyStandings(ev *Standings) {
	c.standings = ring.Table{Members: ev.Members, Settings: ev.Settings}
	c.selfStanding = c.standingOf(c.cfg.Self.Node)
	for _, q := range c.peerList {
		c.updatePeerStanding(q)
	}
}

// standingOf returns the member id. A node without advice is fit.
func (c *Core) standingOf(id ring.NodeID) ring.Member {
	if m := c.standings.Member(id); m != nil {
		return *m
	}
	return ring.Member{Node: id}
}

// updatePeerStanding stores q's standing. If q is newly sidelined, the ticks check the partitions that have it in sync.
func (c *Core) updatePeerStanding(q *peer) {
	before := q.sidelined
	q.standing = c.standingOf(q.replica.Node)
	q.sidelined = q.standing.Aside()
	if q.sidelined && !before {
		c.activateSharedPartitions(q)
	}
}

// hasEnoughInSyncWithout reports whether config has enough in-sync replicas without the one on aside, and without the members that are
// unable or stopping.
func (c *Core) hasEnoughInSyncWithout(p *partition, config *ring.Partition, aside *ring.Member, unable func(*member) bool) bool {
	var others spare.OtherReplicas
	if aside != &c.selfStanding {
		others.Add(&c.selfStanding, true, true)
	}
	for i := range p.members {
		if m := &p.members[i]; aside != &m.peer.standing {
			others.Add(&m.peer.standing, config.IsInSync(m.peer.replica), !unable(m) && !m.peer.leaving)
		}
	}
	return others.CanSpare(aside, c.cfg.Replicas, c.cfg.MinInSync)
}

// staysSidelined reports whether m is a sidelined joiner that p does not need. A short silence of another member is enough to keep
// a sidelined replica in the set, but not to bring it back. Otherwise it would enter and leave all the time on a busy machine.
func (c *Core) staysSidelined(p *partition, m *member) bool {
	return m.peer.sidelined && c.hasEnoughInSyncWithout(p, &p.config, &m.peer.standing, func(other *member) bool {
		return c.blocksCommits(other) || !other.peer.connected
	})
}

// demoteSidelined moves a sidelined follower from desired's in-sync set to its joiners, if p can spare one. It returns the reason; empty: it
// changed nothing.
func (c *Core) demoteSidelined(p *partition, desired *ring.Partition) (reason string) {
	for i := range p.members {
		r := p.members[i].peer.replica
		if p.members[i].peer.sidelined && p.role == rolePrimary && p.config.IsInSync(r) && c.hasEnoughInSyncWithout(p, desired, &p.members[i].peer.standing, c.isSuspect) {
			*desired = withDemoted(*desired, r)
			return fmt.Sprintf("%s is sidelined", r.Node)
		}
	}
	return ""
}

// waitsForSidelined reports whether p's commits wait for a sidelined follower.
func (p *partition) waitsForSidelined() bool {
	return slices.ContainsFunc(p.members, func(m member) bool { return m.inSync && m.peer.sidelined })
}

// isSidelinedAndBacklogged reports whether this sidelined joiner must drop entries of p, as if they were lost. No commit waits for it, so nothing else
// would bound its memory if its disk takes fewer bytes than the cluster writes. The primary sends the entries again.
func (c *Core) isSidelinedAndBacklogged(p *partition) bool {
	return c.tailBytes > c.cfg.MaxTailBytes/sidelinedTailDivisor && c.selfStanding.Aside() && p.config.IsJoining(c.cfg.Self) &&
		(c.syncedPosition < c.emittedPosition || len(c.applyQueue) > 0)
}

// sidelineHandoverCooldown is how long a sidelined node waits before it hands the same partition over again. While two nodes have different partition
// maps, each can take the other for the better one.
const sidelineHandoverCooldown = time.Second

// handOverWhileSidelined begins the handovers of a sidelined node. A partition stays here while no other replica has a better standing.
func (c *Core) handOverWhileSidelined() {
	begun := 0
	for _, p := range c.partitionList {
		if p.role != rolePrimary || p.handover != nil || c.now < p.nextSidelineHandoverAt || begun == maxSidelineHandoversPerTick {
			continue
		}
		if to := c.pickSuccessorAmong(p, func(m *member) bool { return m.peer.standing.Standing() < c.selfStanding.Standing() && !c.isSuspect(m) }); !to.IsZero() {
			c.beginHandover(p, to, false)
			p.handover.sidelined, p.nextSidelineHandoverAt = true, c.now.add(sidelineHandoverCooldown)
			begun++
		}
	}
}

// Standbys returns for each slow node the partitions in which this node is the primary, and its joiner follows the log closely.
// The name is released. It means such sidelined copies, not a standby cluster.
func (c *Core) Standbys() map[ring.NodeID][]ring.PartitionID {
	following := map[ring.NodeID][]ring.PartitionID{}
	for _, p := range c.activePartitions { // a primary with a joiner is active
		for i := 0; p.role == rolePrimary && i < len(p.members); i++ {
			m := &p.members[i]
			if m.peer.standing.Sidelined && p.config.IsJoining(m.peer.replica) && c.isNearlyCaughtUp(p, m) {
				following[m.peer.replica.Node] = append(following[m.peer.replica.Node], p.id)
			}
		}
	}
	return following
}

// isNearlyCaughtUp reports whether m has a copy of p that lacks only recent entries.
func (c *Core) isNearlyCaughtUp(p *partition, m *member) bool {
	return m.epochAcked && !m.needsSnapshot && m.match > 0 && p.lastSeq-m.match <= nearlyCaughtUpEntries && c.isReachable(m.peer)
}
