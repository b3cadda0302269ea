package pubsub

import (
	"context"
	"iter"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/output"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/ring/client"
)

// The next subscriber starts another feed, so a stopped one would deliver a message twice.
func TestRaceFeedStopsWithinABatch(t *testing.T) {
	received := 0
	f := &feed{cancel: func() {}, onChange: func(*feed, *client.Change) { received++ }}
	require.NoError(t, f.apply(&client.Change{Kind: client.ChangePut}))
	f.stop()
	require.Error(t, f.apply(&client.Change{Kind: client.ChangePut}))
	require.Equal(t, 1, received)
}

// heldBroker is a broker with its cluster and its connections. A watch reports only what the test sends.
type heldBroker struct {
	Cluster
	broker  *Broker
	watches map[string]chan *client.Change
	aborts  atomic.Int64
}

var (
	watchBegins = &client.Change{Kind: client.ChangeSynced}
	watchHasGap = &client.Change{Kind: client.ChangeReset}
	allEvents   = &client.Change{Kind: client.ChangePut, Item: client.Item{Value: []byte("KEA")}}
)

func withHeldBroker(t *testing.T, test func(*testing.T, *heldBroker)) {
	synctest.Test(t, func(t *testing.T) {
		h := &heldBroker{watches: map[string]chan *client.Change{}}
		for _, key := range []string{layout.MessagesKey, layout.NotifySettingKey, "k"} {
			h.watches[key] = make(chan *client.Change)
		}
		h.broker = New(t.Context(), Config{
			Cluster: h, Log: slog.New(slog.DiscardHandler), OnDisconnect: func() {},
			WatchMemory: core.NewBudget(admission.NewSlotBudget(1<<20), "watches"),
		})
		h.broker.countReporter.startOnce.Do(func() {}) // The broker stores no counts.
		t.Cleanup(h.broker.Close)
		test(t, h)
	})
}

func (h *heldBroker) WatchBatches(
	ctx context.Context, r client.Range, _ client.WatchOptions,
) iter.Seq2[[]*client.Change, error] {
	return func(yield func([]*client.Change, error) bool) {
		for {
			select {
			case c := <-h.watches[string(r.Prefix)]:
				if !yield([]*client.Change{c}, nil) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

func (*heldBroker) Head(context.Context, []byte, ...client.Option) (client.Value, error) {
	return client.Value{}, client.ErrNotFound
}

func (*heldBroker) Send([]byte) bool        { return true }
func (*heldBroker) Push(*output.Chunk) bool { return true }
func (h *heldBroker) Abort()                { h.aborts.Add(1) }
func (*heldBroker) Reserve(int) error       { return nil }
func (*heldBroker) Release(int)             {}

func (h *heldBroker) report(key string, changes ...*client.Change) {
	for _, c := range changes {
		h.watches[key] <- c
	}
	synctest.Wait()
}

func untilBlocked(call func() error) chan error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	synctest.Wait()
	return done
}

// subscribe begins a subscription to the notifications of the key "k".
func (h *heldBroker) subscribe(t *testing.T) chan error {
	return untilBlocked(func() error {
		return h.broker.NewSubscriber(h, h, nil, 2).Subscribe(t.Context(), "subscribe", []Topic{{Name: "__keyspace@0__:k"}})
	})
}

func TestRaceConfirmationsWaitForTheWatches(t *testing.T) {
	withHeldBroker(t, func(t *testing.T, h *heldBroker) {
		done := h.subscribe(t)
		h.report(layout.MessagesKey, watchBegins)
		require.Empty(t, done)
		h.report(layout.NotifySettingKey, allEvents, watchBegins)
		require.Empty(t, done)
		h.report("k", watchBegins)
		require.NoError(t, <-done)

		h.report(layout.NotifySettingKey, &client.Change{Kind: client.ChangeDelete}, allEvents)
		done = untilBlocked(func() error { return h.broker.AwaitSetting(t.Context()) })
		require.Empty(t, done)
		h.report("k", watchBegins)
		require.NoError(t, <-done)
		require.Zero(t, h.aborts.Load())
	})
}

func TestRaceWatchFailsDuringSubscribe(t *testing.T) {
	withHeldBroker(t, func(t *testing.T, h *heldBroker) {
		first := h.subscribe(t)
		h.report(layout.NotifySettingKey, allEvents, watchBegins)
		h.report("k", watchBegins)
		h.report("k", watchHasGap)
		second := h.subscribe(t)
		h.report(layout.MessagesKey, watchBegins)
		require.ErrorIs(t, <-first, client.ErrUnavailable)
		h.report("k", watchBegins)
		require.NoError(t, <-second)
	})
}
