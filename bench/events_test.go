package bench

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

type eventsFunc func(after uint64) (ClusterEvents, error)

func (f eventsFunc) Events(_ context.Context, after uint64) (ClusterEvents, error) { return f(after) }

// TestRunRecordsEvents uses a cluster whose clock is an hour ahead.
func TestRunRecordsEvents(t *testing.T) {
	source := eventsFunc(func(after uint64) (ClusterEvents, error) {
		if after >= 2 {
			return ClusterEvents{Newest: after}, nil
		}
		text := []string{"before the run", "n2 is down"}[after]
		return ClusterEvents{Events: []ClusterEvent{{Time: time.Now().Add(time.Hour), Text: text}}, Newest: after + 1}, nil
	})
	r := runMix(t.Context(), t, Config{Target: NewMemory(), Workload: mixOf(t, "put", 10, 16), Operations: 10, Events: source})
	require.Len(t, r.Events, 1)
	assert.Equal(t, "n2 is down", r.Events[0].Label)
	assert.Less(t, r.Events[0].At, 600.0)
	assert.Equal(t, []string{closedLoopNote}, r.Notes)
	var inSeconds []Event
	for _, s := range r.Seconds {
		inSeconds = append(inSeconds, s.Events...)
	}
	assert.Equal(t, r.Events, inSeconds, "the terminal and the CSV file show it")
}

func TestRunSaysThatEventsAreMissing(t *testing.T) {
	for _, test := range []struct {
		from uint64 // the first request that fails
		code kverr.Code
		note string
	}{
		{0, kverr.Forbidden, "may not read operations"}, {0, kverr.Unavailable, "not recorded"},
		{1, kverr.Unavailable, "may be missing"},
	} {
		source := eventsFunc(func(after uint64) (ClusterEvents, error) {
			if after >= test.from {
				return ClusterEvents{}, kverr.New(test.code, "no")
			}
			return ClusterEvents{Newest: 1}, nil
		})
		r := runMix(t.Context(), t, Config{Target: NewMemory(), Workload: mixOf(t, "put", 10, 16), Operations: 10, Events: source})
		assert.EqualValues(t, 10, r.Operations)
		require.Len(t, r.Notes, 2)
		assert.Contains(t, r.Notes[1], test.note)
	}
}

func TestRunSumsTheStepsOfARebalance(t *testing.T) {
	source := eventsFunc(func(after uint64) (ClusterEvents, error) {
		if after != 1 {
			return ClusterEvents{Newest: max(after, 1)}, nil
		}
		return ClusterEvents{Newest: 2, Events: []ClusterEvent{
			{Type: "moves", Count: 3}, {Type: "failover", Text: "n2 has failed", Count: 9}, {Type: "handover", Count: 2},
		}}, nil
	})
	r := runMix(t.Context(), t, Config{Target: NewMemory(), Workload: mixOf(t, "put", 10, 16), Operations: 10, Events: source})
	require.Len(t, r.Events, 1)
	assert.Equal(t, "n2 has failed", r.Events[0].Label)
	moved := 0
	for _, s := range r.Seconds {
		moved += s.Moved
	}
	assert.Equal(t, 5, moved)
}
