package spare

import (
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring"
)

// StopBlocker returns why the node id may not stop, or "" if each of its partitions would then lack only that copy. stays reports whether
// another node runs and will continue. behind reports whether its sidelined copies may lack data.
func StopBlocker(t *ring.Table, id ring.NodeID, stays, behind func(ring.NodeID) bool) (why string) {
	member := t.Member(id)
	if member == nil {
		return ""
	}
	needed, short, causes := min(int(t.Settings.Replicas), len(t.Members))-1, 0, map[string]bool{}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if !p.IsInSync(member.Replica()) {
			continue
		}
		remaining, lacking := 0, []string(nil)
		for _, r := range slices.Concat(p.InSync, p.Joining) {
			switch m := t.Member(r.Node); {
			case r.Node == id || !t.Holds(r):
			case m.State == ring.MemberDown || !stays(r.Node):
				lacking = append(lacking, string(r.Node)+" is down or stopping")
			case p.IsInSync(r) || t.StandsBy(r) && !behind(r.Node):
				remaining++
			case m.Full:
				lacking = append(lacking, "the disk of "+string(r.Node)+" is full")
			default:
				lacking = append(lacking, string(r.Node)+" has not caught up")
			}
		}
		if remaining >= needed {
			continue
		}
		short++
		if len(lacking) == 0 {
			lacking = []string{"a copy is missing; if it finds no room, add a node"}
		}
		for _, cause := range lacking {
			causes[cause] = true
		}
	}
	if short == 0 {
		return ""
	}
	return wording.Plural(short, "partition") + " would lose a second copy: " + strings.Join(slices.Sorted(maps.Keys(causes)), ", ")
}

// CaughtUp reports whether a node that has started has its copies, so that the next one may stop. It waits until no partition
// lacks a copy that can be made now. That covers the copies that fell behind while it was down, and those that were lost with
// its data directory, wherever they are re-replicated.
//
// A copy that cannot catch up because other nodes are down does not count: otherwise a restart of all nodes, one after the
// other, would never continue. Then final is false.
func CaughtUp(t *ring.Table, self ring.Replica) (ok, final bool) {
	down := func(r ring.Replica) bool { return t.Holds(r) && t.Member(r.Node).State == ring.MemberDown }
	final = true
	for i := range t.Partitions {
		switch p := &t.Partitions[i]; {
		case !awaitsCopy(t, p, self):
		case slices.ContainsFunc(p.InSync, down): // the primary may have to wait for it before it admits a joiner
			final = false
		default:
			return false, false
		}
	}
	return true, final
}

// awaitsCopy reports whether p lacks a copy that self is to make, could make, or has lost. No restart can wait for a joiner that
// stays out of the in-sync set on purpose.
func awaitsCopy(t *ring.Table, p *ring.Partition, self ring.Replica) bool {
	if p.IsInSync(self) {
		return false
	}
	missing, assigned, coming := int(t.Settings.Replicas), 0, false
	for _, r := range slices.Concat(p.InSync, p.Joining) {
		switch m := t.Member(r.Node); {
		case !t.Holds(r):
		case p.IsInSync(r) || m.Aside():
			missing--
		default:
			assigned++
			coming = coming || r == self || m.State != ring.MemberDown
		}
	}
	fit := t.Holds(self) && t.Member(self.Node).Standing() == ring.StandingFit
	return missing > 0 && (coming || assigned < missing && fit)
}
