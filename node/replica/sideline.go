package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// The coordinators sideline a node that is slow. That is advice, on which the primaries act with the usual changes (rule 31):
//
//   - A sidelined primary hands its partitions over.
//   - A primary moves a sidelined follower from the in-sync set to the joiners, if the partition can spare it. The joiner still
//     gets every entry, and no commit waits for it.
//   - If the partition loses another replica, the primary adds the joiner again. That needs no new advice.
//
// So nodes may disagree about which nodes are sidelined, and any of them may be wrong.

// Sideline names all nodes that the coordinators have sidelined. It replaces the previous list.
type Sideline struct{ Nodes []ring.NodeID }

func (*Sideline) event() {}

const (
	// asideAtOnce bounds the handovers that a sidelined primary begins in one tick. Clients wait for this node anyway, so small
	// groups would only prolong that.
	asideAtOnce = 512
	// asideWaits is how long such a handover waits for logged entries. With a very slow disk, they would not be committed
	// before the partition reopens. Retries of their requests find them at the successor.
	asideWaits = 400 * time.Millisecond
	// A sidelined joiner keeps at most Config.MaxTailBytes / standbyShare of entries in memory.
	standbyShare = 8
)

// sideline stores the list, and makes the ticks check the partitions that have a sidelined node in sync.
func (c *Core) sideline(ev *Sideline) {
	c.sidelined = slices.Clone(ev.Nodes)
	for _, q := range c.order {
		before := q.sidelined
		q.sidelined = slices.Contains(c.sidelined, q.replica.Node)
		if q.sidelined && !before {
			c.activateShared(q)
		}
	}
}

func (c *Core) selfSidelined() bool { return slices.Contains(c.sidelined, c.cfg.Self.Node) }

// canSpare reports whether config has enough in-sync replicas without r and without the members that are unable. At most one
// copy may be missing. Two must remain even if min_insync is 1, because a joiner cannot take over after a failure.
func (c *Core) canSpare(p *partition, config *ring.Partition, r ring.Replica, unable func(*member) bool) bool {
	able := 0
	if r != c.cfg.Self {
		able++
	}
	for i := range p.members {
		if m := &p.members[i]; m.peer.replica != r && config.IsInSync(m.peer.replica) && !unable(m) {
			able++
		}
	}
	return c.cfg.MinInSync > 0 && able >= max(2, c.cfg.MinInSync, c.cfg.Replicas-1)
}

// staysAside reports whether m is a sidelined joiner that p does not need. A short silence of another member is enough to keep
// a sidelined replica in the set, but not to bring it back. Otherwise it would enter and leave all the time on a busy machine.
func (c *Core) staysAside(p *partition, m *member) bool {
	return m.peer.sidelined && c.canSpare(p, &p.config, m.peer.replica, func(other *member) bool {
		return c.holdsUp(other) || !other.peer.connected
	})
}

// wishAside moves a sidelined follower from desired's in-sync set to its joiners, if p can spare one. It returns the reason; empty: it
// changed nothing.
func (c *Core) wishAside(p *partition, desired *ring.Partition) (reason string) {
	for i := range p.members {
		r := p.members[i].peer.replica
		if p.members[i].peer.sidelined && p.role == rolePrimary && p.config.IsInSync(r) && c.canSpare(p, desired, r, c.inDoubt) {
			*desired = demoted(*desired, r)
			return fmt.Sprintf("%s is sidelined", r.Node)
		}
	}
	return ""
}

// waitsForSidelined reports whether p's commits wait for a sidelined follower.
func (p *partition) waitsForSidelined() bool {
	return slices.ContainsFunc(p.members, func(m member) bool { return m.inSync && m.peer.sidelined })
}

// swamped reports whether this sidelined joiner must drop entries of p, as if they were lost. No commit waits for it, so nothing else
// would bound its memory if its disk takes fewer bytes than the cluster writes. The primary sends the entries again.
func (c *Core) swamped(p *partition) bool {
	return c.tailBytes > c.cfg.MaxTailBytes/standbyShare && c.selfSidelined() && p.config.IsJoining(c.cfg.Self) &&
		(c.synced < c.position || len(c.applies) > 0)
}

// stepAside begins the handovers of a sidelined node. A partition stays here while no other replica is fit to take it.
func (c *Core) stepAside() {
	begun := 0
	for _, p := range c.all {
		if p.role != rolePrimary || p.closing != nil || begun == asideAtOnce {
			continue
		}
		if to := c.heirAmong(p, func(m *member) bool { return !m.peer.sidelined && !c.inDoubt(m) }); !to.IsZero() {
			c.close(p, to, false)
			p.closing.aside = true
			begun++
		}
	}
}
