// Package spare decides what a cluster can do without: an in-sync copy, a stray copy or a whole node. These rules wait for each
// other and for the planner, so they are pure functions, which the simulation of lasting conditions calls too.
package spare

import "github.com/kringdb/kring/ring"

// OtherReplicas counts the replicas of a partition beside one whose node stands aside.
type OtherReplicas struct {
	canCommit int // in-sync replicas that could commit a write now
	copies    int // in-sync and sidelined replicas
}

// Add counts a replica on the member m. answers says whether it holds up no commit.
func (o *OtherReplicas) Add(m *ring.Member, inSync, answers bool) {
	if m.Full {
		return
	}
	if inSync && answers {
		o.canCommit++
	}
	if inSync || m.Sidelined && answers {
		o.copies++
	}
}

// CanSpare reports whether the in-sync set can do without the replica on m.
//
// Two replicas must remain even if min_insync is 1, because a joiner cannot take over after a failure. A full disk stops all writes, so
// nothing else keeps it in sync. A slow node only delays them, so all other copies must be in sync. During a move there is one
// copy more, and the set must be able to lose that one too.
func (o *OtherReplicas) CanSpare(m *ring.Member, replicas, minInSync int) bool {
	needed := max(2, minInSync)
	if !m.Full {
		needed = max(needed, replicas-1) + max(o.copies+1-replicas, 0)
	}
	return minInSync > 0 && o.canCommit >= needed
}

// CanDeleteStray reports whether p has all its copies on nodes that are up, so that another node may delete its former copy. behind
// reports whether the sidelined copies of a node may lack data.
func CanDeleteStray(t *ring.Table, p *ring.Partition, behind func(ring.NodeID) bool) bool {
	return liveCopies(t, p, behind) >= t.Settings.Replicas
}

// CanDeleteDamagedStray is CanDeleteStray for a copy in a damaged block. It keeps the other copies in that block
// unreadable, so it does not wait for a dead node. As in CanSpare, two copies must remain even if min_insync is 1.
func CanDeleteDamagedStray(t *ring.Table, p *ring.Partition, behind func(ring.NodeID) bool) bool {
	return liveCopies(t, p, behind) >= min(max(2, t.Settings.MinInSync), t.Settings.Replicas)
}

// liveCopies counts the complete copies of p on nodes that are up.
func liveCopies(t *ring.Table, p *ring.Partition, behind func(ring.NodeID) bool) (here uint32) {
	for _, r := range t.Copies(p) {
		if t.Holds(r) && t.Member(r.Node).State != ring.MemberDown && (p.IsInSync(r) || !behind(r.Node)) {
			here++
		}
	}
	return here
}
