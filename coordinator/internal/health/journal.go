package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// Settle is how long a concern must last, or stay away, before an event reports that. A restart or a failover is over
// sooner, and has events of its own.
const Settle = 3 * time.Second

// maxEvents bounds the events of one call of Look. The next call adds more.
const maxEvents = 64

// concernKey identifies a concern over time. Its text may change.
type concernKey struct{ kind, member string }

// isSideline reports whether k is about a sidelined node. The decision has stored an event already.
func (k concernKey) isSideline() bool {
	return k.kind == string(concern.Sidelined) && strings.HasPrefix(k.member, "node ")
}

// Journal remembers since when each concern has existed. A leader begins with an empty one. It is not safe for concurrent
// use.
type Journal struct {
	startedAt     time.Time // when Look was first called
	seenIntervals map[concernKey]seenInterval
}

type seenInterval struct{ first, last time.Time }

// Stamp sets the times of concerns. A concern that Look has not seen begins now.
func (j *Journal) Stamp(concerns []*kringv1.Concern, now time.Time) {
	for _, c := range concerns {
		c.SinceUnixMillis = cmp.Or(j.seenIntervals[concernKey{c.GetKind(), c.GetMember()}].first, now).UnixMilli()
	}
}

// Look records the present concerns, and returns the events that are due. stored are the events so far, the oldest
// first. They say which concerns were reported, so a new leader repeats none and ends those of its predecessor.
func (j *Journal) Look(concerns []*kringv1.Concern, stored []*kringv1.Event, now time.Time) (due []*kringv1.Event) {
	if j.seenIntervals == nil {
		j.startedAt, j.seenIntervals = now, map[concernKey]seenInterval{}
	}
	open, present := openConcernEvents(stored), map[concernKey]bool{}
	for _, c := range concerns {
		t := concernKey{c.GetKind(), c.GetMember()}
		if present[t] {
			continue
		}
		present[t] = true
		j.seenIntervals[t] = seenInterval{cmp.Or(j.seenIntervals[t].first, now), now}
		if !t.isSideline() && open[t] == nil && now.Sub(j.seenIntervals[t].first) >= Settle {
			due = append(due, newConcernEvent(kringv1.Event_TYPE_CONCERN, t, c.GetReason()))
		}
	}
	maps.DeleteFunc(j.seenIntervals, func(t concernKey, s seenInterval) bool {
		return !present[t] && (open[t] == nil || now.Sub(s.last) >= Settle)
	})
	for _, e := range slices.SortedFunc(maps.Values(open), func(a, b *kringv1.Event) int { return cmp.Compare(a.GetId(), b.GetId()) }) {
		t := concernKey{e.GetConcern(), e.GetMember()}
		if _, recent := j.seenIntervals[t]; !recent && now.Sub(j.startedAt) >= 2*Settle { // a new leader first has to hear every member
			due = append(due, newConcernEvent(kringv1.Event_TYPE_RESOLVED, t, "no longer so: "+e.GetText()))
		}
	}
	return due[:min(len(due), maxEvents)]
}

// openConcernEvents returns the events of the concerns that have begun and not ended.
func openConcernEvents(stored []*kringv1.Event) map[concernKey]*kringv1.Event {
	open := map[concernKey]*kringv1.Event{}
	for _, e := range stored {
		t := concernKey{e.GetConcern(), e.GetMember()}
		if e.GetType() == kringv1.Event_TYPE_CONCERN {
			open[t] = e
		}
		if e.GetType() == kringv1.Event_TYPE_RESOLVED {
			delete(open, t)
		}
	}
	return open
}

func newConcernEvent(kind kringv1.Event_Type, t concernKey, text string) *kringv1.Event {
	e := &kringv1.Event{Type: kind, Concern: t.kind, Member: t.member, Text: text}
	if node, ok := strings.CutPrefix(t.member, "node "); ok {
		e.NodeId = node
	}
	return e
}
