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

const maxEventsPerResponse = 256

// eventFeed serves events to watchers. Like mapFeed, it keeps no list of them: each watcher requests the events after the
// last id that it has sent. So a slow watcher does not affect the others, and learns if it missed events.
type eventFeed struct {
	mu          sync.Mutex
	events      []*kringv1.Event // the newest events, by rising id; never modified
	publishedID uint64           // all events up to this id are published
	changed     chan struct{}    // closed and replaced by publish
}

func newEventFeed() *eventFeed { return &eventFeed{changed: make(chan struct{})} }

// publish replaces the events. index is the log index up to which they are complete, or 0 if it is unknown.
func (f *eventFeed) publish(events []*kringv1.Event, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	newest := max(f.publishedID, index<<state.EventIDBits|(1<<state.EventIDBits-1))
	if n := len(events); n > 0 {
		newest = max(newest, events[n-1].GetId())
	}
	if newest == f.publishedID && sameEvents(f.events, events) {
		return
	}
	f.events, f.publishedID = events[:len(events):len(events)], newest
	close(f.changed)
	f.changed = make(chan struct{})
}

// sameEvents reports whether both end with the same event.
func sameEvents(a, b []*kringv1.Event) bool {
	return len(a) == len(b) && (len(a) == 0 || a[len(a)-1].GetId() == b[len(b)-1].GetId())
}

// eventsAfter returns the stored events that follow id, at most maxEventsPerResponse. lost means that some of the following events
// are no longer stored. newest is the id from which to continue. If it is below position, there are more events.
func (f *eventFeed) eventsAfter(id uint64) (events []*kringv1.Event, lost bool, newest uint64, changed <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	at, _ := slices.BinarySearchFunc(f.events, id+1, func(e *kringv1.Event, id uint64) int { return cmp.Compare(e.GetId(), id) })
	// Events are dropped only when the feed is full. Ids have gaps, so a missing next id does not mean a missing event.
	// One stored event up to id is enough to know that none is lost.
	lost = len(f.events) >= state.MaxEvents && at == 0
	rest := f.events[at:]
	if len(rest) > maxEventsPerResponse {
		rest = rest[:maxEventsPerResponse]
		return rest, lost, rest[len(rest)-1].GetId(), f.changed
	}
	return rest, lost, max(f.publishedID, id), f.changed
}

// position returns the id up to which all events are published.
func (f *eventFeed) position() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.publishedID
}

// WatchEvents serves events from this coordinator's own state. Like WatchRing, it ends when there has been no leader
// for a while, because other coordinators may know newer events.
func (s server) WatchEvents(req *kringv1.WatchEventsRequest, stream grpc.ServerStreamingServer[kringv1.WatchEventsResponse]) error {
	select {
	case s.watcherSlots <- struct{}{}:
		defer func() { <-s.watcherSlots }()
	default:
		return kverr.Retry(kverr.Busy, time.Second, "this coordinator has reached its limit of watchers: ask another")
	}
	s.metrics.watchers.Inc()
	defer s.metrics.watchers.Dec()
	w := eventWatcher{c: s.Coordinator, lastSentID: req.GetAfterId(), fromStart: req.GetAll()}
	if err := w.seekStart(stream.Context()); err != nil {
		return err
	}
	for {
		if err := w.sendOrWait(stream.Context(), stream.Send); err != nil {
			return err
		}
	}
}

// eventWatcher is one stream. It stores only its position.
type eventWatcher struct {
	c                 *Coordinator
	lastSentID        uint64 // all events up to this id were sent or not requested
	fromStart         bool
	missedEvents      bool // the next answer reports lost events
	sentFirstResponse bool
	hasMore           bool // the last answer announced more events, so another answer must follow
}

// seekStart finds the start position. If the client names an id that this coordinator does not know yet, another
// coordinator has sent it. The client then waits until this coordinator has caught up. The leader is never behind, so
// there an unknown id means that its state was set back.
func (w *eventWatcher) seekStart(ctx context.Context) error {
	switch {
	case w.fromStart:
		w.lastSentID = 0
		return nil
	case w.lastSentID == 0:
		w.lastSentID = w.c.events.position()
		return nil
	}
	timer := time.NewTimer(catchUpTimeout)
	defer timer.Stop()
	for w.lastSentID > w.c.events.position() {
		if w.c.leaderReady.Load() && w.c.consensus.Leading() {
			w.lastSentID, w.missedEvents = 0, true
			return nil
		}
		_, _, _, changed := w.c.events.eventsAfter(w.lastSentID)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.c.stopping:
			return errStopping
		case <-timer.C:
			return kverr.Newf(kverr.Unavailable, "this coordinator does not know of event %d yet: ask another", w.lastSentID)
		case <-changed:
		}
	}
	return nil
}

var errStopping = kverr.New(kverr.Unavailable, "this coordinator is stopping: ask another")

// sendOrWait sends new events, or waits until there are some.
func (w *eventWatcher) sendOrWait(ctx context.Context, send func(*kringv1.WatchEventsResponse) error) error {
	leaderless := w.c.leaderLoss.lostChannel()
	events, lost, newest, changed := w.c.events.eventsAfter(w.lastSentID)
	if len(events) > 0 || !w.sentFirstResponse || w.hasMore {
		resp := &kringv1.WatchEventsResponse{Events: withDisplayTexts(events), NewestId: newest, Lost: w.missedEvents || lost && !w.fromStart, More: len(events) == maxEventsPerResponse}
		w.lastSentID, w.missedEvents, w.fromStart, w.sentFirstResponse, w.hasMore = newest, false, false, true, resp.GetMore()
		return send(resp)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-w.c.stopping:
		return errStopping
	case <-leaderless:
		return kverr.Retry(kverr.Unavailable, noLeaderRetryDelay, "this coordinator knows no leader, and may miss what happens: ask another")
	case <-changed:
		return nil
	}
}
