package coordinator

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

const maxEventsSent = 256 // in one answer

// eventFeed serves events to watchers. Like mapFeed, it keeps no list of them: each watcher requests the events after the
// last id that it has sent. So a slow watcher does not affect the others, and learns if it missed events.
type eventFeed struct {
	mu      sync.Mutex
	events  []*kringv1.Event // the newest events, by rising id; never modified
	newest  uint64           // all events up to this id are published
	changed chan struct{}    // closed and replaced by publish
}

func newEventFeed() *eventFeed { return &eventFeed{changed: make(chan struct{})} }

// publish replaces the events. index is the log index up to which they are complete, or 0 if it is unknown.
func (f *eventFeed) publish(events []*kringv1.Event, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	newest := max(f.newest, index<<state.EventIDBits|(1<<state.EventIDBits-1))
	if n := len(events); n > 0 {
		newest = max(newest, events[n-1].GetId())
	}
	if newest == f.newest && same(f.events, events) {
		return
	}
	f.events, f.newest = events[:len(events):len(events)], newest
	close(f.changed)
	f.changed = make(chan struct{})
}

// same reports whether both end with the same event.
func same(a, b []*kringv1.Event) bool {
	return len(a) == len(b) && (len(a) == 0 || a[len(a)-1].GetId() == b[len(b)-1].GetId())
}

// after returns the stored events that follow id, at most maxEventsSent. lost means that some of the following events
// are no longer stored. newest is the id from which to continue. If it is below position, there are more events.
func (f *eventFeed) after(id uint64) (events []*kringv1.Event, lost bool, newest uint64, changed <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	at, _ := slices.BinarySearchFunc(f.events, id+1, func(e *kringv1.Event, id uint64) int { return cmp.Compare(e.GetId(), id) })
	// Events are dropped only when the feed is full. Ids have gaps, so a missing next id does not mean a missing event.
	// One stored event up to id is enough to know that none is lost.
	lost = len(f.events) >= state.MaxEvents && at == 0
	rest := f.events[at:]
	if len(rest) > maxEventsSent {
		rest = rest[:maxEventsSent]
		return rest, lost, rest[len(rest)-1].GetId(), f.changed
	}
	return rest, lost, max(f.newest, id), f.changed
}

// position returns the id up to which all events are published.
func (f *eventFeed) position() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.newest
}

// WatchEvents serves events from this coordinator's own state. Like WatchRing, it ends when there has been no leader
// for a while, because other coordinators may know newer events.
func (s server) WatchEvents(req *kringv1.WatchEventsRequest, stream grpc.ServerStreamingServer[kringv1.WatchEventsResponse]) error {
	select {
	case s.watchers <- struct{}{}:
		defer func() { <-s.watchers }()
	default:
		return kverr.Retry(kverr.Busy, time.Second, "this coordinator has reached its limit of watchers: ask another")
	}
	s.metrics.watchers.Inc()
	defer s.metrics.watchers.Dec()
	w := eventWatcher{c: s.Coordinator, at: req.GetAfterId(), all: req.GetAll()}
	if err := w.begin(stream.Context()); err != nil {
		return err
	}
	for {
		if err := w.step(stream.Context(), stream.Send); err != nil {
			return err
		}
	}
}

// eventWatcher is one stream. It stores only its position.
type eventWatcher struct {
	c       *Coordinator
	at      uint64 // all events up to this id were sent or not requested
	all     bool
	lost    bool // the next answer reports lost events
	greeted bool
	more    bool // the last answer announced more events, so another answer must follow
}

// begin finds the start position. If the client names an id that this coordinator does not know yet, another
// coordinator has sent it. The client then waits until this coordinator has caught up. The leader is never behind, so
// there an unknown id means that its state was set back.
func (w *eventWatcher) begin(ctx context.Context) error {
	switch {
	case w.all:
		w.at = 0
		return nil
	case w.at == 0:
		w.at = w.c.events.position()
		return nil
	}
	timer := time.NewTimer(behindTimeout)
	defer timer.Stop()
	for w.at > w.c.events.position() {
		if w.c.led.Load() && w.c.consensus.Leading() {
			w.at, w.lost = 0, true
			return nil
		}
		_, _, _, changed := w.c.events.after(w.at)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.c.stopping:
			return errStopping
		case <-timer.C:
			return kverr.Newf(kverr.Unavailable, "this coordinator does not know of event %d yet: ask another", w.at)
		case <-changed:
		}
	}
	return nil
}

var errStopping = kverr.New(kverr.Unavailable, "this coordinator is stopping: ask another")

// step sends new events, or waits until there are some.
func (w *eventWatcher) step(ctx context.Context, send func(*kringv1.WatchEventsResponse) error) error {
	leaderless := w.c.loss.channel()
	events, lost, newest, changed := w.c.events.after(w.at)
	if len(events) > 0 || !w.greeted || w.more {
		resp := &kringv1.WatchEventsResponse{Events: inPlainWords(events), NewestId: newest, Lost: w.lost || lost && !w.all, More: len(events) == maxEventsSent}
		w.at, w.lost, w.all, w.greeted, w.more = newest, false, false, true, resp.GetMore()
		return send(resp)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-w.c.stopping:
		return errStopping
	case <-leaderless:
		return kverr.Retry(kverr.Unavailable, retryNoLeader, "this coordinator knows no leader, and may miss what happens: ask another")
	case <-changed:
		return nil
	}
}
