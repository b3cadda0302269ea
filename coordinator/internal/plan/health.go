package plan

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// Health is the leader's assessment of a node at one moment.
type Health uint8

// The values of Health.
const (
	Healthy Health = iota
	Suspect        // perhaps down: operators see it, and the node gets no new roles
	Failed         // other nodes take over its roles
)

// Condition is the state of a node as the leader sees it.
type Condition struct {
	Health   Health
	Why      string        // why the node is not healthy, for operators
	Silence  time.Duration // the time since its last heartbeat, or since this leader started to listen
	Unheard  bool          // suspect only because this leader started to listen recently
	Leaving  bool          // it is stopping cleanly
	Full     bool          // its disk is low on space
	NoSpace  bool          // its disk is so full that it refuses writes
	Room     ring.Room     // valid if Reported
	Reported bool          // its present process has reported its disk
	// Damaged: it cannot read some of its data. As a primary it would fail requests that other replicas can serve.
	Damaged bool
	// Skewed: its clock is off. As a primary it would expire keys at the wrong time, which cannot be undone.
	Skewed bool
	// Reporters is the number of nodes that get no answer from it.
	Reporters int
	// MayRun: even if it is silent, its process may only lack CPU time.
	MayRun bool
	// Opening: it is not known to serve all partitions of which it is the primary. It is set only if
	// Settings.Replicas is 1.
	Opening bool
	// Follows has the partitions in which it is a sidelined copy that follows the log closely.
	Follows PartitionSet
}

// View holds every member's condition at one moment. Coordinators other than the leader have the zero view: for them,
// only the partition map shows problems.
type View map[ring.NodeID]Condition

// isLost reports whether r is lost: its node has failed or has another disk now.
func (v View) isLost(t *ring.Table, r ring.Replica) bool {
	return !t.Holds(r) || v[r.Node].Health == Failed
}

// AnyFailed reports whether a node has failed.
func (v View) AnyFailed() bool {
	for _, c := range v {
		if c.Health == Failed {
			return true
		}
	}
	return false
}

// PartitionSet is a set of partitions. It is a string of bits, so that conditions stay comparable.
type PartitionSet string

// NewPartitionSet returns the set of these partitions.
func NewPartitionSet(ids []ring.PartitionID) PartitionSet {
	var bits []byte
	for _, id := range ids {
		bits = append(bits, make([]byte, max(int(id/8)+1-len(bits), 0))...)
		bits[id/8] |= 1 << (id % 8)
	}
	return PartitionSet(bits)
}

// Has reports whether id is in the set.
func (s PartitionSet) Has(id ring.PartitionID) bool {
	return int(id/8) < len(s) && s[id/8]&(1<<(id%8)) != 0
}
