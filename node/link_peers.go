package node

import (
	"math"
	"slices"

	"github.com/kringdb/kring/ring"
)

const (
	// The coordinators evaluate a node by what its peers measure, and each peer compares it with another one. A node
	// that shares partitions with fewer than minPartitionPeers nodes therefore gets monitoring peers. Without them, a
	// sidelined node whose copies were replaced would never be found healthy.
	minPartitionPeers   = 2
	monitoringPeerCount = 3
)

// permanentPeers returns the replicas with which self keeps permanent links: those that share a partition with it, its
// monitoring peers, and those that it monitors. The relation is symmetric.
func permanentPeers(t *ring.Table, self ring.Replica) map[ring.Replica]bool {
	found := partitionPeers(t, self, math.MaxInt)
	var up []ring.Replica
	for i := range t.Members {
		if m := &t.Members[i]; m.State != ring.MemberDown {
			up = append(up, m.Replica())
		}
	}
	// The monitoring peers of a node are the next members that are not down.
	at, lonely := slices.Index(up, self), len(found) < minPartitionPeers
	for step := 1; at >= 0 && step <= min(monitoringPeerCount, len(up)-1); step++ {
		if lonely {
			found[up[(at+step)%len(up)]] = true
		}
		if before := up[(at-step+len(up))%len(up)]; !found[before] && len(partitionPeers(t, before, minPartitionPeers)) < minPartitionPeers {
			found[before] = true
		}
	}
	return found
}

// partitionPeers returns the replicas that share a partition with self. It may stop when it has found enough.
func partitionPeers(t *ring.Table, self ring.Replica, enough int) map[ring.Replica]bool {
	found := make(map[ring.Replica]bool)
	if t.Holds(self) {
		enough = min(enough, len(t.Members)-1) // in a small cluster, the first partitions name all others
	}
	// A map of StoreIDs is much faster than one of Replicas, and there are thousands of look-ups here.
	seen := map[ring.StoreID]bool{self.Store: true}
	for i := 0; i < len(t.Partitions) && len(found) < enough; i++ {
		p := &t.Partitions[i]
		if !p.IsInSync(self) && !p.IsJoining(self) {
			continue
		}
		for _, set := range [][]ring.Replica{p.InSync, p.Joining} {
			for _, r := range set {
				if seen[r.Store] {
					continue
				}
				seen[r.Store] = true
				if m := t.Member(r.Node); m != nil && m.Store == r.Store {
					found[r] = true
				}
			}
		}
	}
	return found
}
