package waiters

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring/client"
)

// scriptedWatch is a Cluster whose watches report the kinds that a test sends. The kind 0 breaks the watch.
type scriptedWatch chan client.ChangeKind

func (s scriptedWatch) WatchBatches(
	ctx context.Context, _ client.Range, _ client.WatchOptions,
) iter.Seq2[[]*client.Change, error] {
	return func(yield func([]*client.Change, error) bool) {
		for {
			select {
			case kind := <-s:
				if kind == 0 || !yield([]*client.Change{{Kind: client.ChangePosition}, {Kind: kind}}, nil) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// heldSet is a Set whose attempts last until the test counts them.
type heldSet struct {
	*Set[string]
	watch   scriptedWatch
	serving chan struct{}
}

func withHeldSet(t *testing.T, test func(*testing.T, *heldSet)) {
	synctest.Test(t, func(t *testing.T) {
		s := &heldSet{watch: make(scriptedWatch), serving: make(chan struct{})}
		s.Set = New[string](t.Context(), s.watch, memoryForKeys(100), func(string) error {
			select {
			case s.serving <- struct{}{}:
			case <-t.Context().Done():
			}
			return nil
		}, slog.New(slog.DiscardHandler))
		t.Cleanup(s.Close)
		test(t, s)
	})
}

func (s *heldSet) report(kind client.ChangeKind) {
	s.watch <- kind
	synctest.Wait()
}

func (s *heldSet) attempts() int {
	for n := 0; ; n++ {
		synctest.Wait()
		select {
		case <-s.serving:
		default:
			return n
		}
	}
}

func TestRacePushBetweenTheEmptyReadAndTheJoin(t *testing.T) {
	withHeldSet(t, func(t *testing.T, s *heldSet) {
		s.Cancel(join(t, s.Set, "earlier", false)) // The watch outlasts this waiter.
		seen := s.ChangeSeq()
		s.report(client.ChangePut)
		require.NoError(t, s.Enqueue(NewWaiter("w", []string{"other", "k"}, false), seen))
		require.Equal(t, 1, s.attempts())
		join(t, s.Set, "later", false)
		require.Zero(t, s.attempts())
	})
}

func TestRaceEachEventThatMayHideAPushStartsAnAttempt(t *testing.T) {
	withHeldSet(t, func(t *testing.T, s *heldSet) {
		join(t, s.Set, "w", false)
		<-time.After(3 * idleWatchTimeout)
		require.True(t, s.HasWaiters("k"))
		for kind, want := range map[client.ChangeKind]int{
			0: 1, client.ChangeSynced: 1, client.ChangeReset: 1, client.ChangePut: 1, client.ChangeDelete: 1,
			client.ChangePosition: 0, client.ChangeStalled: 0,
		} {
			s.report(kind)
			require.Equal(t, want, s.attempts(), "%v", kind)
		}
	})
}

func TestRacePushDuringAnAttempt(t *testing.T) {
	withHeldSet(t, func(t *testing.T, s *heldSet) {
		w := join(t, s.Set, "w", false)
		s.report(client.ChangePut)
		s.report(client.ChangePut)
		require.Equal(t, 2, s.attempts())

		require.Same(t, w, s.Claim(new(int), "k", nil, false))
		require.Nil(t, s.Claim(new(int), "k", nil, false))
		s.Release(w)
		require.Equal(t, 1, s.attempts(), "the second attempt has passed the waiter")
		s.Release(s.Claim(new(int), "k", nil, false))
		require.Zero(t, s.attempts())
	})
}

// hookedContext calls hook when a context is derived from it.
type hookedContext struct {
	context.Context //nolint:containedctx // It wraps a context.
	hook            func()
}

func (c hookedContext) Done() <-chan struct{} {
	c.hook()
	return c.Context.Done()
}

// While Enqueue starts the watch of its second key, the attempt for the first one may begin. That attempt takes no lock
// and does nothing if the Set seems empty.
func TestRaceAttemptBeginsDuringTheJoin(t *testing.T) {
	withHeldSet(t, func(t *testing.T, s *heldSet) {
		s.Cancel(join(t, s.Set, "earlier", false))
		s.report(client.ChangePut)
		s.ctx = hookedContext{s.ctx, sync.OnceFunc(func() {
			if s.Len() == 0 { // Otherwise the attempt waits for the lock, and so would Wait.
				synctest.Wait()
			}
		})}
		require.NoError(t, s.Enqueue(NewWaiter("w", []string{"k", "other"}, false), 0))
		require.Equal(t, 1, s.attempts())
	})
}
