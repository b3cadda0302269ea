package coordinator

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func someEvents(from, to uint64) []*kringv1.Event {
	var out []*kringv1.Event
	for id := from; id <= to; id++ {
		out = append(out, &kringv1.Event{Id: id << state.EventIDBits})
	}
	return out
}

func TestEventFeed(t *testing.T) {
	f := newEventFeed()
	_, _, _, changed := f.eventsAfter(0)
	f.publish(someEvents(1, 600), 700)
	<-changed
	require.Equal(t, uint64(700<<8|255), f.position())
	events, lost, newest, changed := f.eventsAfter(100 << 8)
	require.Len(t, events, maxEventsPerResponse)
	require.Equal(t, []uint64{101 << 8, 356 << 8}, []uint64{events[0].GetId(), newest})
	require.False(t, lost)
	events, _, newest, _ = f.eventsAfter(500 << 8)
	require.Len(t, events, 100)
	require.Equal(t, f.position(), newest, "all of them: what follows comes after the position")
	events, _, newest, _ = f.eventsAfter(900 << 8)
	require.Empty(t, events)
	require.Equal(t, uint64(900<<8), newest, "never back")
	f.publish(someEvents(1, 600), 700)
	select {
	case <-changed:
		require.Fail(t, "nothing has changed")
	default:
	}
	f.publish(someEvents(601, 601+state.MaxEvents-1), 9000)
	<-changed
	_, lost, _, _ = f.eventsAfter(599 << 8)
	require.True(t, lost)
	_, lost, _, _ = f.eventsAfter(601 << 8)
	require.False(t, lost)
}

func (p *process) watchEvents(ctx context.Context, req *kringv1.WatchEventsRequest) grpc.ServerStreamingClient[kringv1.WatchEventsResponse] {
	p.t.Helper()
	stream, err := kringv1.NewOperationsServiceClient(p.conn).WatchEvents(ctx, req)
	require.NoError(p.t, err)
	return stream
}

// TestEventsOverAFailover checks that every coordinator serves the same events. A client whose coordinator stops
// continues at another one, without lost or repeated events.
func TestEventsOverAFailover(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 3)
		c.form(3)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var seeds []string
		for _, p := range c.processes {
			seeds = append(seeds, p.grpc)
		}
		follower, err := client.NewCoordinators(client.CoordinatorsConfig{Seeds: client.StaticSeeds(seeds...), Logger: testLogger("client")})
		require.NoError(t, err)
		defer func() { require.NoError(t, follower.Close()) }()
		got, done := make(chan *kringv1.Event, 100), make(chan error, 1)
		first := make(chan struct{}, 1)
		go func() {
			done <- follower.WatchEvents(ctx, &kringv1.WatchEventsRequest{}, func(resp *kringv1.WatchEventsResponse) error {
				select {
				case first <- struct{}{}:
				default:
				}
				for _, e := range resp.GetEvents() {
					got <- e
				}
				return nil
			})
		}()
		<-first
		_, err = newNode(7).register(t, c.leader())
		require.NoError(t, err)
		require.Equal(t, "join of n7: began", (<-got).GetText())
		require.Equal(t, "n7 has joined, at "+statetest.Member(7).GetAddress(), (<-got).GetText())
		for _, p := range c.processes {
			p.stop() // one after the other, so that the leader and the client's coordinator stop too
			p.start()
			p.dial()
			c.allReady()
		}
		_, err = newNode(8).register(t, c.leader())
		require.NoError(t, err)
		require.Equal(t, "join of n8: began", (<-got).GetText(), "once, and nothing else happened")
		cancel()
		require.ErrorIs(t, <-done, context.Canceled)

		all := map[string][]uint64{}
		for _, p := range c.processes {
			await.Until(t, p.id+" knows all events", func() bool {
				resp, err := p.watchEvents(timeout(t), &kringv1.WatchEventsRequest{All: true}).Recv()
				require.NoError(t, err)
				all[p.id] = nil
				last := ""
				for _, e := range resp.GetEvents() {
					all[p.id] = append(all[p.id], e.GetId())
					last = e.GetText()
				}
				return last == "n8 has joined, at "+statetest.Member(8).GetAddress()
			})
		}
		require.Equal(t, all["c1"], all["c2"])
		require.Equal(t, all["c1"], all["c3"])

		// An id that does not exist yet: the leader knows this, but a follower may be behind.
		resp, err := c.leader().watchEvents(timeout(t), &kringv1.WatchEventsRequest{AfterId: 1 << 60}).Recv()
		require.NoError(t, err)
		require.True(t, resp.GetLost())
		require.NotEmpty(t, resp.GetEvents())
		_, err = c.followers()[0].watchEvents(timeout(t), &kringv1.WatchEventsRequest{AfterId: 1 << 60}).Recv()
		statetest.Refused(t, kverr.Unavailable, kverr.FromGRPC(err))
	})
}
