package waiters

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// puts is a Cluster whose watches report a put for each value that a test sends.
type puts chan struct{}

func (p puts) WatchBatches(ctx context.Context, _ client.Range, _ client.WatchOptions) iter.Seq2[[]*client.Change, error] {
	return func(yield func([]*client.Change, error) bool) {
		for {
			select {
			case <-p:
				if !yield([]*client.Change{{Kind: client.ChangePut}}, nil) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// memoryForKeys returns a budget with room for the watches of so many short keys, and for some waiters.
func memoryForKeys(keys int) *core.Budget {
	return core.NewBudget(admission.NewUncappedBudget(int64(keys*core.KeyWatchBytes("")+32*elementBytes)), "watches")
}

func open(t *testing.T, cluster puts, serve func(string) error) *Set[string] {
	ws := New[string](t.Context(), cluster, memoryForKeys(4), serve, slog.New(slog.DiscardHandler))
	t.Cleanup(ws.Close)
	return ws
}

func join(t *testing.T, ws *Set[string], name string, endsWithKey bool) *Waiter[string] {
	w := NewWaiter(name, []string{"k"}, endsWithKey)
	require.NoError(t, ws.Enqueue(w, ws.ChangeSeq()))
	return w
}

func serveNone(string) error { return nil }

func TestClaimsGoInOrderAndExcludeEachOther(t *testing.T) {
	ws, one, other := open(t, nil, serveNone), new(int), new(int)
	first, second, third := join(t, ws, "first", false), join(t, ws, "second", false), join(t, ws, "third", true)
	require.Same(t, third, ws.Claim(one, "k", nil, true), "only its wait ends with the key")
	require.Same(t, first, ws.Claim(other, "k", nil, false))
	require.Same(t, second, ws.Claim(one, "k", nil, false))
	require.Nil(t, ws.Claim(other, "k", first, false))
	ws.Release(first)
	require.Same(t, first, ws.Claim(one, "k", nil, false), "a released waiter keeps its place")
}

func TestAttemptDecidesForAWaiterThatLeaves(t *testing.T) {
	for _, served := range []bool{false, true} {
		ws, left := open(t, nil, serveNone), make(chan Outcome)
		w := join(t, ws, "w", false)
		require.Same(t, w, ws.Claim(new(int), "k", nil, false))
		go func() { left <- ws.Cancel(w) }()
		await.Until(t, "the waiter to leave", func() bool { return ws.LeavingCount("k") == 1 })
		if served {
			ws.Complete(w, Outcome{Served: true})
		} else {
			ws.Release(w)
		}
		require.Equal(t, served, (<-left).Served)
		require.Zero(t, ws.Len())
	}
}

func TestChangeStartsAttemptsUntilOneSucceeds(t *testing.T) {
	cluster, results := make(puts), make(chan error)
	ws := open(t, cluster, func(string) error { return <-results })
	join(t, ws, "w", false)
	cluster <- struct{}{}
	results <- errors.New("failover")
	results <- nil
	require.True(t, ws.HasWaiters("k"))
}

func TestLimitOfKeys(t *testing.T) {
	ws, keys := open(t, nil, serveNone), make([]string, maxAwaitedKeys+1)
	for i := range keys {
		keys[i] = strconv.Itoa(i)
	}
	require.Equal(t, kverr.ValueTooLarge, kverr.CodeOf(ws.Enqueue(NewWaiter("w", keys, false), 0)))
	require.Zero(t, ws.Len())
}

func TestWaitsStayWithinTheirMemory(t *testing.T) {
	ws := open(t, nil, serveNone)
	wait := func(keys ...string) (*Waiter[string], error) {
		w := NewWaiter("w", keys, false)
		return w, ws.Enqueue(w, 0)
	}
	_, err := wait("a", "b", "c", "d", "e")
	require.Equal(t, ws.memory.ErrFull, err)
	first, err := wait("a", "b", "c", "a")
	require.NoError(t, err)
	used := ws.memory.Used()
	_, err = wait("d", "e")
	require.Equal(t, ws.memory.ErrFull, err)
	require.Equal(t, used, ws.memory.Used(), "a refused wait has started nothing")
	_, err = wait("a", "d")
	require.NoError(t, err, "waiters share the watch of a key")

	ws.Cancel(first)
	_, err = wait("b", "e")
	require.NoError(t, err, "watches without waiters make room")
	for err == nil {
		_, err = wait("a")
		require.Less(t, ws.Len(), int64(32), "each waiter counts")
	}
}
