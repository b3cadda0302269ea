package node

import (
	"slices"
	"sync/atomic"

	"github.com/kringdb/kring/ring"
)

// Ready reports whether this node has its copies, so that another node may stop. After a start, the node waits until no
// partition lacks a copy that can be made now. That covers the copies that fell behind while it was down, and those that
// were lost with its data directory, wherever they are re-replicated.
//
// A copy that cannot catch up because other nodes are down does not count: otherwise a restart of all nodes, one after the
// other, would never continue. Once the node has all its copies, it stays ready.
func (n *Node) Ready() bool { return n.formed() && n.catchUp.done(n.table.Load(), n.self()) }

// catchUp notes when this node has had its copies for the first time since its start.
type catchUp struct{ over atomic.Bool }

// done reports whether the catch-up is over, or cannot continue now, according to the partition map t of a formed cluster.
func (c *catchUp) done(t *ring.Table, self ring.Replica) bool {
	if c.over.Load() {
		return true
	}
	states := make(map[ring.Replica]ring.MemberState, len(t.Members))
	for i := range t.Members {
		states[t.Members[i].Replica()] = t.Members[i].State
	}
	down := func(r ring.Replica) bool { return states[r] == ring.MemberDown }
	postponed := false
	for i := range t.Partitions {
		p := &t.Partitions[i]
		switch {
		case !owed(p, int(t.Settings.Replicas)-sidelinedJoiners(t, p), self, states):
		case slices.ContainsFunc(p.InSync, down): // the primary may have to wait for it before it admits a joiner
			postponed = true
		default:
			return false
		}
	}
	c.over.Store(!postponed)
	return true
}

// owed reports whether p lacks a copy that self is to make, could make, or has lost. states has the present data
// directories of the members.
func owed(p *ring.Partition, replicas int, self ring.Replica, states map[ring.Replica]ring.MemberState) bool {
	count := func(set []ring.Replica, counts func(ring.MemberState) bool) (n int) {
		for _, r := range set {
			if state, present := states[r]; present && counts(state) {
				n++
			}
		}
		return n
	}
	missing := replicas - count(p.InSync, func(ring.MemberState) bool { return true })
	if missing <= 0 || p.IsInSync(self) {
		return false
	}
	coming := count(p.Joining, func(s ring.MemberState) bool { return s != ring.MemberDown })
	assigned := count(p.Joining, func(ring.MemberState) bool { return true })
	return p.IsJoining(self) || coming > 0 || assigned < missing && states[self] != ring.MemberDraining
}

// sidelinedJoiners counts the joiners of p that stay out of the in-sync set on purpose. No restart can wait for them.
func sidelinedJoiners(t *ring.Table, p *ring.Partition) (count int) {
	for _, r := range p.Joining {
		if t.Holds(r) && t.Member(r.Node).Sidelined {
			count++
		}
	}
	return count
}
