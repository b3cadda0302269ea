package admin

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/jsontext"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// eventsWriteTimeout is the time for the client to receive one write.
const eventsWriteTimeout = 10 * time.Second

// getEvents sends server-sent events until the client disconnects or the gateway stops. The stream continues when a
// coordinator fails. A client that reconnects sends the last ID that it received. It then gets all later events that
// the coordinators still remember.
func (a *Admin) getEvents(x *exchange.Exchange, r *http.Request) error {
	req, err := parseEventsRequest(r)
	if err != nil {
		return err
	}
	if wantsJSON(r.Header) {
		list := func(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
			return a.listEvents(ctx, x, req)
		}
		return a.controlHandler(list, "after")(x, r)
	}
	return a.streamEvents(x, r, req, func(ctx context.Context, s *eventStream, ended <-chan error) error {
		return s.run(ctx, r, ended)
	})
}

// streamEvents takes one of the gateway's limited streams, and follows the coordinators' events while run sends the
// answer. run receives the events from s.answers, and the reason for their end from ended.
func (a *Admin) streamEvents(
	x *exchange.Exchange, r *http.Request, req *kringv1.WatchEventsRequest, run func(ctx context.Context, s *eventStream, ended <-chan error) error,
) error {
	if a.config.Control == nil {
		return errNoControl
	}
	if r.Method == http.MethodHead {
		x.BeginEvents()
		return nil
	}
	leave, full := a.eventStreamSlots.TryReserve(x.Caller, 1)
	if full != nil {
		return refuseStreamTemporarily(x, r, kverr.Busy, kverr.As(full).Message)
	}
	defer leave()
	ctx, cancel := context.WithCancel(a.contextWithToken(r))
	s := &eventStream{admin: a, x: x, answers: make(chan *kringv1.WatchEventsResponse)}
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		ended <- a.config.Control.WatchEvents(ctx, req, func(resp *kringv1.WatchEventsResponse) error {
			select {
			case s.answers <- resp:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}()
	err := run(ctx, s, ended)
	cancel()
	for range ended { // WatchEvents has returned once this loop ends
		continue
	}
	return err
}

// wantsJSON reports whether the client gets a list instead of a stream. Its Accept header must name JSON, and must not
// name event streams.
func wantsJSON(h http.Header) bool {
	return exchange.Accepts(h, "application/json") && !exchange.Accepts(h, "text/event-stream")
}

var errEndOfEvents = errors.New("all that is remembered has been told")

// listEvents answers with the events that the coordinators remember. It does not wait for new ones.
func (a *Admin) listEvents(ctx context.Context, x *exchange.Exchange, req *kringv1.WatchEventsRequest) error {
	v := api.Events{Events: []api.Event{}}
	err := a.config.Control.WatchEvents(ctx, req, func(resp *kringv1.WatchEventsResponse) error {
		v.NewestID, v.Lost = resp.GetNewestId(), v.Lost || resp.GetLost()
		for _, e := range resp.GetEvents() {
			v.Events = append(v.Events, view.Event(e))
		}
		if resp.GetMore() {
			return nil
		}
		return errEndOfEvents
	})
	if !errors.Is(err, errEndOfEvents) {
		return err
	}
	return x.SendJSON(v)
}

// parseEventsRequest returns the request for the coordinators. Events start after the ID in Last-Event-ID, or else in ?after=.
// An ID of 0 requests all events that the coordinators remember. Without an ID, only new events are sent.
func parseEventsRequest(r *http.Request) (*kringv1.WatchEventsRequest, error) {
	q, err := exchange.ParseQuery(r.URL.RawQuery, "after", "timeout", exchange.LastEventID)
	if err != nil {
		return nil, err
	}
	text, given := q.Lookup("after")
	if last := exchange.LastEventOf(r, q); last != "" {
		text, given = last, true // a browser that reconnects repeats the first URL
	}
	if !given {
		return &kringv1.WatchEventsRequest{}, nil
	}
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return nil, kverr.Newf(kverr.BadRequest, "%q is no event's id: ids are numbers; 0 asks for all that are remembered", text)
	}
	return &kringv1.WatchEventsRequest{AfterId: id, All: id == 0}, nil
}

// eventStream is the answer to one request for events. getEvents sends the header with the first answer of a
// coordinator, so that it can still return an error before that.
type eventStream struct {
	admin        *Admin
	x            *exchange.Exchange
	answers      chan *kringv1.WatchEventsResponse
	resumeIDSent bool // the client has received an ID from which it can resume
	buffer       []byte
}

// refuseStreamTemporarily refuses a stream because of a temporary problem. An EventSource gets a stream that ends at once, and then
// reconnects.
func refuseStreamTemporarily(x *exchange.Exchange, r *http.Request, code kverr.Code, why string) error {
	if !exchange.IsEventSource(r.Header) {
		return kverr.Retry(code, time.Second, why)
	}
	return (&eventStream{x: x}).beginWithComment(why)
}

// run sends events until one side ends the stream.
func (s *eventStream) run(ctx context.Context, r *http.Request, ended <-chan error) error {
	a := s.admin
	first := time.NewTimer(view.CoordinatorTimeout)
	defer first.Stop()
	keepAlive := time.NewTicker(a.config.KeepAlive)
	defer keepAlive.Stop()
	followed := a.core.Client.Stats().WatchConnected
	for {
		var err error
		select {
		case resp := <-s.answers:
			first.Stop()
			err = s.send(resp)
		case <-keepAlive.C:
			if s.x.Status == 0 {
				continue
			}
			follows := a.core.Client.Stats().WatchConnected
			if !follows && (followed || !s.resumeIDSent) { // the stream must not look alive: the client tries another gateway
				return nil
			}
			followed, err = follows, s.write([]byte(":\n\n"))
		case <-first.C:
			const why = "no coordinator tells what happens: none answered in time"
			if !exchange.IsEventSource(r.Header) {
				return kverr.Retry(kverr.Unavailable, time.Second, why)
			}
			err = s.beginWithComment(why)
		case err := <-ended:
			if s.x.Status != 0 || ctx.Err() != nil {
				return nil // the client can reconnect
			}
			return err
		case <-a.core.ShuttingDown():
			if s.x.Status == 0 {
				return refuseStreamTemporarily(s.x, r, kverr.Unavailable, "this gateway is stopping")
			}
			return nil
		case <-ctx.Done():
			return nil
		}
		if err != nil {
			s.x.CountUnsent() // the client has disconnected, or does not read
			return nil
		}
	}
}

// beginWithComment starts the stream with a comment, before a coordinator has answered.
func (s *eventStream) beginWithComment(why string) error {
	s.begin()
	s.buffer = append(s.buffer, ": "+why+"\n\n"...)
	return s.write(s.buffer)
}

// begin sends the header and starts the first block of the stream. The caller completes that block.
func (s *eventStream) begin() {
	s.x.BeginEvents()
	s.buffer = append(s.buffer[:0], "retry: "...)
	s.buffer = strconv.AppendInt(s.buffer, exchange.EventsRetryDelay.Milliseconds(), 10)
	s.buffer = append(s.buffer, '\n')
}

// appendResumeID adds an ID without an event. If the connection breaks before the first event, the client resumes from this ID.
func (s *eventStream) appendResumeID(position uint64) {
	s.resumeIDSent = true
	s.buffer = append(s.buffer, "id: "...)
	s.buffer = strconv.AppendUint(s.buffer, position, 10)
	s.buffer = append(s.buffer, "\n\n"...)
}

func (s *eventStream) send(resp *kringv1.WatchEventsResponse) error {
	s.buffer = s.buffer[:0]
	if s.x.Status == 0 {
		s.begin()
	}
	if !s.resumeIDSent {
		position := resp.GetNewestId()
		if events := resp.GetEvents(); len(events) > 0 {
			position = events[0].GetId() - 1
		}
		s.appendResumeID(position)
	}
	if err := s.appendEvents(resp, func(e *kringv1.Event) string { return view.EventTypes[e.GetType()] }); err != nil {
		return err
	}
	if len(s.buffer) == 0 {
		return nil
	}
	return s.write(s.buffer)
}

// appendEvents adds events to s.buffer, under the names that the client listens for.
func (s *eventStream) appendEvents(resp *kringv1.WatchEventsResponse, nameOf func(*kringv1.Event) string) error {
	if resp.GetLost() {
		s.appendBlock("lost", []byte(`{"text":"some events before the next one are no longer remembered"}`))
	}
	for _, e := range resp.GetEvents() {
		data, err := jsontext.Marshal(view.Event(e))
		if err != nil {
			return err
		}
		s.buffer = append(s.buffer, "id: "...)
		s.buffer = strconv.AppendUint(s.buffer, e.GetId(), 10)
		s.buffer = append(s.buffer, '\n')
		s.appendBlock(nameOf(e), data)
	}
	return nil
}

func (s *eventStream) appendBlock(name string, data []byte) {
	s.buffer = append(s.buffer, "event: "...)
	s.buffer = append(s.buffer, name...)
	s.buffer = append(s.buffer, "\ndata: "...)
	s.buffer = append(s.buffer, data...)
	s.buffer = append(s.buffer, "\n\n"...)
}

// write sends text under a deadline. Without it, a client that does not read would keep one of the limited streams
// open.
func (s *eventStream) write(text []byte) error {
	if _, err := s.x.Rights(); err != nil {
		return err // the token was revoked
	}
	return s.x.FlushWithin(eventsWriteTimeout, text)
}
