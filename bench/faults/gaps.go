package faults

import (
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/stats"
)

// Gaps measures times without an acknowledged write, for each key and over all keys.
type Gaps struct {
	clock Clock
	mu    sync.Mutex
	last  []time.Duration // time of the last acknowledgement, by key
	marks map[*Mark]struct{}
	whole *Mark // since NewGaps
}

// NewGaps starts to measure the keys 0 to keys-1.
func NewGaps(clock Clock, keys int) *Gaps {
	g := &Gaps{clock: clock, last: make([]time.Duration, keys), marks: make(map[*Mark]struct{})}
	now := clock.Now()
	for i := range g.last {
		g.last[i] = now
	}
	g.whole = g.Mark()
	return g
}

// Acknowledged records that a write of the key, sent at call, is acknowledged now.
func (g *Gaps) Acknowledged(key int, call time.Duration) {
	now := g.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for m := range g.marks {
		m.acknowledged(key, g.last[key], call, now)
	}
	g.last[key] = now
}

// Mark is a measurement of gaps that starts at one moment. The caller must call End.
type Mark struct {
	gaps    *Gaps
	from    time.Duration
	longest []time.Duration // longest time since from without an acknowledgement, by key
	first   []time.Duration // first acknowledgement of a write sent after from, by key; 0: none yet
	any     time.Duration   // last acknowledgement of any key
	overall time.Duration   // longest time without an acknowledgement of any key
	missing int             // keys without an entry in first
	all     chan struct{}   // closed when missing is 0
}

// Mark starts a measurement now.
func (g *Gaps) Mark() *Mark {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.clock.Now()
	m := &Mark{
		gaps: g, from: now, longest: make([]time.Duration, len(g.last)), first: make([]time.Duration, len(g.last)),
		any: now, missing: len(g.last), all: make(chan struct{}),
	}
	g.marks[m] = struct{}{}
	return m
}

// acknowledged requires the mutex of Gaps.
func (m *Mark) acknowledged(key int, before, call, now time.Duration) {
	m.longest[key] = max(m.longest[key], now-max(before, m.from))
	m.overall = max(m.overall, now-m.any)
	m.any = now
	if m.first[key] == 0 && call >= m.from {
		m.first[key] = now
		m.missing--
		if m.missing == 0 {
			close(m.all)
		}
	}
}

// All returns a channel that closes once every key has an acknowledged write that was sent after the mark.
func (m *Mark) All() <-chan struct{} { return m.all }

// GapReport is the result of a Mark.
type GapReport struct {
	Longest time.Duration `json:"longest_ns"`         // longest gap of any key
	Key     int           `json:"key"`                // the key with the longest gap
	Median  time.Duration `json:"median_ns"`          // median over the keys of each key's longest gap
	Overall time.Duration `json:"overall_ns"`         // longest time without an acknowledged write of any key
	First   time.Duration `json:"first_ns,omitempty"` // from the mark until every key was written again; 0: never
}

// End ends the measurement. Gaps that are still open count up to now.
func (m *Mark) End() GapReport {
	g := m.gaps
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.clock.Now()
	delete(g.marks, m)
	longest := slices.Clone(m.longest)
	for key := range longest {
		longest[key] = max(longest[key], now-max(g.last[key], m.from))
	}
	r := GapReport{Overall: max(m.overall, now-m.any)}
	for key, d := range longest {
		if d > r.Longest {
			r.Longest, r.Key = d, key
		}
	}
	if m.missing == 0 {
		r.First = slices.Max(m.first) - m.from
	}
	r.Median = stats.Median(longest)
	return r
}
