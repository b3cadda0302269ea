package inorder

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func nothing() error { return nil }

// TestResultsComeInOrder checks the order of the results, the order of tasks with one key, and both limits.
func TestResultsComeInOrder(t *testing.T) {
	const tasks, keys = 2000, 7
	var mu sync.Mutex
	byKey := map[string][]int{}
	var at, most, bytes, peakBytes atomic.Int64
	sequence := func(yield func(Task[int]) bool) {
		for i := range tasks {
			key := fmt.Sprint(i % keys)
			if i%3 == 0 {
				key = fmt.Sprint("once", i)
			}
			size := int64(i % 40)
			task := Task[int]{Key: key, Bytes: size, Run: func(context.Context) int {
				most.Store(max(most.Load(), at.Add(1)))
				peakBytes.Store(max(peakBytes.Load(), bytes.Add(size)))
				mu.Lock()
				byKey[key] = append(byKey[key], i)
				mu.Unlock()
				bytes.Add(-size)
				at.Add(-1)
				return i
			}}
			if !yield(task) {
				return
			}
		}
	}
	var got []int
	require.NoError(t, Run(t.Context(), Limit{Tasks: 8, Bytes: 100}, sequence, func(i int) error {
		got = append(got, i)
		return nil
	}, nothing))
	require.Len(t, got, tasks)
	require.True(t, slices.IsSorted(got))
	for key, order := range byKey {
		require.True(t, slices.IsSorted(order), key)
	}
	require.LessOrEqual(t, most.Load(), int64(8))
	require.LessOrEqual(t, peakBytes.Load(), int64(100))
}

// TestIdleComesBeforeEachWait: results that were collected can be sent while the next task runs.
func TestIdleComesBeforeEachWait(t *testing.T) {
	sent := make(chan struct{})
	tasks := slices.Values([]Task[int]{
		{Key: "a", Run: func(context.Context) int { return 1 }},
		{Key: "b", Run: func(context.Context) int { <-sent; return 2 }}, // ends only after idle has sent the first result
	})
	collected := 0
	require.NoError(t, Run(t.Context(), Limit{Tasks: 4, Bytes: 4}, tasks,
		func(i int) error { collected = i; return nil },
		func() error {
			if collected == 1 {
				close(sent)
				collected = 0
			}
			return nil
		}))
}

func TestAnErrorStopsTheTasks(t *testing.T) {
	gone := errors.New("the reader has gone")
	taken := 0
	endless := func(yield func(Task[int]) bool) {
		for yield(Task[int]{Key: fmt.Sprint(taken), Run: func(context.Context) int { return 0 }}) {
			taken++
		}
	}
	err := Run(t.Context(), Limit{Tasks: 4, Bytes: 4}, endless, func(int) error { return gone }, nothing)
	require.ErrorIs(t, err, gone)
	require.LessOrEqual(t, taken, 5)

	ctx, cancel := context.WithCancel(t.Context())
	err = Run(ctx, Limit{Tasks: 4, Bytes: 4}, endless, func(int) error { cancel(); return nil }, nothing)
	require.ErrorIs(t, err, context.Canceled)
}

// TestIdleIsRepeated checks that Run calls idle again while a result does not come.
func TestIdleIsRepeated(t *testing.T) {
	calls, enough := 0, make(chan struct{})
	tasks := func(yield func(Task[int]) bool) {
		yield(Task[int]{Run: func(context.Context) int { <-enough; return 1 }})
	}
	err := Run(t.Context(), Limit{Tasks: 1, Bytes: 1, IdleInterval: time.Millisecond}, tasks, func(int) error { return nil }, func() error {
		calls++
		if calls == 3 {
			close(enough)
		}
		return nil
	})
	require.NoError(t, err)
	require.GreaterOrEqual(t, calls, 3)
}
