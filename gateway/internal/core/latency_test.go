package core

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func total(counts *kringv1.LatencyCounts) (n uint64) {
	for _, c := range counts.GetCounts() {
		n += c
	}
	return n
}

func TestLatenciesSinceTheLastAnswer(t *testing.T) {
	begun := time.Unix(1000, 0)
	l := newLatencies(begun)
	for i := range 100 {
		l.record(uint64(i), time.Duration(i+1)*time.Millisecond)
	}
	l.record(100, time.Hour)
	l.record(101, -time.Second)
	first := l.collectPending(begun.Add(time.Second))
	require.EqualValues(t, 1000, first.GetOverMillis())
	require.EqualValues(t, 102, total(first))
	require.Len(t, first.GetUpperMicros(), len(first.GetCounts()))
	for i, upper := range first.GetUpperMicros() {
		require.Positive(t, first.GetCounts()[i])
		require.True(t, i == 0 || upper > first.GetUpperMicros()[i-1], "bounds rise")
	}
	last := first.GetUpperMicros()[len(first.GetUpperMicros())-1]
	require.InEpsilon(t, float64(maxLatencyMicros), float64(last), 0.01, "what is longer counts as a minute")

	l.record(0, time.Millisecond)
	second := l.collectPending(begun.Add(2 * time.Second)) // the first heartbeat was lost
	require.EqualValues(t, 2000, second.GetOverMillis())
	require.EqualValues(t, 103, total(second))
	l.clearPending()
	third := l.collectPending(begun.Add(3 * time.Second))
	require.EqualValues(t, 1000, third.GetOverMillis())
	require.Zero(t, total(third))

	l.record(0, time.Millisecond)
	require.Nil(t, l.collectPending(begun.Add(time.Minute)), "the latency of a minute ago is outdated")
	l.record(0, time.Millisecond)
	again := l.collectPending(begun.Add(time.Minute + time.Second))
	require.EqualValues(t, 1000, again.GetOverMillis())
	require.EqualValues(t, 1, total(again))
}

func TestLatenciesLoseNothing(t *testing.T) {
	l := newLatencies(time.Now())
	var number atomic.Uint64
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for range 10_000 {
				l.record(number.Add(1), time.Millisecond)
			}
		})
	}
	var seen uint64
	for done := false; !done; {
		done = number.Load() == 40_000
		if done {
			writers.Wait()
		}
		seen += total(l.collectPending(time.Now()))
		l.clearPending()
	}
	require.EqualValues(t, 40_000, seen)
}

// BenchmarkLatencyRecord measures what latencies cost each request for a value.
func BenchmarkLatencyRecord(b *testing.B) {
	l := newLatencies(time.Now())
	var number atomic.Uint64
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for i := number.Add(1000); pb.Next(); i++ {
			l.record(i, time.Duration(i%5000)*time.Microsecond)
		}
	})
}
