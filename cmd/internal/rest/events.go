package rest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/backoff"
)

const (
	reconnectDelay = 500 * time.Millisecond // the pause between the end of a stream and the next request
	maxEventBytes  = 64 << 10
)

// Events returns the stored events with ids above after. 0 returns all of them.
func (c *Client) Events(ctx context.Context, after uint64) (*api.Events, error) {
	return Get[api.Events](ctx, c, api.EventsPath, url.Values{"after": {strconv.FormatUint(after, 10)}})
}

// FollowEvents calls onEvent for every event with an id above after. It stops when ctx ends, onEvent returns an error,
// or a gateway returns an error that is not retryable. When a stream ends, FollowEvents continues with the next event,
// at the next gateway. No event is lost or repeated. But if gateways no longer store some events, lost is true for the
// first event after them.
func (c *Client) FollowEvents(ctx context.Context, after uint64, onEvent func(e api.Event, lost bool) error) error {
	s := eventStream{lastID: after, onEvent: onEvent}
	for {
		err := c.followOnce(ctx, &s)
		var p *Problem
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case s.callbackErr != nil:
			return s.callbackErr
		case errors.As(err, &p) && !p.Retryable:
			return err
		}
		backoff.Sleep(ctx, reconnectDelay)
	}
}

// eventStream is the state of a reader of server-sent events.
type eventStream struct {
	lastID      uint64
	onEvent     func(e api.Event, lost bool) error
	callbackErr error // error that onEvent returned

	id         uint64 // id of the event that is being read
	kind       string
	data       []byte
	eventsLost bool
}

func (c *Client) followOnce(ctx context.Context, s *eventStream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(streamIdleTimeout, cancel)
	defer silence.Stop()
	response, err := c.Do(ctx, Request{
		Method: http.MethodGet, Path: api.EventsPath, Query: url.Values{"after": {strconv.FormatUint(s.lastID, 10)}},
		Header: http.Header{"Accept": {"text/event-stream"}},
	})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	defer c.skipGateway(response.Request.URL)
	s.kind, s.data = "", nil
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxEventBytes)
	for lines.Scan() {
		silence.Stop()
		if err := s.handleLine(lines.Text()); err != nil {
			return err
		}
		silence.Reset(streamIdleTimeout)
	}
	return lines.Err()
}

// handleLine processes one line of a stream.
func (s *eventStream) handleLine(text string) error {
	name, value, _ := strings.Cut(text, ":")
	value = strings.TrimPrefix(value, " ")
	switch {
	case text == "":
		return s.dispatchEvent()
	case name == "id":
		id, err := strconv.ParseUint(value, 10, 64)
		if err != nil {
			return fmt.Errorf("the gateway sent an event with the id %q: is it a Kring gateway?", value)
		}
		s.id = id
	case name == "event":
		s.kind = value
	case name == "data":
		s.data = append(s.data, value...)
	}
	return nil
}

// dispatchEvent processes the end of an event. An event without data only sets the id after which the next stream starts.
func (s *eventStream) dispatchEvent() error {
	kind, data := s.kind, s.data
	s.kind, s.data = "", nil
	switch {
	case kind == "lost":
		s.eventsLost = true
		return nil
	case len(data) == 0:
		s.lastID = max(s.lastID, s.id)
		return nil
	}
	var e api.Event
	if err := json.Unmarshal(data, &e); err != nil {
		return fmt.Errorf("event %d: %w", s.id, err)
	}
	lost := s.eventsLost
	s.eventsLost, s.lastID = false, s.id
	s.callbackErr = s.onEvent(e, lost)
	return s.callbackErr
}
