package experiment

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
)

// watchable is a store with watches. It acknowledges a write at once, and then calls deliver for each watcher.
type watchable struct {
	bench.Target
	deliver func(watcher int, send func())
	refusal error

	mu     sync.Mutex
	queues []chan [2]string
}

func (w *watchable) Put(_ context.Context, key, value []byte) (uint64, error) {
	for _, queue := range w.queues {
		queue <- [2]string{string(key), string(value)}
	}
	return 1, nil
}

func (w *watchable) Watch(ctx context.Context, _ string, ready func(), written func(key, value []byte)) error {
	if w.refusal != nil {
		return w.refusal
	}
	w.mu.Lock()
	number, queue := len(w.queues), make(chan [2]string, 1)
	w.queues = append(w.queues, queue)
	w.mu.Unlock()
	ready()
	for {
		select {
		case write := <-queue:
			w.deliver(number, func() { written([]byte(write[0]), []byte(write[1])) })
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// measure runs one writer for a second of virtual time.
func (w *watchable) measure(t *testing.T) (result *bench.Result, err error) {
	synctest.Test(t, func(t *testing.T) {
		w.Target = bench.NewMemory()
		r := &Running{Target: w, Connect: func(context.Context) (WatchClient, error) { return w, nil }}
		result, err = r.measure(t.Context(), Setup{Keys: 1, ValueSize: 16}, Step{Workload: "put", Workers: 1, WatchClients: 3, Duration: time.Second})
	})
	return result, err
}

func TestWatchingMeasuresTheSlowestWatcher(t *testing.T) {
	result, err := (&watchable{deliver: func(watcher int, send func()) {
		if watcher == 7 {
			<-time.After(20 * time.Millisecond)
		}
		send()
	}}).measure(t)
	require.NoError(t, err)
	require.Zero(t, result.Failed)
	require.InDelta(t, 20_000, result.Latency.P50, 100)
	require.InDelta(t, 50*watcherCount, result.Throughput, watcherCount+1)
}

func TestRepeatedEventsDoNotHideALostOne(t *testing.T) {
	result, err := (&watchable{deliver: func(watcher int, send func()) {
		if watcher != 7 {
			send()
			send()
		}
	}}).measure(t)
	require.NoError(t, err)
	require.Positive(t, result.Failed)
	require.Zero(t, result.Throughput)
}

func TestAWatchThatEndsFailsTheStep(t *testing.T) {
	refusal := errors.New("no watches today")
	_, err := (&watchable{refusal: refusal}).measure(t)
	require.ErrorIs(t, err, refusal)
}
