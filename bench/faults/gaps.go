package faults

import (
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/stats"
)

// Gaps measures times without an acknowledged write, for each key and over all keys.
type Gaps struct {
	clock        Clock
	mu           sync.Mutex
	lastAckByKey []time.Duration // time of the last acknowledgement, by key
	activeMarks  map[*Mark]struct{}
	wholeRunMark *Mark
}

// NewGaps starts to measure the keys 0 to keys-1.
func NewGaps(clock Clock, keys int) *Gaps {
	g := &Gaps{clock: clock, lastAckByKey: make([]time.Duration, keys), activeMarks: make(map[*Mark]struct{})}
	now := clock.Now()
	for i := range g.lastAckByKey {
		g.lastAckByKey[i] = now
	}
	g.wholeRunMark = g.Mark()
	return g
}

// Acknowledged records that a write of the key, sent at call, is acknowledged now.
func (g *Gaps) Acknowledged(key int, call time.Duration) {
	now := g.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for m := range g.activeMarks {
		m.recordAck(key, g.lastAckByKey[key], call, now)
	}
	g.lastAckByKey[key] = now
}

// Mark is a measurement of gaps that starts at one moment. The caller must call End.
type Mark struct {
	gaps              *Gaps
	startedAt         time.Duration
	longestGapByKey   []time.Duration // longest time since startedAt without an acknowledgement, by key
	firstAckByKey     []time.Duration // first acknowledgement of a write sent after startedAt, by key; 0: none yet
	lastAckOfAnyKey   time.Duration
	longestOverallGap time.Duration // longest time without an acknowledgement of any key
	unackedKeys       int           // keys without an entry in firstAckByKey
	allKeysAcked      chan struct{} // closed when unackedKeys is 0
}

// Mark starts a measurement now.
func (g *Gaps) Mark() *Mark {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.clock.Now()
	m := &Mark{
		gaps: g, startedAt: now, longestGapByKey: make([]time.Duration, len(g.lastAckByKey)), firstAckByKey: make([]time.Duration, len(g.lastAckByKey)),
		lastAckOfAnyKey: now, unackedKeys: len(g.lastAckByKey), allKeysAcked: make(chan struct{}),
	}
	g.activeMarks[m] = struct{}{}
	return m
}

// recordAck requires the mutex of Gaps.
func (m *Mark) recordAck(key int, before, call, now time.Duration) {
	m.longestGapByKey[key] = max(m.longestGapByKey[key], now-max(before, m.startedAt))
	m.longestOverallGap = max(m.longestOverallGap, now-m.lastAckOfAnyKey)
	m.lastAckOfAnyKey = now
	if m.firstAckByKey[key] == 0 && call >= m.startedAt {
		m.firstAckByKey[key] = now
		m.unackedKeys--
		if m.unackedKeys == 0 {
			close(m.allKeysAcked)
		}
	}
}

// All returns a channel that closes once every key has an acknowledged write that was sent after the mark.
func (m *Mark) All() <-chan struct{} { return m.allKeysAcked }

// GapReport is the result of a Mark.
type GapReport struct {
	Longest time.Duration `json:"longest_ns"`         // longest gap of any key
	Key     int           `json:"key"`                // the key with the longest gap
	Median  time.Duration `json:"median_ns"`          // median over the keys of each key's longest gap
	Overall time.Duration `json:"overall_ns"`         // longest time without an acknowledged write of any key
	First   time.Duration `json:"first_ns,omitempty"` // time from the mark until every key was written again; 0: never
}

// End ends the measurement. Gaps that are still open count up to now.
func (m *Mark) End() GapReport {
	g := m.gaps
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.clock.Now()
	delete(g.activeMarks, m)
	longest := slices.Clone(m.longestGapByKey)
	for key := range longest {
		longest[key] = max(longest[key], now-max(g.lastAckByKey[key], m.startedAt))
	}
	r := GapReport{Overall: max(m.longestOverallGap, now-m.lastAckOfAnyKey)}
	for key, d := range longest {
		if d > r.Longest {
			r.Longest, r.Key = d, key
		}
	}
	if m.unackedKeys == 0 {
		r.First = slices.Max(m.firstAckByKey) - m.startedAt
	}
	r.Median = stats.Median(longest)
	return r
}
