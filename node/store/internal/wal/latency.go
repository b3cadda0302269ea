package wal

import (
	"slices"
	"sync"
	"time"
)

// latencies keeps the durations of the last syncs.
type latencies struct {
	mu   sync.Mutex
	ring [512]time.Duration
	n    int

	sortedAt int           // n at the last computation of p99
	lastP99  time.Duration // its result
}

func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	l.ring[l.n%len(l.ring)] = d
	l.n++
	l.mu.Unlock()
}

// p99 returns the 99th percentile in milliseconds, and 0 before the first sync.
func (l *latencies) p99() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := l.n; n != l.sortedAt {
		recent := slices.Clone(l.ring[:min(n, len(l.ring))])
		l.mu.Unlock() // syncs must not wait for the sort
		slices.Sort(recent)
		l.mu.Lock()
		l.sortedAt, l.lastP99 = n, recent[(len(recent)*99)/100]
	}
	return float64(l.lastP99) / float64(time.Millisecond)
}
