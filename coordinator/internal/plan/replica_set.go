package plan

import "github.com/kringdb/kring/ring"

// ReplicaSet holds the present replicas of some members. It lets a pass over a partition map skip the partitions that
// need no attention: a look-up by StoreID takes a fraction of the time of one by name.
type ReplicaSet map[ring.StoreID]ring.NodeID

// ReplicasWhere returns the replicas of the members for which keep returns true.
func ReplicasWhere(t *ring.Table, keep func(*ring.Member) bool) ReplicaSet {
	set := make(ReplicaSet, len(t.Members))
	for i := range t.Members {
		if m := &t.Members[i]; keep(m) {
			set[m.Store] = m.Node
		}
	}
	return set
}

// HasAll reports whether all replicas are in the set.
func (s ReplicaSet) HasAll(replicas []ring.Replica) bool {
	for _, r := range replicas {
		if s[r.Store] != r.Node {
			return false
		}
	}
	return true
}
