package client

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/flow"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// sendMany queues requests with op while no time passes. It runs in a synctest bubble.
func (s *script) sendMany(t *testing.T, op kringv1.Op, count int) {
	for i := range count {
		w := &waiter{done: make(chan struct{}, 1), deadline: time.Now().Add(time.Hour)}
		w.request.Op, w.request.Key = op, fmt.Appendf(nil, "%v %d", op, i)
		go s.stream.do(t.Context(), w)
	}
	synctest.Wait()
}

// TestRequestsGatherWhileOthersAreUnanswered checks that a frame goes out once as many requests are queued as are
// unanswered. Reads and writes count separately. Each answer can make a frame due, and no request waits longer than
// maxLinger.
func TestRequestsGatherWhileOthersAreUnanswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		frame := func(one *scriptedStream, count int) []*kringv1.Request {
			t.Helper()
			synctest.Wait()
			select {
			case f := <-one.frames:
				require.Len(t, f.GetRequests(), count)
				return f.GetRequests()
			default:
				require.Zero(t, count, "nothing is sent")
				return nil
			}
		}
		s.sendMany(t, kringv1.Op_OP_PUT, 8)
		one := s.next()
		writes := frame(one, 8)

		begun := time.Now()
		s.sendMany(t, kringv1.Op_OP_PUT, 7)
		frame(one, 0)
		s.sendMany(t, kringv1.Op_OP_GET, 1)
		frame(one, 1) // reads do not wait for writes
		one.answer(writes[:1]...)
		writes = append(writes[1:], frame(one, 7)...) // as many as are unanswered now
		require.Zero(t, time.Since(begun))

		s.sendMany(t, kringv1.Op_OP_PUT, 1)
		begun = time.Now()
		frame(one, 0)
		<-time.After(maxLinger)
		writes = append(writes, frame(one, 1)...)
		require.Equal(t, maxLinger, time.Since(begun))
		one.answer(writes...)
		s.sendMany(t, kringv1.Op_OP_PUT, 1)
		frame(one, 1)
	})
}

// TestNoRequestIsHeldForLong sends random reads and writes to a node that leaves many unanswered. Neither silence nor the frames
// of the other lane may prolong a hold.
func TestNoRequestIsHeldForLong(t *testing.T) {
	ops := []kringv1.Op{kringv1.Op_OP_GET, kringv1.Op_OP_PUT}
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rng, s := rand.New(rand.NewPCG(seed, 0)), newScript(t)
			s.sendMany(t, ops[0], 1)
			one := s.next()
			queued := map[kringv1.Op][]time.Time{ops[0]: {time.Now()}}
			var unanswered []*kringv1.Request
			var longest time.Duration
			receive := func(d time.Duration) {
				for end := time.After(d); ; {
					select {
					case f := <-one.frames:
						for _, r := range f.GetRequests() {
							longest = max(longest, time.Since(queued[r.GetOp()][0]))
							queued[r.GetOp()] = queued[r.GetOp()][1:]
						}
						unanswered = append(unanswered, f.GetRequests()...)
					case <-end:
						return
					}
				}
			}
			for range 200 {
				op, count := ops[rng.IntN(2)], 1+rng.IntN(8)
				s.sendMany(t, op, count)
				queued[op] = append(queued[op], slices.Repeat([]time.Time{time.Now()}, count)...)
				receive(time.Duration(rng.ExpFloat64() * float64(maxLinger) / 2))
				if rng.IntN(8) == 0 {
					n := rng.IntN(len(unanswered) + 1)
					one.answer(unanswered[:n]...)
					unanswered = unanswered[n:]
				}
			}
			receive(time.Second)
			require.Equal(t, maxLinger, longest, "seed %d", seed)
			require.Empty(t, slices.Concat(queued[ops[0]], queued[ops[1]]), "seed %d", seed)
		})
	}
}

// TestLanesTakeTurns checks that neither lane starves if the other has more requests than frames can hold.
func TestLanesTakeTurns(t *testing.T) {
	for full, other := range map[int]int{laneReads: laneWrites, laneWrites: laneReads} {
		s := newBatchStream("n1", connection{meter: new(flow.Meter)}, time.Minute, new(atomic.Uint64))
		s.mu.Lock()
		for range 3 * maxFrameRequests {
			s.lanes[full].push(&waiter{bytes: 1})
		}
		s.lanes[other].push(&waiter{bytes: 1})
		for range 2 {
			require.Equal(t, maxFrameRequests, s.fillFrame())
			s.frame.Requests = s.frame.Requests[:0]
		}
		require.Zero(t, s.lanes[other].queued)
		s.mu.Unlock()
	}
}

// TestLargeRequestsDoNotGather checks that many queued bytes are due at once, because a frame costs little beside them.
func TestLargeRequestsDoNotGather(t *testing.T) {
	var l lane
	l.onWire = 100
	l.push(&waiter{bytes: maxLingerBytes - 1})
	require.False(t, l.readyToSend())
	small := &waiter{bytes: 1}
	l.push(small)
	require.True(t, l.readyToSend())
	l.remove(small)
	require.False(t, l.readyToSend())
	l.onWire = minOnWireToLinger - 1
	require.True(t, l.readyToSend())
}

// TestSparseRequestsDoNotGather has the 8 unanswered writes of 100 a second over 80 ms.
func TestSparseRequestsDoNotGather(t *testing.T) {
	var l lane
	now := time.Now()
	send := func(count int, gap time.Duration) {
		for range count {
			now = now.Add(gap)
			l.recordSent(now)
		}
		l.onWire = 8
	}
	l.push(&waiter{bytes: 1})
	send(16, 10*time.Millisecond)
	require.True(t, l.readyToSend())
	send(32, 0)
	require.False(t, l.readyToSend())
	send(1, time.Hour)
	require.False(t, l.readyToSend(), "one pause does not make the requests sparse")
}
