package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// ClusterEvent is something that happened in a cluster, such as the failure of a node.
type ClusterEvent struct {
	Time  time.Time `json:"time"` // by the clock of the coordinators
	Text  string    `json:"text"`
	Type  string    `json:"type,omitempty"`  // as in the REST API; only the steps of a rebalance need one
	Count int       `json:"count,omitempty"` // of the partitions that it concerns
}

// ClusterEvents is the answer of an EventSource.
type ClusterEvents struct {
	Events []ClusterEvent `json:"events"`
	Newest uint64         `json:"newest_id"` // the next call continues after it
	Lost   bool           `json:"lost"`      // the cluster no longer stores some events before the first
}

// EventSource returns the events of a cluster.
type EventSource interface {
	// Events returns the stored events with IDs above after. It does not wait for new ones.
	Events(ctx context.Context, after uint64) (ClusterEvents, error)
}

const (
	eventsPause   = 250 * time.Millisecond // between two requests
	eventsTimeout = 3 * time.Second        // of the requests that delay the start and the end of a run
	eventsTries   = 3                      // within eventsTimeout; the next gateway may answer
	maxEvents     = 2000                   // from the cluster, in one run
)

// eventFollower copies the events of a cluster to the timeline of a run.
type eventFollower struct {
	source EventSource

	after    uint64
	placed   bool      // after is known, so that all later events belong to the run
	asked    time.Time // start of the last request that was answered
	recorded int
	lost     bool
	err      error // of the last request

	moving     bool // copies may be moving
	askedMoves time.Time
}

// begin finds the newest event before the run.
func (f *eventFollower) begin(ctx context.Context) {
	f.moving = true
	f.pollBriefly(ctx, nil)
	if !f.placed {
		f.asked = time.Now()
	}
}

// run records events until stop is called. stop records the last ones, even if ctx has ended.
func (f *eventFollower) run(ctx context.Context, to *Recorder) (stop func()) {
	polling, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		ticker := time.NewTicker(eventsPause)
		defer ticker.Stop()
		for !refused(polling, f.err) {
			select {
			case <-ticker.C:
				f.poll(polling, to)
				f.askProgress(polling, to)
			case <-polling.Done():
				return
			}
		}
	}()
	return func() {
		cancel()
		<-ended
		f.pollBriefly(context.WithoutCancel(ctx), to)
	}
}

func (f *eventFollower) pollBriefly(ctx context.Context, to *Recorder) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	f.err = retry(ctx, eventsTries, func() error {
		f.poll(ctx, to)
		return f.err
	})
}

// poll makes one request. If to is nil, it records nothing.
func (f *eventFollower) poll(ctx context.Context, to *Recorder) {
	asked := time.Now()
	answer, err := f.source.Events(ctx, f.after)
	f.err = err
	if err != nil {
		return
	}
	for _, e := range answer.Events {
		switch {
		case to == nil, !f.placed && e.Time.Before(f.asked):
		case e.Type == typeMoves || e.Type == typeHandover:
			f.moving = true
			to.progress(func(s *Second) { s.Moved += max(e.Count, 1) })
		case f.recorded == maxEvents:
			f.lost = true
		default:
			// The event happened between the last request and now. That bounds the error if the clocks differ.
			since := min(max(e.Time.Sub(f.asked), 0), time.Since(f.asked))
			to.event(f.asked.Add(since), e.Text)
			f.recorded++
		}
	}
	f.lost = f.lost || f.placed && answer.Lost
	f.after, f.placed, f.asked = max(f.after, answer.Newest), true, asked
}

// notes returns what is missing from the timeline. An empty timeline must not pass for a quiet cluster.
func (f *eventFollower) notes() []string {
	switch code := kverr.CodeOf(f.err); {
	case code == kverr.Unauthenticated || code == kverr.Forbidden:
		return []string{"the cluster's events are not recorded: they need an admin token"}
	case !f.placed:
		return []string{fmt.Sprintf("the cluster's events are not recorded: %v", f.err)}
	case f.err != nil:
		return []string{fmt.Sprintf("the cluster's last events may be missing: %v", f.err)}
	case f.lost:
		return []string{"some of the cluster's events are missing, because there were too many"}
	}
	return nil
}

// Events implements EventSource.
func (t *REST) Events(ctx context.Context, after uint64) (ClusterEvents, error) {
	var events ClusterEvents
	a, err := t.Send(ctx, Request{
		Method: http.MethodGet, Path: "/v1/cluster/events", Query: "after=" + strconv.FormatUint(after, 10),
		Header: [][2]string{{"Accept", "application/json"}},
	})
	if err != nil {
		return events, err
	}
	if err := json.Unmarshal(a.Body, &events); err != nil {
		return ClusterEvents{}, kverr.Newf(kverr.BadRequest, "the answer is no list of events: %v", err)
	}
	return events, nil
}

// Events implements EventSource.
func (t *Client) Events(ctx context.Context, after uint64) (ClusterEvents, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var events ClusterEvents
	complete := false
	request := &kringv1.WatchEventsRequest{AfterId: after, All: after == 0}
	err := t.client.Coordinators().WatchEvents(ctx, request, func(r *kringv1.WatchEventsResponse) error {
		events.Newest, events.Lost = r.GetNewestId(), events.Lost || r.GetLost()
		for _, e := range r.GetEvents() {
			events.Events = append(events.Events, ClusterEvent{
				Time: time.UnixMilli(e.GetUnixMillis()), Text: e.GetText(), Count: int(e.GetCount()),
				Type: strings.ToLower(strings.TrimPrefix(e.GetType().String(), "TYPE_")),
			})
		}
		complete = !r.GetMore()
		if complete {
			return context.Canceled // ends the stream
		}
		return nil
	})
	if !complete {
		return ClusterEvents{}, kverr.As(err)
	}
	return events, nil
}
