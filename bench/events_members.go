package bench

import (
	"context"
	"maps"
	"slices"
	"time"
)

// The cluster's events miss the restarts of coordinators and gateways, and name only a few nodes at a time. So a run
// compares the states of the members from one poll to the next.

const (
	membersPollInterval = 900 * time.Millisecond
	// maxRestartGap is the longest absence of a member that counts as a part of its restart.
	maxRestartGap = time.Minute
)

// memberState is what the coordinators know of a node, a coordinator or a gateway.
type memberState struct {
	role, id    string
	incarnation uint64        // rises with each start; 0: not known
	silence     time.Duration // time since the last heartbeat

	down, stopping, sidelined bool
	catchingUp                bool // some of its copies are not in sync
}

// memberLog has the changes of one member.
type memberLog struct {
	memberState           // at the last poll
	lastSeenAt  time.Time // last heartbeat before an absence
	absence     int       // index in changes of the failure or stop that no return has followed; -1: none
	changes     []clusterChange
}

// pollMembers reads the members once a second, and after each event.
func (p *eventPoller) pollMembers(ctx context.Context) {
	source, ok := p.source.(stateSource)
	l := &p.changes
	if !ok || !l.outdated && time.Since(l.lastMembersPollAt) < membersPollInterval {
		return
	}
	l.lastMembersPollAt = time.Now()
	members, err := source.members(ctx)
	if ctx.Err() == nil {
		l.membersErr = err
	}
	if err != nil {
		return
	}
	if l.members == nil {
		l.members = map[string]*memberLog{}
	}
	now := time.Now()
	for _, m := range members {
		switch known := l.members[m.role+m.id]; {
		case known != nil:
			known.observe(m, now)
		case len(l.members) < maxEvents:
			l.members[m.role+m.id] = &memberLog{memberState: m, lastSeenAt: now.Add(-m.silence), absence: -1}
		}
	}
}

// observe records what has happened since the last poll.
func (l *memberLog) observe(m memberState, now time.Time) {
	restarted := l.incarnation != 0 && m.incarnation > l.incarnation
	wasAway, isAway := l.down || l.stopping, m.down || m.stopping
	switch {
	case restarted:
		l.addReturn(kindRestart, now)
	case l.down && !isAway:
		l.addReturn(kindReturn, now)
	case isAway && !wasAway:
		kind := kindFailure
		if m.stopping {
			kind = kindStop
		}
		l.lastSeenAt, l.absence = now.Add(-m.silence), len(l.changes)
		l.add(kind, stateDone, l.lastSeenAt, now)
	case m.down && !l.down && l.absence >= 0: // a stop lasts until the cluster continues without the member
		l.changes[l.absence].end = now
	case m.sidelined && !l.sidelined:
		l.add(kindSideline, stateDone, l.lastSeenAt, now)
	}
	if !isAway {
		l.lastSeenAt = now.Add(-m.silence)
	}
	for i := range l.changes {
		if c := &l.changes[i]; c.state == stateRunning && !isAway && !m.catchingUp {
			c.state, c.end = stateDone, now
		}
	}
	m.incarnation = max(m.incarnation, l.incarnation) // a new leader does not know it at first
	l.memberState = m
}

// addReturn begins a change that lasts until the member is in sync. A quick restart includes the member's absence.
func (l *memberLog) addReturn(kind string, now time.Time) {
	begin := now
	if kind == kindRestart && now.Sub(l.lastSeenAt) <= maxRestartGap {
		begin = l.lastSeenAt
		if l.absence >= 0 {
			l.changes = slices.Delete(l.changes, l.absence, l.absence+1)
		}
	}
	l.absence = -1
	l.add(kind, stateRunning, begin, time.Time{})
}

func (l *memberLog) add(kind, state string, begin, end time.Time) {
	if len(l.changes) == maxEvents {
		l.absence = -1
		return
	}
	c := clusterChange{kind: kind, state: state, nodes: []string{l.id}, begin: begin, end: end}
	l.changes = append(l.changes, c)
}

// memberChanges returns the changes of all members, without the failures that a failover describes.
func (l *changeLog) memberChanges() (changes []clusterChange) {
	for _, name := range slices.Sorted(maps.Keys(l.members)) {
		for _, c := range l.members[name].changes {
			describes := func(f clusterChange) bool { return c.overlapsAtSameNodes(&f) }
			if c.kind != kindFailure || !slices.ContainsFunc(l.failovers, describes) {
				changes = append(changes, c)
			}
		}
	}
	return changes
}

const (
	roleNode        = "node"
	roleCoordinator = "coordinator"
	roleGateway     = "gateway"
)

func (t *REST) members(ctx context.Context) (all []memberState, err error) {
	type process struct {
		ID            string
		Started       time.Time
		Alive, Silent bool
		MillisAgo     int64 `json:"heartbeat_ms_ago"`
	}
	var members struct {
		Coordinators, Gateways []process
		Nodes                  []struct {
			Node, State string
			Boot        uint64
			Sidelined   bool
			Report      struct {
				Down, Leaving bool
				MillisAgo     int64 `json:"heartbeat_ms_ago"`
				Joining       int   `json:"joining_copies"`
				Sidelined     int   `json:"standby_copies"`
			}
		}
	}
	err = t.getJSON(ctx, "/v1/cluster/members", "", &members)
	for _, n := range members.Nodes {
		all = append(all, memberState{
			role: roleNode, id: n.Node, incarnation: n.Boot,
			silence: time.Duration(n.Report.MillisAgo) * time.Millisecond,
			down:    n.Report.Down || n.State == "down", stopping: n.Report.Leaving, sidelined: n.Sidelined,
			catchingUp: n.Report.Joining > n.Report.Sidelined,
		})
	}
	started := func(p process) uint64 { return uint64(max(0, p.Started.UnixMilli())) }
	for _, c := range members.Coordinators {
		all = append(all, memberState{role: roleCoordinator, id: c.ID, incarnation: started(c), down: !c.Alive})
	}
	for _, g := range members.Gateways {
		all = append(all, memberState{
			role: roleGateway, id: g.ID, incarnation: started(g), down: g.Silent,
			silence: time.Duration(g.MillisAgo) * time.Millisecond,
		})
	}
	return all, err
}

// members leaves out the gateways, because the client's requests do not pass them.
func (t *Client) members(ctx context.Context) (all []memberState, err error) {
	resp, err := t.client.Coordinators().GetCluster(ctx)
	for _, n := range resp.GetNodes() {
		m := n.GetMember()
		all = append(all, memberState{
			role: roleNode, id: m.GetNodeId(), incarnation: m.GetBootCount(),
			silence:  time.Duration(n.GetLastHeartbeatMillisAgo()) * time.Millisecond,
			down:     n.GetDown() || restName(m.GetState(), "MEMBER_STATE_") == "down",
			stopping: n.GetLeaving(), sidelined: m.GetSidelined(), catchingUp: n.GetJoining() > n.GetStandingBy(),
		})
	}
	for _, c := range resp.GetCoordinators() {
		all = append(all, memberState{
			role: roleCoordinator, id: c.GetId(), incarnation: uint64(c.GetStartedUnixMillis()), down: !c.GetAlive(),
		})
	}
	return all, err
}
