package plan

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Health is the leader's judgement of a node at one moment.
type Health uint8

// The values of Health.
const (
	Healthy Health = iota
	Suspect        // perhaps down: operators see it, and the node gets no new roles
	Failed         // other nodes take over its roles
)

// Condition is the state of a node as the leader sees it.
type Condition struct {
	Health  Health
	Why     string        // why the node is not healthy, for operators
	Silence time.Duration // since its last heartbeat, or since this leader started to listen
	Unheard bool          // suspect only because this leader started to listen recently
	Leaving bool          // it is stopping cleanly
	Full    bool          // its disk is nearly full
	// Damaged: it cannot read some of its data. As a primary it would fail requests that other replicas can serve.
	Damaged bool
	// Skewed: its clock is off. As a primary it would expire keys at the wrong time, which cannot be undone.
	Skewed bool
	// Reporters is the number of nodes that get no answer from it.
	Reporters int
	// MayRun: even if it is silent, its process may only lack CPU time.
	MayRun bool
}

// View holds every member's condition at one moment. Coordinators other than the leader have the zero view: for them,
// only the partition map shows problems.
type View map[ring.NodeID]Condition

// lost reports whether r is lost: its node has failed or has another disk now.
func (v View) lost(t *ring.Table, r ring.Replica) bool {
	return !t.Holds(r) || v[r.Node].Health == Failed
}

// living returns all replicas that are not lost. Looking up every copy of a large partition map in the result takes a
// fifth of the time that lost takes.
func (v View) living(t *ring.Table) map[ring.Replica]bool {
	out := make(map[ring.Replica]bool, len(t.Members))
	for i := range t.Members {
		if m := &t.Members[i]; v[m.Node].Health != Failed {
			out[m.Replica()] = true
		}
	}
	return out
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

// MayBePrimary reports whether m is healthy enough to be a primary. An unfit replica becomes one only if no fit one exists.
func (v View) MayBePrimary(m *ring.Member) bool {
	if v[m.Node].Damaged {
		return false
	}
	c := v[m.Node]
	return c.Health == Healthy && !c.Leaving && !c.Skewed && !c.Full && m.State != ring.MemberDraining && !m.Sidelined
}

// MayReceive reports whether m may receive copies.
func (v View) MayReceive(m *ring.Member) bool {
	c := v[m.Node]
	return c.Health == Healthy && !c.Leaving && !c.Full && m.State == ring.MemberUp && !m.Sidelined
}

// StateChanges returns the members whose state must change. Failed members go from up to down, and healthy ones from
// down to up.
func StateChanges(t *ring.Table, v View) []*kringv1.SetMemberStatesCommand_MemberStateChange {
	var changes []*kringv1.SetMemberStatesCommand_MemberStateChange
	for i := range t.Members {
		m := &t.Members[i]
		c, known := v[m.Node]
		to := m.State
		switch {
		case !known:
		case m.State == ring.MemberUp && c.Health == Failed:
			to = ring.MemberDown
		case m.State == ring.MemberDown && c.Health == Healthy:
			to = ring.MemberUp
		}
		if to != m.State {
			changes = append(changes, &kringv1.SetMemberStatesCommand_MemberStateChange{
				NodeId: string(m.Node), StoreId: uint64(m.Store), BootCount: m.Boot, State: kringv1.MemberState(to),
			})
		}
	}
	return changes
}
