package budget

import (
	"context"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/pacer"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	mib        = 1 << 20
	alivePause = 5 * time.Second
)

// takes draws bytes in chunks, as a snapshot does, and returns how long the limits delayed it.
func takes(t *testing.T, p *Budget, id ring.PartitionID, bytes int) time.Duration {
	t.Helper()
	begun := time.Now()
	for ; bytes > 0; bytes -= ChunkBytes {
		require.NoError(t, p.Acquire(t.Context(), id, min(bytes, ChunkBytes), time.Minute, nil))
	}
	return time.Since(begun)
}

func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(pacer.New())
		require.Zero(t, takes(t, p, 1, 1<<30), "no limit before anybody named one")
		require.True(t, p.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 10 * mib, RepairBytesPerSecond: 40 * mib, Repairs: []uint32{7}}))
		require.False(t, p.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 10 * mib, RepairBytesPerSecond: 40 * mib, Repairs: []uint32{7}}))
		require.False(t, p.SetLimits(nil), "as before")
		require.InDelta(t, 10, takes(t, p, 1, 100*mib).Seconds(), 0.2)
		require.InDelta(t, 10, takes(t, p, 7, 400*mib).Seconds(), 0.2, "a bucket of its own")
		<-time.After(time.Hour)
		require.InDelta(t, 10, takes(t, p, 1, 100*mib).Seconds(), 0.2, "a pause saves up no more than a tenth of a second")

		p.SetLimits(&kringv1.TransferLimits{BytesPerSecond: mib})
		begun := time.Now()
		require.NoError(t, p.Acquire(t.Context(), 1, 16*mib, time.Minute, nil))
		require.Less(t, time.Since(begun), time.Second, "nothing is too large to be sent")
		require.InDelta(t, 16, takes(t, p, 1, 1).Seconds(), 1, "but paid for afterwards")
	})
}

// TestPaceChangesAtOnce: a move that waits uses new limits as soon as they arrive.
func TestPaceChangesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, better := range map[string]*kringv1.TransferLimits{
			"faster":      {BytesPerSecond: 100 * mib},
			"no limit":    {},
			"as a repair": {BytesPerSecond: 1, RepairBytesPerSecond: 1, Repairs: []uint32{3}},
		} {
			p := New(pacer.New())
			p.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 1, RepairBytesPerSecond: 1})
			require.NoError(t, p.Acquire(t.Context(), 3, 2*ChunkBytes, time.Minute, nil)) // which overdraws its bucket
			var done atomic.Bool
			go func() {
				takes(t, p, 3, 1)
				done.Store(true)
			}()
			<-time.After(time.Second)
			synctest.Wait()
			require.False(t, done.Load(), name)
			p.SetLimits(better)
			<-time.After(6 * time.Millisecond) // at 100 MiB/s, the bucket is overdrawn for another 5 ms
			synctest.Wait()
			require.True(t, done.Load(), name)
		}
	})
}

// TestPaceOfTheSlow: a move that waits for long shows that it is alive, and ends when its joiner is gone.
func TestPaceOfTheSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(pacer.New())
		p.SetLimits(&kringv1.TransferLimits{BytesPerSecond: mib})
		require.NoError(t, p.Acquire(t.Context(), 1, 16*mib, time.Minute, nil))
		alive := 0
		require.NoError(t, p.Acquire(t.Context(), 1, 16*mib, alivePause, func() error { alive++; return nil }))
		require.NoError(t, p.Acquire(t.Context(), 1, 1, alivePause, func() error { alive++; return nil }))
		require.InDelta(t, 2*3, alive, 1)

		require.NoError(t, p.Acquire(t.Context(), 1, 64*mib, time.Minute, nil))
		gone := kverr.New(kverr.Canceled, "gone")
		require.ErrorIs(t, p.Acquire(t.Context(), 1, 1, alivePause, func() error { return gone }), gone)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Equal(t, kverr.Canceled, kverr.CodeOf(p.Acquire(ctx, 1, 1, time.Minute, nil)))
	})
}

func TestHurriedMoveHasARateOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(pacer.New())
		b.SetLimits(&kringv1.TransferLimits{BytesPerSecond: mib})
		b.SetMinRates(map[ring.PartitionID]float64{1: 10 * mib, 2: math.Inf(1)})
		require.InDelta(t, 10, takes(t, b, 1, 100*mib).Seconds(), 1)
		require.Zero(t, takes(t, b, 2, 100*mib))
		require.InDelta(t, 10, takes(t, b, 3, 10*mib).Seconds(), 0.5, "other moves keep to the limit, and pay no debts")
		b.SetMinRates(nil)
		require.InDelta(t, 10, takes(t, b, 2, 10*mib).Seconds(), 0.5)
	})
}

// TestPaceOfLinks: a link may send held entries when their bucket is no longer overdrawn, or when the limits change.
func TestPaceOfLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(pacer.New())
		l := &LinkLimiter{Budget: p}
		require.True(t, l.MaySend(1))
		l.Sent(1, 100*mib)
		p.SetLimits(&kringv1.TransferLimits{BytesPerSecond: mib, RepairBytesPerSecond: mib, Repairs: []uint32{2}})
		require.True(t, l.MaySend(1))
		l.Sent(1, 10*mib)
		require.False(t, l.MaySend(1))
		require.True(t, l.MaySend(2))
		require.InDelta(t, 10, l.Delay.Seconds(), 0.5)
		l.Sent(2, 2*mib)
		require.False(t, l.MaySend(2))
		require.InDelta(t, 2, l.Delay.Seconds(), 0.5, "the first of them")
		<-time.After(l.Delay)
		require.True(t, l.MaySend(2))
		select {
		case <-l.LimitsChanged:
			t.Fatal("nothing has changed")
		default:
		}
		changed := l.LimitsChanged
		l.Reset()
		require.Zero(t, l.Delay)
		p.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 50 * mib})
		<-changed
	})
}

// Chunks of concurrent snapshots must not follow each other, because no request would be read meanwhile.
// A re-replication does not wait for their turns.
func TestRequestsRunBetweenAnyTwoChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const snapshots, chunks, rereplicated = 4, 10, 7
		b, starts := New(pacer.New()), make(chan time.Time, snapshots*chunks)
		b.SetLimits(&kringv1.TransferLimits{TimePermille: 600, Repairs: []uint32{rereplicated}})
		last := time.Now()
		for id := range ring.PartitionID(snapshots) {
			go func() {
				for range chunks {
					b.Yield(t.Context(), id, Work{})
					starts <- time.Now()
				}
			}()
		}
		synctest.Wait()
		b.Yield(t.Context(), rereplicated, Work{})
		require.Equal(t, minPause, time.Since(last))
		for range snapshots * chunks {
			next := <-starts
			require.Equal(t, minPause, next.Sub(last))
			last = next
		}
	})
}

func TestWithoutClientsNothingPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(pacer.New())
		b.SetLimits(&kringv1.TransferLimits{BytesPerSecond: mib})
		b.Yield(t.Context(), 1, Work{CPUTime: time.Second})
		require.False(t, b.HasClients())
		require.Zero(t, b.Times().GetYieldMicros())
		require.Equal(t, ChunkBytes, b.NextChunkBytes(1))
		require.InDelta(t, takes(t, b, 1, 10*mib).Microseconds(), b.Times().GetRateMicros(), 1000)
	})
}

func TestRereplicationsHaveLargerChunks(t *testing.T) {
	b := New(pacer.New())
	b.SetLimits(&kringv1.TransferLimits{TimePermille: 600, Repairs: []uint32{4}})
	require.Greater(t, b.NextChunkBytes(4), b.NextChunkBytes(0))
}
