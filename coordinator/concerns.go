package coordinator

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/health"
	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// This file gathers what package health judges, and stores the resulting events.

const (
	concernsEvery = 500 * time.Millisecond
	// staleAfter is how long a member may lack a decision.
	staleAfter = 5 * time.Second
	// gatewayReports is how long the report of a gateway counts. A stopped gateway stays in the list for longer.
	gatewayReports = 3 * time.Second
)

// concerns is the leader's memory of concerns.
type concerns struct {
	mu      sync.Mutex
	journal health.Journal
	logged  []*kringv1.Event // below ring.ConcernLevel, the events that only the log has
	version lagging          // of the partition map
}

func (c *concerns) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.journal, c.logged, c.version = health.Journal{}, nil, lagging{}
}

// lagging follows a rising number with a delay of one to two times staleAfter.
type lagging struct {
	old, next uint64
	at        time.Time
}

func (l *lagging) note(value uint64, now time.Time) {
	if now.Sub(l.at) >= staleAfter {
		l.old, l.next, l.at = l.next, value, now
	}
}

// verdict is the health of the cluster at one moment.
type verdict struct {
	problems []*kringv1.PartitionProblem
	waits    []*kringv1.Wait
	concerns []*kringv1.Concern
	balance  *kringv1.Balance
}

// judge returns the health of the cluster. Only the leader knows of concerns.
func (c *Coordinator) judge(s *state.State, now time.Time) (v verdict) {
	in := &health.Input{Now: now, State: s, View: c.beats.view(s.Table, c.gossipsNow(), now)}
	if in.View == nil || s.Restored != nil {
		v.problems, v.waits = health.Partitions(in)
		return v
	}
	c.concerns.mu.Lock()
	oldVersion := c.concerns.version.old
	c.concerns.mu.Unlock()
	offset := c.beats.wall(s.Table, now).Sub(wallNow(now))
	in.Nodes, in.Gateways = c.beats.reports(s.Table, oldVersion, offset, now)
	in.Slow = c.slow.Slow()
	if sample := c.sizes.lastSample(); sample != nil {
		v.balance = weigh.Balance(s.Table, s.Weights, sample, c.planner.Targets())
		in.Balance, in.BusiestKeys, in.LargestKeys = v.balance, sample.BusiestKeys, sample.LargestKeys
	}
	if c.started.Load() {
		in.Coordinators, in.Clashes, in.Level = c.coordinatorReports(offset), clashes(c.cfg.Gossip.Clashes()), c.level(s.Table, now)
	}
	v.problems, v.waits = health.Partitions(in)
	v.concerns = slices.Concat(
		concernsOfHistory(c.witnesses.Finding()), health.Concerns(in, v.waits), concernsOfMoves(c.moves, now))
	c.concerns.mu.Lock()
	defer c.concerns.mu.Unlock()
	c.concerns.journal.Stamp(v.concerns, now)
	return v
}

// noteConcerns logs the concerns that have begun or ended, and stores them as events.
func (l *leader) noteConcerns(now time.Time) error {
	if now.Sub(l.concernsLooked) < concernsEvery {
		return nil
	}
	l.concernsLooked = now
	s := l.machine.times()
	stores := s.Table.Settings.Level >= ring.ConcernLevel
	due := l.concerns.look(s, l.judge(s, now).concerns, stores, now)
	for _, e := range due {
		if e.GetType() == kringv1.Event_TYPE_CONCERN {
			l.cfg.Logger.Warn(e.GetText(), "concern", e.GetConcern())
		} else {
			l.cfg.Logger.Info(e.GetText(), "concern", e.GetConcern())
		}
	}
	if len(due) == 0 || !stores {
		return nil
	}
	_, err := l.propose("note_events", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteEvents{
		NoteEvents: &kringv1.NoteEventsCommand{Events: due},
	}})
	return err
}

// look returns the events that are due. Unless the cluster stores them, look remembers them itself.
func (c *concerns) look(s *state.State, present []*kringv1.Concern, stores bool, now time.Time) []*kringv1.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version.note(s.Table.Version, now)
	if stores {
		return c.journal.Look(present, s.Events, now)
	}
	due := c.journal.Look(present, c.logged, now)
	c.logged = append(c.logged, due...)
	c.logged = c.logged[max(len(c.logged)-state.MaxEvents, 0):]
	return due
}

// reports returns what nodes and gateways have reported. Every node should have the partition map of oldVersion. offset
// is how far the cluster's clock is ahead of this coordinator's.
func (h *heartbeats) reports(t *ring.Table, oldVersion uint64, offset time.Duration, now time.Time) (map[ring.NodeID]health.Node, []health.Member) {
	h.mu.Lock()
	defer h.mu.Unlock()
	nodes := make(map[ring.NodeID]health.Node, len(t.Members))
	for i := range t.Members {
		m := &t.Members[i]
		if b, ok := h.nodes[m.Node]; ok && b.boot == m.Boot && b.load != nil {
			nodes[m.Node] = h.reportOf(&b, t, oldVersion, offset, now)
		}
	}
	var gateways []health.Member
	for _, id := range slices.Sorted(maps.Keys(h.gateways)) {
		if g := h.gateways[id]; now.Sub(g.at) <= gatewayReports {
			gateways = append(gateways, health.Member{ID: id, Concerns: g.concerns, Ahead: g.clock.ahead(offset)})
		}
	}
	return nodes, gateways
}

func (h *heartbeats) reportOf(b *beat, t *ring.Table, oldVersion uint64, offset time.Duration, now time.Time) health.Node {
	n := health.Node{
		Member: health.Member{Concerns: b.concerns, Ahead: clockReading{b.skew, b.told}.ahead(offset)},
		Load:   b.load, Stalls: b.stalls, StalledSince: b.stalledSince,
		StaleMap: b.tableVersion < oldVersion && now.Sub(b.began) >= staleAfter,
		SetBack:  h.copiesAhead(b, t, now),
	}
	if b.kept != 0 { // without the delay of the heartbeat
		n.Ahead = time.Duration(b.wall - b.kept)
	}
	for id, since := range b.silent {
		if now.Sub(since) > h.hungAfter && now.Sub(h.nodes[id].began) > h.hungAfter {
			n.Unreachable = append(n.Unreachable, id)
		}
	}
	slices.Sort(n.Unreachable)
	return n
}

// clockReading compares a member's wall clock with this coordinator's.
type clockReading struct {
	skew  time.Duration // theirs minus ours
	known bool
}

func readClock(unixNanos int64, now time.Time) clockReading {
	return clockReading{time.Unix(0, unixNanos).Sub(wallNow(now)), unixNanos != 0}
}

// ahead returns how far the member's clock is ahead of a clock that is offset ahead of this coordinator's.
func (r clockReading) ahead(offset time.Duration) time.Duration {
	if !r.known {
		return 0
	}
	return r.skew - offset
}

// wallNow returns this machine's time of day at now.
func wallNow(now time.Time) time.Time { return time.Unix(0, wallclock.UnixNano(now)) }
