package slow

import (
	"slices"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// A sidelined node returns after it has been healthy for its hold. The hold doubles at each relapse.
	minHoldDuration = 15 * time.Second
	maxHoldDuration = 16 * time.Minute
	relapseWindow   = 30 * time.Minute
	// earlyReturnDelay is how long a sidelined node must have been healthy to return early, because another one is
	// slow now.
	earlyReturnDelay = 3 * time.Second
	compareInterval  = 250 * time.Millisecond
	// A diagnosis is shown for diagnosisTTL after the node was last slow, so that the status does not flicker between
	// two pauses.
	diagnosisTTL = 10 * time.Second
)

// Status says whether a node answers.
type Status uint8

// The values of Status.
const (
	Suspect   Status = iota // it may be about to fail
	Reachable               // it answers the leader and its peers
	Failed
	Stopping // it stops cleanly, which is no failure
)

// Input is what the leader knows at one moment. None of it may be modified.
type Input struct {
	Now         time.Time
	ClusterTime time.Time // the cluster's time of day, for the times in Sidelining
	Table       *ring.Table
	Sidelining  *kringv1.Sidelining
	Status      map[ring.NodeID]Status
}

// Detector holds the leader's knowledge about slow nodes, in memory only. A new leader needs a few seconds of reports, and begins the
// hold of each sidelined node again. The zero Detector is ready. It is safe for concurrent use.
type Detector struct {
	mu             sync.Mutex
	reports        reportsByNode
	nodes          map[ring.NodeID]*nodeState
	lastComparison time.Time
	copies         map[ring.NodeID]int
	copiesVersion  uint64 // version of the partition map that copies is from
}

// nodeState is the leader's opinion of one node.
type nodeState struct {
	outages         outages
	sidelined       bool
	diagnosis       *diagnosis // the newest; nil: none is shown
	diagnosedAt     time.Time
	healthyDuration time.Duration // counts only while it is sidelined
}

// Reset drops everything, because this coordinator is no longer the leader.
func (d *Detector) Reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reports, d.nodes, d.lastComparison, d.copies, d.copiesVersion = nil, nil, time.Time{}, nil, 0
}

// RecordHeartbeat takes the delays from an accepted heartbeat, if it has any.
func (d *Detector) RecordHeartbeat(req *kringv1.HeartbeatRequest, now time.Time) {
	if req.GetDelays() == nil || req.GetRole() != kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reports == nil {
		d.reports = reportsByNode{}
	}
	id := ring.NodeID(req.GetId())
	if before := d.reports[id]; before == nil || before.bootCount != req.GetBootCount() {
		if before != nil {
			d.reports.dropReportsAbout(id)
		}
		d.reports[id] = &nodeReports{bootCount: req.GetBootCount(), peers: map[ring.NodeID]*linkStats{}}
	}
	d.reports.add(id, req, now)
}

// Evaluate compares the nodes, and returns the next command to decide, or nil. The leader calls it at least every 200
// ms.
func (d *Detector) Evaluate(in *Input) *kringv1.SidelineCommand {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncMembers(in)
	passed := in.Now.Sub(d.lastComparison)
	if passed < compareInterval {
		return nil
	}
	d.lastComparison = in.Now
	c := newComparison(d.reports, in.Table, d.copyCounts(in.Table), in.Now)
	for id, r := range d.nodes {
		if !r.sidelined {
			r.recordDiagnosis(c.diagnoseNode(id), in.Now)
			continue
		}
		cause := lastSideline(in.Sidelining, id).GetCause()
		// The leader sees failures itself. For delays, it needs an observer with a second peer, which a cluster of two
		// nodes never has.
		needsWitness := cause != causeFailures && len(in.Table.Members) > 2
		switch stillSlow, measured := c.isStillSlow(id); {
		case stillSlow || in.Status[id] == Failed || cause == causeDisk && c.syncsSlowly(id):
			r.healthyDuration = 0
		case (measured || !needsWitness) && in.Status[id] == Reachable:
			r.healthyDuration += min(passed, time.Second)
		}
	}
	return d.nextSidelineCommand(in)
}

// syncMembers keeps a nodeState for each member, and counts its failures.
func (d *Detector) syncMembers(in *Input) {
	if d.nodes == nil {
		d.nodes = map[ring.NodeID]*nodeState{}
	}
	for id := range d.nodes {
		if in.Table.Member(id) == nil {
			delete(d.nodes, id)
			delete(d.reports, id)
		}
	}
	var returned []ring.NodeID
	for i := range in.Table.Members {
		m := &in.Table.Members[i]
		r := d.nodes[m.Node]
		if r == nil || r.sidelined && !m.Sidelined { // a node that returns begins with a clean record
			if r != nil {
				d.reports.dropReportsAbout(m.Node)
			}
			r = &nodeState{}
			d.nodes[m.Node] = r
		}
		r.sidelined = m.Sidelined
		if r.outages.observe(m, in.Status[m.Node], in.Now) {
			returned, r.healthyDuration = append(returned, m.Node), 0
		}
	}
	for _, id := range returned {
		d.nodes[id].recordDiagnosis(detectFlapping(id, d.nodes, in.Now), in.Now)
	}
}

// recordDiagnosis stores a diagnosis, which may be nil.
func (s *nodeState) recordDiagnosis(f *diagnosis, now time.Time) {
	switch {
	case f != nil:
		s.diagnosis, s.diagnosedAt = f, now
	case now.Sub(s.diagnosedAt) > diagnosisTTL:
		s.diagnosis = nil
	}
}

func (d *Detector) copyCounts(t *ring.Table) map[ring.NodeID]int {
	if d.copies == nil || d.copiesVersion != t.Version {
		d.copies, d.copiesVersion = map[ring.NodeID]int{}, t.Version
		for i := range t.Partitions {
			for _, r := range t.Partitions[i].InSync {
				d.copies[r.Node]++
			}
		}
	}
	return d.copies
}

// nextSidelineCommand ends a sideline that is over, or begins one.
func (d *Detector) nextSidelineCommand(in *Input) *kringv1.SidelineCommand {
	waiting := false // a slow node cannot be sidelined, because others are
	for i := range in.Table.Members {
		m := &in.Table.Members[i]
		r := d.nodes[m.Node]
		if m.Sidelined || r.diagnosis == nil || in.Now.Sub(r.diagnosedAt) > maxReportAge || in.Sidelining.GetOff() {
			continue
		}
		if !CanSideline(in.Table, m) {
			waiting = true
			continue
		}
		return &kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_Begin{Begin: &kringv1.Sideline{
			NodeId: string(m.Node), Cause: r.diagnosis.cause, Reason: r.diagnosis.reason, HoldMillis: uint64(sidelineHoldDuration(in, m.Node, r.diagnosis).Milliseconds()),
		}}}
	}
	for _, s := range ActiveSidelines(in.Table, in.Sidelining).GetNodes() {
		well, hold := d.nodes[ring.NodeID(s.GetNodeId())].healthyDuration, time.Duration(s.GetHoldMillis())*time.Millisecond
		if s.GetCause() != CauseOperator && (well >= hold || waiting && well >= earlyReturnDelay) {
			return &kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_End{End: s.GetNodeId()}}
		}
	}
	return nil
}

func sidelineHoldDuration(in *Input, id ring.NodeID, f *diagnosis) time.Duration {
	hold := max(minHoldDuration, f.minHold)
	if last := lastSideline(in.Sidelining, id); last != nil && in.ClusterTime.Sub(time.UnixMilli(last.GetEndedUnixMillis())) < relapseWindow {
		hold = max(hold, 2*time.Duration(last.GetHoldMillis())*time.Millisecond)
	}
	return min(hold, maxHoldDuration).Round(time.Second)
}

func lastSideline(all *kringv1.Sidelining, id ring.NodeID) *kringv1.Sideline {
	at := slices.IndexFunc(all.GetNodes(), func(s *kringv1.Sideline) bool { return s.GetNodeId() == string(id) })
	if at < 0 {
		return nil
	}
	return all.GetNodes()[at]
}

// CanSideline reports whether m may be sidelined beside the nodes that are. The other nodes must take over their work, so at most a third
// of the nodes are sidelined. If all are in one zone, any minority may be.
func CanSideline(t *ring.Table, m *ring.Member) bool {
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

// ActiveSidelines returns the switch, and the sidelines of the nodes that are sidelined now. The result shares them with all.
func ActiveSidelines(t *ring.Table, all *kringv1.Sidelining) *kringv1.Sidelining {
	now := &kringv1.Sidelining{Off: all.GetOff()}
	for _, s := range all.GetNodes() {
		if m := t.Member(ring.NodeID(s.GetNodeId())); m != nil && m.Sidelined {
			now.Nodes = append(now.Nodes, s)
		}
	}
	return now
}

// SlowNodes returns the reason for each node that is slow and not sidelined.
func (d *Detector) SlowNodes() map[ring.NodeID]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	reasons := map[ring.NodeID]string{}
	for id, r := range d.nodes {
		if r.diagnosis != nil && !r.sidelined {
			reasons[id] = r.diagnosis.reason
		}
	}
	return reasons
}

// SidelinedTooLong returns the nodes that have been sidelined for so long that their copies move to other nodes, where these have room.
func SidelinedTooLong(t *ring.Table, all *kringv1.Sidelining, after time.Duration, wall time.Time) (overdue []ring.NodeID) {
	for _, s := range ActiveSidelines(t, all).GetNodes() {
		if wall.Sub(time.UnixMilli(s.GetSinceUnixMillis())) >= after {
			overdue = append(overdue, ring.NodeID(s.GetNodeId()))
		}
	}
	return overdue
}
