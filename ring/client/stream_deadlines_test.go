package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

// TestRequestsEndInTime checks requests whose callers have no deadline. Each must end at its own deadline, whatever
// other requests wait for. Its outcome must say whether it was sent.
func TestRequestsEndInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		over := func(q *sending, sent bool) {
			t.Helper()
			q.requireFailed(t, kverr.Deadline, sent)
			require.Zero(t, time.Since(q.w.deadline))
		}
		long, short := s.sendFor(t, "long", time.Minute), s.sendFor(t, "short", time.Second)
		over(short, false)

		one := s.next()
		frame := <-one.frames
		require.Len(t, frame.GetRequests(), 1)
		shorter := s.sendFor(t, "shorter", time.Second)
		onWire := (<-one.frames).GetRequests()
		over(shorter, true)
		one.answer(onWire...) // too late: no caller waits for it

		over(long, true)
		require.Equal(t, 1, s.known(), "the node may still work on it")
		one.answer(frame.GetRequests()...)
		synctest.Wait()
		require.Zero(t, s.known())

		last := s.sendFor(t, "last", time.Second)
		one.answer((<-one.frames).GetRequests()...)
		last.requireAnswered(t)
	})
}
