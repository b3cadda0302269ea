package cold

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/pacer"
)

func TestOnlyFrequentSlowReadsMakeADiskCold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(pacer.New())
		read := func(slowEvery int) {
			for i := range 10_000 {
				took := 3 * time.Microsecond
				if i%slowEvery == 0 {
					took = 4 * time.Millisecond
				}
				d.observeReadLatency(4096, took)
			}
		}
		read(200)
		require.False(t, d.Cold(), "a busy thread sometimes loses its processor")
		read(20)
		require.True(t, d.Cold())
		<-time.After(coldDuration)
		require.False(t, d.Cold())
	})
}

func TestPoolServesBothEnds(t *testing.T) {
	var limit atomic.Int64
	p, order := NewPool(func() int { return int(limit.Load()) }), make(chan int)
	defer p.Close()
	for i := range 4 {
		limit.Store(int64(i / 3)) // all four wait when the first begins
		p.Go(func() { order <- i })
	}
	require.Equal(t, []int{0, 3, 1, 2}, []int{<-order, <-order, <-order, <-order})
}

func TestPoolUsesItsLimitAndNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := NewPool(func() int { return 8 }), time.Now()
		defer p.Close()
		var all sync.WaitGroup
		all.Add(80)
		read := func(int) error {
			<-time.After(time.Second)
			all.Done()
			return nil
		}
		p.Go(func() { assert.NoError(t, p.Each(72, read)) })
		synctest.Wait()
		for range 8 {
			p.Go(func() {
				assert.LessOrEqual(t, time.Since(began), 2*time.Second, "helpers make way for the queue")
				assert.NoError(t, read(0))
			})
		}
		all.Wait()
		require.GreaterOrEqual(t, time.Since(began), 10*time.Second)
		require.LessOrEqual(t, time.Since(began), 12*time.Second)

		var calls atomic.Int64
		failure := errors.New("failed")
		require.ErrorIs(t, p.Each(100, func(int) error { calls.Add(1); return failure }), failure)
		require.LessOrEqual(t, calls.Load(), int64(8+1))
	})
}

func TestClaimsShareTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(pacer.New())
		oldest, large, small := d.NewMemoryClaim(2*maxClaimedBytes), d.NewMemoryClaim(maxClaimedBytes), d.NewMemoryClaim(maxClaimedBytes)
		require.True(t, oldest.Add(maxClaimedBytes/2))
		require.True(t, large.Add(maxClaimedBytes/2))
		var grown atomic.Bool
		go func() { grown.Store(large.Add(1)) }()
		require.True(t, small.Add(UnmeteredBytes), "a small claim does not wait")
		require.True(t, oldest.Add(maxClaimedBytes), "the oldest claim does not wait")
		require.False(t, oldest.Add(maxClaimedBytes), "this exceeds its limit")
		synctest.Wait()
		require.False(t, grown.Load())
		oldest.Release()
		synctest.Wait()
		require.True(t, grown.Load())
		large.Release()
		small.Release()
		require.Zero(t, d.memoryClaims.claimedBytes)
		require.Empty(t, d.memoryClaims.active)
	})
}

func TestTurnsAdmitWhatEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(pacer.New())
		burst := func(takes time.Duration) (served int, lastRefusal time.Duration) {
			began, results := time.Now(), make(chan error)
			for range 8 {
				go func() {
					results <- d.Listings.Do(nil, began.Add(3*time.Second), func() error { <-time.After(takes); return nil })
				}()
			}
			for range 8 {
				if err := <-results; errors.Is(err, ErrBusy) {
					lastRefusal = time.Since(began)
				} else {
					served++
				}
			}
			require.Less(t, time.Since(began), 3*time.Second)
			return served, lastRefusal
		}
		served, _ := burst(10 * time.Millisecond)
		require.Equal(t, 8, served)
		pause := func() error { <-time.After(5 * time.Second); return nil }
		require.NoError(t, d.Listings.Do(nil, time.Now().Add(time.Minute), pause))
		served, _ = burst(10 * time.Millisecond)
		require.Equal(t, 8, served, "one long turn is a pause of the disk")
		for _, want := range []time.Duration{1500 * time.Millisecond, 0} { // the second burst has an estimate
			served, lastRefusal := burst(time.Second)
			require.Equal(t, 2, served)
			require.Equal(t, want, lastRefusal)
		}
	})
}

func TestJobsLeaveMostOfTheDepthToRequests(t *testing.T) {
	for _, c := range []struct{ depth, requests, readers int }{{47, 100, 6}, {47, 0, 48}, {1, 100, 2}} {
		synctest.Test(t, func(t *testing.T) {
			d := New(pacer.New())
			d.markCold()
			d.queue.depth.set(float64(c.depth))
			d.pacer.UrgentIfIdle() // begins the count of requests
			for range c.requests {
				d.pacer.RecordRequest()
			}
			began := time.Now()
			require.NoError(t, d.Each(96, func(int) error { <-time.After(time.Millisecond); return nil }))
			require.EqualValues(t, 96/c.readers, time.Since(began).Milliseconds(), c)
		})
	}
}
