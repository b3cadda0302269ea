package cold

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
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
				d.noteTimed(4096, took)
			}
		}
		read(200)
		require.False(t, d.Cold(), "a busy thread sometimes loses its processor")
		read(20)
		require.True(t, d.Cold())
		<-time.After(coldFor)
		require.False(t, d.Cold())
	})
}

func TestDepthFollowsTheDisksQueue(t *testing.T) {
	for readsASecond, want := range map[int]int{100: leastDepth, 1000: 40, 100_000: mostDepth} {
		d := New(pacer.New())
		for range 5000 {
			d.noteMiss(time.Duration(d.Depth()) * time.Second / time.Duration(readsASecond))
		}
		require.InDelta(t, want, d.Depth(), 1)
	}
}

func TestRealFileReadsTheSameHotAndCold(t *testing.T) {
	name, content := filepath.Join(t.TempDir(), "table"), bytes.Repeat([]byte("0123456"), 3000)
	require.NoError(t, os.WriteFile(name, content, 0o600))
	d := New(pacer.New())
	fs := d.Observe(vfs.Default).(*observedFS)
	f, err := fs.Open(name)
	require.NoError(t, err)
	for range 2 {
		b := make([]byte, 5000)
		n, err := f.ReadAt(b, 3)
		require.NoError(t, err)
		require.Equal(t, content[3:5003], b[:n])
		n, err = f.ReadAt(b, int64(len(content)-10))
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, content[len(content)-10:], b[:n])
		d.markCold()
		fs.tellsMisses.Store(false)
	}
	require.NoError(t, f.Close())
}

func TestStreamsReadAheadByTheirPace(t *testing.T) {
	ahead := func(stride int64, every time.Duration) (most int64) {
		var s streams
		for i := range int64(2000) {
			for _, first := range []int64{0, 1 << 30} { // two streams in one file
				offset := first + i*stride
				_, to := s.advance(7, offset, 4000, time.Duration(i)*every)
				most = max(most, to-offset-4000)
			}
		}
		return most
	}
	require.InDelta(t, mostWindow, ahead(4000, 10*time.Microsecond), leastWindow)
	require.InDelta(t, leastWindow, ahead(4000, time.Second), leastWindow-1)
	require.Zero(t, ahead(9000, 10*time.Microsecond), "these reads are not sequential")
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
		p.Go(func() { assert.NoError(t, p.Each(72, 100, read)) })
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
		require.ErrorIs(t, p.Each(100, 4, func(int) error { calls.Add(1); return failure }), failure)
		require.LessOrEqual(t, calls.Load(), int64(4))
	})
}

func TestClaimsShareTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(pacer.New())
		oldest, large, small := d.Claim(2*claimBytes), d.Claim(claimBytes), d.Claim(claimBytes)
		require.True(t, oldest.Add(claimBytes/2))
		require.True(t, large.Add(claimBytes/2))
		var grown atomic.Bool
		go func() { grown.Store(large.Add(1)) }()
		require.True(t, small.Add(FreeBytes), "a small claim does not wait")
		require.True(t, oldest.Add(claimBytes), "the oldest claim does not wait")
		require.False(t, oldest.Add(claimBytes), "this exceeds its limit")
		synctest.Wait()
		require.False(t, grown.Load())
		oldest.Release()
		synctest.Wait()
		require.True(t, grown.Load())
		large.Release()
		small.Release()
		require.Zero(t, d.claims.bytes)
		require.Empty(t, d.claims.open)
	})
}

func TestTurnsAdmitWhatEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(pacer.New())
		burst := func(takes time.Duration) (served int, lastRefusal time.Duration) {
			began, results := time.Now(), make(chan error)
			for range 8 {
				go func() {
					results <- d.Turns.Take(nil, began.Add(3*time.Second), func() error { <-time.After(takes); return nil })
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
		for _, want := range []time.Duration{1500 * time.Millisecond, 0} { // the second burst has an estimate
			served, lastRefusal := burst(time.Second)
			require.Equal(t, 2, served)
			require.Equal(t, want, lastRefusal)
		}
	})
}

func TestNodesOfAHostDivideTheReadsOfAListing(t *testing.T) {
	for _, c := range []struct{ nodes, requests, width int }{{1, 100, 16}, {4, 100, 4}, {40, 100, 2}, {4, 0, 48}} {
		synctest.Test(t, func(t *testing.T) {
			d := New(pacer.New())
			d.markCold()
			d.SetNodesOfHost(c.nodes)
			d.pacer.UrgentIfIdle() // begins the count of requests
			for range c.requests {
				d.pacer.NoteRequest()
			}
			began := time.Now()
			require.NoError(t, d.EachOfListing(96, func(int) error { <-time.After(time.Millisecond); return nil }))
			require.EqualValues(t, 96/c.width, time.Since(began).Milliseconds(), c)
		})
	}
}
