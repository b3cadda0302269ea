package slow

import (
	"slices"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// A sidelined node returns after it has been well for its hold. The hold doubles at each relapse.
	firstHold     = 15 * time.Second
	longestHold   = 16 * time.Minute
	relapseWithin = 30 * time.Minute
	// makesRoomAfter is how long a sidelined node must have been well to return early, because another one is slow now.
	makesRoomAfter = 3 * time.Second
	compareEvery   = 250 * time.Millisecond
	// A finding is shown for shownFor after the node was last slow, so that the status does not flicker between two pauses.
	shownFor = 10 * time.Second
)

// Status says whether a node answers.
type Status uint8

// The values of Status.
const (
	Unsure  Status = iota // it may be about to fail
	Present               // it answers the leader and its peers
	Away                  // it has failed
	Excused               // it stops cleanly, which is no failure
)

// Input is what the leader knows at one moment. None of it may be modified.
type Input struct {
	Now        time.Time
	Wall       time.Time // the cluster's time of day, for the times in Sidelining
	Table      *ring.Table
	Sidelining *kringv1.Sidelining
	Status     map[ring.NodeID]Status
}

// Judge holds the leader's knowledge about slow nodes, in memory only. A new leader needs a few seconds of reports, and begins the
// hold of each sidelined node again. The zero Judge is ready. It is safe for concurrent use.
type Judge struct {
	mu       sync.Mutex
	evidence evidence
	nodes    map[ring.NodeID]*record
	compared time.Time
	copies   map[ring.NodeID]int
	counted  uint64 // version of the partition map that copies is from
}

// record is the leader's opinion of one node.
type record struct {
	outages   outages
	sidelined bool
	found     *finding // the newest; nil: none is shown
	foundAt   time.Time
	wellFor   time.Duration // while it is sidelined
}

// Forget drops everything, because this coordinator is no longer the leader.
func (j *Judge) Forget() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.evidence, j.nodes, j.compared, j.copies, j.counted = nil, nil, time.Time{}, nil, 0
}

// Heard takes the delays from an accepted heartbeat, if it has any.
func (j *Judge) Heard(req *kringv1.HeartbeatRequest, now time.Time) {
	if req.GetDelays() == nil || req.GetRole() != kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.evidence == nil {
		j.evidence = evidence{}
	}
	id := ring.NodeID(req.GetId())
	if before := j.evidence[id]; before == nil || before.boot != req.GetBootCount() {
		if before != nil {
			j.evidence.forget(id)
		}
		j.evidence[id] = &witness{boot: req.GetBootCount(), peers: map[ring.NodeID]*link{}}
	}
	j.evidence.add(id, req, now)
}

// Look judges the nodes, and returns the next command to decide, or nil. The leader calls it at least every 200 ms.
func (j *Judge) Look(in *Input) *kringv1.SidelineCommand {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.follow(in)
	passed := in.Now.Sub(j.compared)
	if passed < compareEvery {
		return nil
	}
	j.compared = in.Now
	c := compare(j.evidence, in.Table, j.copiesIn(in.Table), in.Now)
	for id, r := range j.nodes {
		if !r.sidelined {
			r.note(c.slow(id), in.Now)
			continue
		}
		cause := lastOf(in.Sidelining, id).GetCause()
		// The leader sees failures itself. For delays, it needs a witness with a second peer, which a cluster of two nodes never has.
		needsWitness := cause != causeFailures && len(in.Table.Members) > 2
		switch ill, measured := c.stillIll(id); {
		case ill || in.Status[id] == Away || cause == causeDisk && c.syncsSlowly(id):
			r.wellFor = 0
		case (measured || !needsWitness) && in.Status[id] == Present:
			r.wellFor += min(passed, time.Second)
		}
	}
	if in.Table.Settings.Level < ring.SidelineLevel {
		return nil
	}
	return j.decide(in)
}

// follow keeps a record for each member, and counts its failures.
func (j *Judge) follow(in *Input) {
	if j.nodes == nil {
		j.nodes = map[ring.NodeID]*record{}
	}
	for id := range j.nodes {
		if in.Table.Member(id) == nil {
			delete(j.nodes, id)
			delete(j.evidence, id)
		}
	}
	var returned []ring.NodeID
	for i := range in.Table.Members {
		m := &in.Table.Members[i]
		r := j.nodes[m.Node]
		if r == nil || r.sidelined && !m.Sidelined { // a node that returns begins with a clean record
			if r != nil {
				j.evidence.forget(m.Node)
			}
			r = &record{}
			j.nodes[m.Node] = r
		}
		r.sidelined = m.Sidelined
		if r.outages.note(m, in.Status[m.Node], in.Now) {
			returned, r.wellFor = append(returned, m.Node), 0
		}
	}
	for _, id := range returned {
		j.nodes[id].note(flapping(id, j.nodes, in.Now), in.Now)
	}
}

// note stores a finding, which may be nil.
func (r *record) note(f *finding, now time.Time) {
	switch {
	case f != nil:
		r.found, r.foundAt = f, now
	case now.Sub(r.foundAt) > shownFor:
		r.found = nil
	}
}

func (j *Judge) copiesIn(t *ring.Table) map[ring.NodeID]int {
	if j.copies == nil || j.counted != t.Version {
		j.copies, j.counted = map[ring.NodeID]int{}, t.Version
		for i := range t.Partitions {
			for _, r := range t.Partitions[i].InSync {
				j.copies[r.Node]++
			}
		}
	}
	return j.copies
}

// decide ends a sideline that is over, or begins one.
func (j *Judge) decide(in *Input) *kringv1.SidelineCommand {
	waiting := false // a slow node cannot be sidelined, because others are
	for i := range in.Table.Members {
		m := &in.Table.Members[i]
		r := j.nodes[m.Node]
		if m.Sidelined || r.found == nil || in.Now.Sub(r.foundAt) > fresh || in.Sidelining.GetOff() {
			continue
		}
		if !HasRoom(in.Table, m) {
			waiting = true
			continue
		}
		return &kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_Begin{Begin: &kringv1.Sideline{
			NodeId: string(m.Node), Cause: r.found.cause, Reason: r.found.reason, HoldMillis: uint64(holdOf(in, m.Node, r.found).Milliseconds()),
		}}}
	}
	for _, s := range Current(in.Table, in.Sidelining).GetNodes() {
		well, hold := j.nodes[ring.NodeID(s.GetNodeId())].wellFor, time.Duration(s.GetHoldMillis())*time.Millisecond
		if s.GetCause() != CauseOperator && (well >= hold || waiting && well >= makesRoomAfter) {
			return &kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_End{End: s.GetNodeId()}}
		}
	}
	return nil
}

func holdOf(in *Input, id ring.NodeID, f *finding) time.Duration {
	hold := max(firstHold, f.hold)
	if last := lastOf(in.Sidelining, id); last != nil && in.Wall.Sub(time.UnixMilli(last.GetEndedUnixMillis())) < relapseWithin {
		hold = max(hold, 2*time.Duration(last.GetHoldMillis())*time.Millisecond)
	}
	return min(hold, longestHold).Round(time.Second)
}

func lastOf(all *kringv1.Sidelining, id ring.NodeID) *kringv1.Sideline {
	at := slices.IndexFunc(all.GetNodes(), func(s *kringv1.Sideline) bool { return s.GetNodeId() == string(id) })
	if at < 0 {
		return nil
	}
	return all.GetNodes()[at]
}

// HasRoom reports whether m may be sidelined beside the nodes that are. The other nodes must take over their work, so at most a third
// of the nodes are sidelined. If all are in one zone, any minority may be.
func HasRoom(t *ring.Table, m *ring.Member) bool {
	zone, _ := ring.SplitZone(m.Zone)
	count, oneZone := 1, zone != ""
	for i := range t.Members {
		if other := &t.Members[i]; other.Sidelined && other.Node != m.Node {
			its, _ := ring.SplitZone(other.Zone)
			count, oneZone = count+1, oneZone && its == zone
		}
	}
	return count == 1 || 3*count <= len(t.Members) || oneZone && 2*count < len(t.Members)
}

// Current returns the switch, and the sidelines of the nodes that are sidelined now. The result shares them with all.
func Current(t *ring.Table, all *kringv1.Sidelining) *kringv1.Sidelining {
	now := &kringv1.Sidelining{Off: all.GetOff()}
	for _, s := range all.GetNodes() {
		if m := t.Member(ring.NodeID(s.GetNodeId())); m != nil && m.Sidelined {
			now.Nodes = append(now.Nodes, s)
		}
	}
	return now
}

// Slow returns the reason for each node that is slow and not sidelined.
func (j *Judge) Slow() map[ring.NodeID]string {
	j.mu.Lock()
	defer j.mu.Unlock()
	reasons := map[ring.NodeID]string{}
	for id, r := range j.nodes {
		if r.found != nil && !r.sidelined {
			reasons[id] = r.found.reason
		}
	}
	return reasons
}

// Overdue returns the nodes that have been sidelined for so long that their copies move to other nodes, where these have room.
func Overdue(t *ring.Table, all *kringv1.Sidelining, after time.Duration, wall time.Time) (overdue []ring.NodeID) {
	for _, s := range Current(t, all).GetNodes() {
		if wall.Sub(time.UnixMilli(s.GetSinceUnixMillis())) >= after {
			overdue = append(overdue, ring.NodeID(s.GetNodeId()))
		}
	}
	return overdue
}
