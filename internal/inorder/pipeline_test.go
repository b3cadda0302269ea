package inorder

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

// TestATaskWaitsForAllEarlierWrites puts each kind of write between a slow put and a task that must see it.
func TestATaskWaitsForAllEarlierWrites(t *testing.T) {
	send := func(ctx context.Context) { WriteOf(ctx).Sent([16]byte{1}) }
	for name, between := range map[string]func(ctx context.Context){
		"refused before it is sent": func(context.Context) {},
		"answered first":            send,
		"deferred":                  func(ctx context.Context) { WriteOf(ctx).Defer() },
	} {
		for _, lastIsWrite := range []bool{false, true} {
			t.Run(fmt.Sprint(name, lastIsWrite), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					applied := make(chan struct{})
					// An early write may start, because it names its predecessor.
					inOrder := func(ctx context.Context) bool {
						w := WriteOf(ctx)
						return predecessor{done: applied}.isDone() || w != nil && w.After() != nil
					}
					tasks := []Task[bool]{
						{Key: "k", Pipelined: true, Run: func(ctx context.Context) bool {
							send(ctx)
							<-time.After(time.Second)
							close(applied)
							return true
						}},
						{Key: "k", Pipelined: true, Run: func(ctx context.Context) bool {
							return Pipeline(ctx, func() bool { between(ctx); return inOrder(ctx) })
						}},
						{Key: "k", Pipelined: lastIsWrite, Run: inOrder},
					}
					var results []bool
					deliver := func(ok bool) error { results = append(results, ok); return nil }
					err := Run(t.Context(), Limit{Tasks: 8, Bytes: 8}, slices.Values(tasks), deliver, nothing)
					require.NoError(t, err)
					require.Equal(t, []bool{true, true, true}, results)
				})
			})
		}
	}
}

func TestFailuresHoldBackOnlyLaterWritesOfTheirKey(t *testing.T) {
	for failed, held := range map[kverr.Code]kverr.Code{
		kverr.Busy: kverr.Busy, kverr.DiskFull: kverr.DiskFull, kverr.OutcomeUnknown: kverr.Unavailable,
		kverr.Internal: kverr.Conflict, kverr.PreconditionFailed: kverr.Conflict,
	} {
		var f Failures
		key := []byte("k")
		for _, number := range []uint64{7, 5, 9} {
			f.Record(key, number, kverr.New(failed, "the cause"))
		}
		require.Nil(t, f.Check(t.Context(), key, 5))
		require.Nil(t, f.Check(t.Context(), []byte("other"), 6))
		err := f.Check(t.Context(), key, 6)
		require.Equal(t, held, err.Code)
		require.Contains(t, err.Message, "the cause")
		inDoubt := &Write{Context: t.Context(), InDoubt: new(Attempt)}
		require.Equal(t, kverr.OutcomeUnknown, f.Check(inDoubt, key, 6).Code)
	}
}

func TestTooManyFailuresHoldBackAllLaterWrites(t *testing.T) {
	var f Failures
	for i := range uint64(maxFailedKeys + 10) {
		require.Equal(t, i > maxFailedKeys, f.Check(t.Context(), []byte("new"), i) != nil, i)
		f.Record(fmt.Append(nil, i), i, kverr.New(kverr.Unavailable, ""))
	}
	require.Len(t, f.byKey, maxFailedKeys)
	require.Nil(t, f.Check(t.Context(), []byte("new"), maxFailedKeys))
}
