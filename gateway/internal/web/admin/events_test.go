package admin

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/virtual"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// eventReader reads an event stream from a raw connection.
type eventReader struct {
	h     *harness
	close func()
	body  *bufio.Reader
	head  *http.Response
}

func (h *harness) events(target string, headers ...string) *eventReader {
	h.t.Helper()
	head, c := h.send(http.MethodGet, target, nil, headers...)
	h.t.Cleanup(func() { _ = c.Close() }) // the test may have closed it already
	return &eventReader{h: h, close: func() { require.NoError(h.t, c.Close()) }, body: bufio.NewReader(head.Body), head: head}
}

// block returns the lines up to the next empty one.
func (e *eventReader) block() string {
	e.h.t.Helper()
	var lines []string
	for {
		line, err := e.body.ReadString('\n')
		require.NoError(e.h.t, err, "%q", lines)
		if line == "\n" {
			return strings.Join(lines, "\n")
		}
		lines = append(lines, strings.TrimSuffix(line, "\n"))
	}
}

func TestEventsFromNowOn(t *testing.T) {
	h := start(t)
	e := h.events("/v1/cluster/events")
	require.Equal(t, 200, e.head.StatusCode)
	require.Equal(t, "text/event-stream", e.head.Header.Get("Content-Type"))
	require.Equal(t, "no-store", e.head.Header.Get("Cache-Control"))
	require.Equal(t, "retry: 1000\nid: 10752", e.block(), "where to resume, before anything happens")
	h.control.tell(&kringv1.Event{Id: 11008, UnixMillis: twinStarted, Type: kringv1.Event_TYPE_OPERATION, OperationId: 812, Text: "drain\nof n3"})
	block := strings.Split(e.block(), "\n")
	require.Equal(t, []string{"id: 11008", "event: operation"}, block[:2])
	require.Len(t, block, 3)
	data, ok := strings.CutPrefix(block[2], "data: ")
	require.True(t, ok)
	var v api.Event
	require.NoError(t, json.Unmarshal([]byte(data), &v))
	require.Equal(t, api.Event{
		ID: 11008, Time: time.UnixMilli(twinStarted).UTC(), Type: "operation", Operation: 812, Text: "drain\nof n3",
	}, v)
	e.close()
	await.Until(t, "a reader that has gone is noticed", func() bool { return h.control.following() == 0 && h.server.eventStreamSlots.Used() == 0 })
}

func TestEventsResume(t *testing.T) {
	h := start(t)
	ids := func(e *eventReader, n int) []string {
		var out []string
		for range n {
			block := strings.Split(e.block(), "\n")
			out = append(out, strings.TrimPrefix(block[0], "id: "))
		}
		return out
	}
	e := h.events("/v1/cluster/events?after=0")
	require.Equal(t, "retry: 1000\nid: 10495", e.block())
	require.Equal(t, []string{"10496", "10752"}, ids(e, 2), "all that are remembered")
	e = h.events("/v1/cluster/events?after=0", "Last-Event-ID: 10496")
	e.block()
	require.Equal(t, []string{"10752"}, ids(e, 1), "a browser repeats the address, and adds where it is")
	e = h.events("/v1/cluster/events", "Last-Event-ID: 10496")
	e.block()
	require.Equal(t, []string{"10752"}, ids(e, 1))
	h.control.forgotten = 10000
	e = h.events("/v1/cluster/events?after=7")
	require.Equal(t, "retry: 1000\nid: 10495", e.block())
	require.True(t, strings.HasPrefix(e.block(), "event: lost\ndata: {"), "never a silent gap")
	require.Equal(t, []string{"10496", "10752"}, ids(e, 2))
	for _, bad := range []string{"?after=x", "?after=-1", "?since=4"} {
		require.Equal(t, 400, h.do(http.MethodGet, "/v1/cluster/events"+bad, nil).StatusCode, bad)
	}
	require.Equal(t, 405, h.post("/v1/cluster/events", "").StatusCode)
}

// TestEventsAsAList checks that a client that accepts JSON gets a list at once.
func TestEventsAsAList(t *testing.T) {
	h := start(t)
	var v api.Events
	a := h.do(http.MethodGet, "/v1/cluster/events?after=0", nil, "Accept: application/json")
	require.Equal(t, 200, a.StatusCode, "%s", a.body)
	require.NoError(t, json.Unmarshal(a.body, &v))
	require.Len(t, v.Events, 2)
	require.Equal(t, []uint64{10752, 10752}, []uint64{v.Events[1].ID, v.NewestID})
	a = h.do(http.MethodGet, "/v1/cluster/events?after=10752", nil, "Accept: application/json")
	require.NoError(t, json.Unmarshal(a.body, &v))
	require.Empty(t, v.Events)
	h.control.mute = make(chan struct{})
	a = h.do(http.MethodGet, "/v1/cluster/events?after=0&timeout=50ms", nil, "Accept: application/json")
	require.Equal(t, 503, a.StatusCode)
}

func TestEventsStayOpen(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		h := start(t, func(c *settings) { c.MaxTimeout, c.KeepAlive = 100*time.Millisecond, 20*time.Millisecond })
		e := h.events("/v1/cluster/events")
		e.block()
		for range 20 { // longer than the time limit of other answers
			require.Equal(t, ":", e.block(), "a sign of life")
		}
	})
}

func TestEventStreamsAreBounded(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxEventStreams = 2 })
	first, second := h.events("/v1/cluster/events"), h.events("/v1/cluster/events")
	first.block()
	second.block()
	a := h.do(http.MethodGet, "/v1/cluster/events", nil)
	require.Equal(t, 503, a.StatusCode)
	require.Equal(t, "busy", a.problem(t).Code)
	require.NotEmpty(t, a.Header.Get("Retry-After"))
	first.close()
	await.Until(t, "a stream ends", func() bool { return h.server.eventStreamSlots.Used() < 2 })
	h.events("/v1/cluster/events").block()
}

func TestEventsWithoutCoordinators(t *testing.T) {
	h := start(t)
	h.control.mute = make(chan struct{})
	a := h.do(http.MethodGet, "/v1/cluster/events", nil)
	require.Equal(t, 503, a.StatusCode)
	require.Equal(t, "unavailable", a.problem(t).Code)
	h.control.mute, h.control.fail = nil, kverr.New(kverr.WrongCluster, "another cluster")
	require.Equal(t, "wrong_cluster", h.do(http.MethodGet, "/v1/cluster/events", nil).problem(t).Code)
	require.Zero(t, h.control.following())
}

// TestBrowsersWaitForEvents checks that a browser always gets a stream, because it never reconnects after an answer
// other than 200.
func TestBrowsersWaitForEvents(t *testing.T) {
	const browser = "Accept: text/event-stream"
	h := start(t, func(c *settings) { c.MaxEventStreams = 1 })
	h.control.mute = make(chan struct{})
	e := h.events("/v1/cluster/events", browser)
	require.Equal(t, 200, e.head.StatusCode)
	require.Equal(t, "retry: 1000\n: no coordinator tells what happens: none answered in time", e.block())

	second := h.events("/v1/cluster/events", browser)
	require.Equal(t, 200, second.head.StatusCode)
	require.Contains(t, second.block(), "limit of event streams")
	_, err := second.body.ReadByte()
	require.ErrorIs(t, err, io.EOF, "it ends, and the browser comes back a second later")

	close(h.control.mute)
	require.Equal(t, "id: 10752", e.block(), "a coordinator is back")
}

// TestEventsEndWithTheGateway checks that a gateway stops without waiting for streams, and that the streams end without
// an error.
func TestEventsEndWithTheGateway(outer *testing.T) {
	var e *eventReader
	outer.Run("gateway", func(t *testing.T) {
		h := start(t, func(c *settings) { c.StopTimeout = time.Hour })
		h.t = outer // the connection outlives the gateway
		e = h.events("/v1/cluster/events")
		e.block()
	})
	_, err := e.body.ReadByte()
	require.ErrorIs(outer, err, io.EOF)
}

// cutOff is a twin that can lose its coordinators.
type cutOff struct {
	*twin
	lost *atomic.Bool
}

func (c cutOff) Stats() client.Stats { return client.Stats{WatchConnected: !c.lost.Load()} }

func TestEventsEndWithoutCoordinators(t *testing.T) {
	var lost atomic.Bool
	h := start(t, func(c *settings) { c.Client, c.KeepAlive = cutOff{c.Client.(*twin), &lost}, time.Millisecond })
	e := h.events("/v1/cluster/events?lastEventId=10496")
	require.Equal(t, "retry: 1000\nid: 10751", e.block())
	lost.Store(true)
	_, err := io.Copy(io.Discard, e.body)
	require.NoError(t, err)
}
