package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// watchCluster streams all that a live view of the cluster needs: the partition map and its changes, the state of the
// members, and events. The stream starts at once with what this gateway knows, whether or not a coordinator answers.
//
// A slow client costs no memory. The stream remembers what it has sent. When the client is ready for more, the stream
// sends the difference to the newest state.
func (a *Admin) watchCluster(x *exchange.Exchange, r *http.Request) error {
	req, err := parseEventsRequest(r)
	if err != nil {
		return err
	}
	return a.streamEvents(x, r, req, func(ctx context.Context, events *eventStream, ended <-chan error) error {
		a.feed.Subscribe()
		defer a.feed.Unsubscribe()
		s := &watchStream{eventStream: events, feed: &a.feed}
		return s.run(ctx, ended)
	})
}

// watchStream is the answer to one request. It is an eventStream that also sends the state of the cluster.
type watchStream struct {
	*eventStream
	feed             *view.ClusterFeed
	sentTable        *ring.Table
	sentPartVersions [len(view.PartNames)]uint64
	sentRound        uint64
	sentRights       *access.Holder
}

// run sends changes until one side ends the stream.
func (s *watchStream) run(ctx context.Context, ended <-chan error) error {
	a := s.admin
	keepAlive := time.NewTicker(min(a.config.KeepAlive, view.RefreshInterval)) // clients take a silent gateway for dead after some seconds
	defer keepAlive.Stop()
	s.begin()
	s.buffer = append(s.buffer, '\n')
	if err := s.appendRights(); err != nil {
		return err
	}
	if past, problem := a.History.JSON(); problem != nil {
		return problem
	} else if past != nil {
		s.appendBlock("history", past)
	}
	err := s.write(s.buffer)
	for err == nil {
		state, changed := s.feed.Newest()
		if err = s.sendState(state); err != nil {
			break
		}
		select {
		case <-changed:
		case resp := <-s.answers:
			err = s.sendEvents(resp)
		case <-keepAlive.C:
			err = s.write([]byte(":\n\n"))
		case err := <-ended: // the client reconnects
			a.core.Log.Debug("the coordinators' events ended, and with them a stream", "error", err)
			return nil
		case <-a.core.ShuttingDown():
			return nil
		case <-ctx.Done():
			return nil
		}
	}
	s.x.CountUnsent() // the client has disconnected, or does not read
	return nil
}

// rightsView is the event "access": the caller's token, and the prefixes of the keys that it may read.
type rightsView struct {
	Name     string       `json:"name"`
	Readable []prefixView `json:"readable"`
}

type prefixView struct {
	Prefix       string `json:"prefix,omitempty"`
	PrefixBase64 string `json:"prefix_base64,omitempty"`
}

// appendRights appends the caller's rights if the list of tokens has changed. A cluster without tokens has none to
// send.
func (s *watchStream) appendRights() error {
	h, err := s.x.Rights()
	if err != nil || h == nil || h == s.sentRights {
		return err
	}
	v := rightsView{Name: h.Name()}
	for _, prefix := range h.Readable(nil) {
		text, encoded := exchange.TextOrBase64(prefix)
		v.Readable = append(v.Readable, prefixView{text, encoded})
	}
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	s.appendBlock("access", data)
	s.sentRights = h
	return nil
}

// sendState sends the partition map or its changes, and then the parts of the state that have changed since the last
// call.
func (s *watchStream) sendState(state view.ClusterState) error {
	s.buffer = s.buffer[:0]
	if err := s.appendRights(); err != nil {
		return err
	}
	if state.Table != s.sentTable {
		name, data := s.feed.TableEvent(s.sentTable, state.Table)
		s.appendBlock(name, data)
		s.sentTable = state.Table
	}
	if state.Round != s.sentRound {
		s.sentRound = state.Round
		s.buffer = append(s.buffer, "event: now\ndata: {\"time\":\""...)
		s.buffer = state.UpdatedAt.UTC().AppendFormat(s.buffer, "2006-01-02T15:04:05.000Z07:00")
		s.buffer = append(s.buffer, '"')
		for i := range state.Parts {
			part := &state.Parts[i]
			if part.Version == s.sentPartVersions[i] {
				continue
			}
			s.sentPartVersions[i] = part.Version
			s.buffer = append(s.buffer, ",\""...)
			s.buffer = append(s.buffer, view.PartNames[i]...)
			s.buffer = append(s.buffer, "\":"...)
			s.buffer = append(s.buffer, part.Data...)
		}
		s.buffer = append(s.buffer, "}\n\n"...)
	}
	if len(s.buffer) == 0 {
		return nil
	}
	return s.write(s.buffer)
}

// sendEvents sends events under one name, so that a page needs no list of their types.
func (s *watchStream) sendEvents(resp *kringv1.WatchEventsResponse) error {
	s.buffer = s.buffer[:0]
	if err := s.appendEvents(resp, func(*kringv1.Event) string { return "happened" }); err != nil {
		return err
	}
	if !s.resumeIDSent && !resp.GetMore() {
		// A client that reconnects can resume from this ID, even if nothing has happened yet.
		s.appendResumeID(resp.GetNewestId())
	}
	if len(s.buffer) == 0 {
		return nil
	}
	return s.write(s.buffer)
}
