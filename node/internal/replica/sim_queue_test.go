package replica

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

type simEvent struct {
	at   int64
	node *simNode // nil: the event belongs to no node
	life int
	run  func()
}

// eventQueue returns events by their time, and those of one time in the order of their arrival. With container/heap, it took a
// sixth of the simulator's time. This heap has no pointers and no calls through an interface.
type eventQueue struct {
	heap   []eventKey
	events []simEvent
	free   []uint32 // indexes of events
	pushed uint32
}

type eventKey struct {
	at           int64
	order, index uint32
}

func (a eventKey) before(b eventKey) bool { return a.at < b.at || a.at == b.at && a.order < b.order }

// due reports whether an event is due up to the time end.
func (q *eventQueue) due(end int64) bool { return len(q.heap) > 0 && q.heap[0].at <= end }

func (q *eventQueue) push(e simEvent) {
	q.pushed++
	key := eventKey{at: e.at, order: q.pushed, index: uint32(len(q.events))}
	if n := len(q.free); n > 0 {
		key.index, q.free = q.free[n-1], q.free[:n-1]
		q.events[key.index] = e
	} else {
		q.events = append(q.events, e)
	}
	q.heap = append(q.heap, key)
	q.rise(len(q.heap)-1, key)
}

// rise puts key at the vacant position i or above it.
func (q *eventQueue) rise(i int, key eventKey) {
	h := q.heap
	for ; i > 0 && key.before(h[(i-1)/2]); i = (i - 1) / 2 {
		h[i] = h[(i-1)/2]
	}
	h[i] = key
}

func (q *eventQueue) pop() simEvent {
	h := q.heap
	first, last, i := h[0], len(h)-1, 0
	for child := 1; child < last; child = 2*i + 1 {
		if child+1 < last && h[child+1].before(h[child]) {
			child++
		}
		h[i], i = h[child], child
	}
	q.rise(i, h[last])
	q.heap, q.free = h[:last], append(q.free, first.index)
	return q.events[first.index]
}

func TestEventQueueKeepsTheOrder(t *testing.T) {
	var q eventQueue
	var model []simEvent
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 5000 {
		if len(model) == 0 || random.IntN(5000) > i {
			e := simEvent{at: random.Int64N(50), life: i}
			q.push(e)
			model = append(model, e)
			continue
		}
		slices.SortStableFunc(model, func(a, b simEvent) int { return cmp.Compare(a.at, b.at) })
		require.True(t, q.due(model[0].at))
		require.False(t, q.due(model[0].at-1))
		require.Equal(t, model[0].life, q.pop().life)
		model = model[1:]
	}
}
