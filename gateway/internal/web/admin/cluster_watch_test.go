package admin

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const watchPath = "/v1/cluster/watch"

// next returns the data of the next event with that name. It skips all other events.
func (e *eventReader) next(name string) string {
	e.h.t.Helper()
	for {
		lines := strings.Split(e.block(), "\n")
		for i, line := range lines {
			if line == "event: "+name {
				return strings.TrimPrefix(lines[i+1], "data: ")
			}
		}
	}
}

func TestWatchSendsThePartitionMapAndItsChanges(t *testing.T) {
	h := start(t)
	e := h.events(watchPath)
	require.Equal(t, 200, e.head.StatusCode)
	require.Equal(t, "text/event-stream", e.head.Header.Get("Content-Type"))
	require.Equal(t, "retry: 1000", e.block())
	require.JSONEq(t, `{"version":42,"replicas":3,"nodes":["n1","n2","n3"],
		"partitions":[[0,[0,1,2]],[1,[0,1,2]],[2,[0,1,2]],[0,[0,1,2]]]}`, e.next("table"))

	table := h.twin.Table()
	moved := table.Partitions[1].Clone()
	moved.Epoch, moved.Primary, moved.InSync, moved.Joining = moved.Epoch.Next(), moved.InSync[0], moved.InSync[:2], moved.InSync[2:]
	h.twin.SetTable(table.WithPartition(43, moved))
	require.JSONEq(t, `{"version":43,"partitions":{"1":[0,[0,1],[2]]}}`, e.next("moved"), "only what has changed")

	table = h.twin.Table().WithMember(44, ring.Member{Node: "a<b>", Store: 9, Boot: 1, Weight: 100, State: ring.MemberUp})
	h.twin.SetTable(table)
	require.JSONEq(t, `{"version":44,"replicas":3,"nodes":["a<b>","n1","n2","n3"],
		"partitions":[[1,[1,2,3]],[1,[1,2],[3]],[3,[1,2,3]],[1,[1,2,3]]]}`, e.next("table"), "places have shifted")

	e.close()
	await.Until(t, "a reader that has gone is noticed", func() bool { return h.server.eventStreamSlots.Used() == 0 })
	require.Zero(t, h.server.feed.Streams())
}

func TestWatchSendsTheStateOnce(t *testing.T) {
	h := start(t)
	e := h.events(watchPath)
	type now struct {
		Time       time.Time       `json:"time"`
		Cluster    *api.Cluster    `json:"cluster"`
		Members    *api.Members    `json:"members"`
		Rebalance  *api.Rebalance  `json:"rebalance"`
		Operations []api.Operation `json:"operations"`
	}
	var first, second now
	require.NoError(t, json.Unmarshal([]byte(e.next("now")), &first))
	require.WithinDuration(t, time.Now(), first.Time, testTimeout)
	require.Equal(t, api.HealthHealthy, first.Cluster.Health)
	require.Equal(t, "kring", first.Cluster.ClusterName)
	require.Len(t, first.Members.Nodes, 3)
	require.Equal(t, 1, first.Rebalance.MovesLeft)
	require.Empty(t, first.Operations)
	h.post("/v1/operations", `{"kind":"drain","node":"n3"}`)
	for second.Operations == nil {
		require.NoError(t, json.Unmarshal([]byte(e.next("now")), &second))
	}
	require.Equal(t, "drain", second.Operations[0].Kind)
	require.Nil(t, second.Cluster, "what is as before is not sent again")
	require.True(t, second.Time.After(first.Time))

	var late now
	require.NoError(t, json.Unmarshal([]byte(h.events(watchPath).next("now")), &late))
	require.NotNil(t, late.Cluster, "a new reader gets everything")
	require.Len(t, late.Operations, 1)
}

func TestWatchResumesEvents(t *testing.T) {
	h := start(t)
	e := h.events(watchPath + "?after=0")
	require.Contains(t, e.next("happened"), `"id":10496`)
	require.Contains(t, e.next("happened"), `"id":10752`)
	e = h.events(watchPath+"?after=0", "Last-Event-ID: 10496")
	require.Contains(t, e.next("happened"), `"id":10752`, "a browser repeats the address, and adds where it is")
	h.control.tell(&kringv1.Event{Id: 11008, UnixMillis: twinStarted, Type: kringv1.Event_TYPE_NODE_DOWN, NodeId: "n2", Text: "n2 is down"})
	require.JSONEq(t, `{"id":11008,"time":"2023-11-14T22:13:20Z","type":"node_down","node":"n2","text":"n2 is down"}`, e.next("happened"))
	require.Equal(t, 400, h.do(http.MethodGet, watchPath+"?after=x", nil).StatusCode)
}

// TestWatchWithoutCoordinators checks that the stream starts with what the gateway knows. Events follow when a
// coordinator answers.
func TestWatchWithoutCoordinators(t *testing.T) {
	h := start(t)
	h.twin.Info, h.control.mute = nil, make(chan struct{})
	e := h.events(watchPath + "?after=0")
	require.Equal(t, 200, e.head.StatusCode)
	require.Equal(t, "retry: 1000", e.block())
	require.Contains(t, e.next("table"), `"version":42`)
	state := e.next("now")
	require.Contains(t, state, `"coordinators_reachable":false`)
	require.Contains(t, state, `"health":"unknown"`)
	close(h.control.mute)
	require.Contains(t, e.next("happened"), `"id":10496`)
}

func TestWatchStreamsAreBounded(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxEventStreams = 1 })
	h.events(watchPath).block()
	require.Equal(t, "busy", h.do(http.MethodGet, watchPath, nil).problem(t).Code)
	second := h.events(watchPath, "Accept: text/event-stream")
	require.Equal(t, 200, second.head.StatusCode, "after anything else a browser would not connect again")
	require.Contains(t, second.block(), "limit of event streams")
	_, err := second.body.ReadByte()
	require.ErrorIs(t, err, io.EOF)
}

// TestWatchEndsWithTheGateway checks that a gateway stops without waiting for streams, and that the streams end without
// an error.
func TestWatchEndsWithTheGateway(outer *testing.T) {
	var e *eventReader
	outer.Run("gateway", func(t *testing.T) {
		h := start(t, func(c *settings) { c.StopTimeout = time.Hour })
		h.t = outer // the connection outlives the gateway
		e = h.events(watchPath)
		e.block()
	})
	_, err := io.Copy(io.Discard, e.body)
	require.NoError(outer, err)
}

// TestWatchSendsSomethingEverySecond: the page takes a silent gateway for dead, also while the coordinators are slow.
func TestWatchSendsSomethingEverySecond(t *testing.T) {
	h := start(t, func(c *settings) { c.KeepAlive = time.Hour })
	e := h.events(watchPath)
	e.next("now")
	h.control.mu.Lock()
	defer h.control.mu.Unlock()
	for e.block() != ":" {
		continue
	}
}
