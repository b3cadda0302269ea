package bench

import (
	"runtime"
	"sync"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// Event marks a moment of a run, such as the kill of a node.
type Event struct {
	At    float64 `json:"at_seconds"` // since the measured part began; negative in the warm-up
	Label string  `json:"label"`
}

// Second describes the operations that ended in one second of a run. They may have begun earlier.
type Second struct {
	At          float64           `json:"at_seconds"` // end of the second, since the measured part began
	Length      float64           `json:"length_seconds"`
	Operations  uint64            `json:"operations"` // successful operations
	PerSecond   float64           `json:"operations_per_second"`
	ByKind      map[string]uint64 `json:"by_kind,omitempty"`
	P50         float64           `json:"p50_us"` // latency of successful operations of all kinds
	P99         float64           `json:"p99_us"`
	P999        float64           `json:"p999_us"`
	Max         float64           `json:"max_us"`
	Errors      map[string]uint64 `json:"errors,omitempty"` // by kverr name
	Outstanding int               `json:"outstanding"`      // operations in progress at the end of the second
	Late        uint64            `json:"late"`             // slots started more than LateAfter late
	Skipped     uint64            `json:"skipped"`          // slots never started
	Events      []Event           `json:"events,omitempty"` // since the last Second
	// Rate is the rate of an open loop. CutOff and Unsent count the operations that the end of the run found waiting, or not yet sent.
	Rate   float64 `json:"rate,omitempty"`
	CutOff uint64  `json:"cut_off,omitempty"`
	Unsent uint64  `json:"unsent,omitempty"`
	// Moved counts the steps of a rebalance: changes of a partition's copies or primary. MovesLeft counts the copies that must
	// still move.
	Moved     int `json:"partition_changes,omitempty"`
	MovesLeft int `json:"moves_left,omitempty"`
}

// Recorder collects operations and events. Workers are spread over shards, so that they rarely contend for a lock.
type Recorder struct {
	start  time.Time // of the measured part
	shards []shard
	log    *HistogramLog // nil for no log
	rate   float64       // of an open loop

	// mu guards the fields below. It is locked before a shard's lock, never after it.
	mu       sync.Mutex
	lastTick time.Time
	total    counts
	second   counts // keeps its histograms from one tick to the next
	seconds  []Second
	events   []Event
	reported int    // number of events that are already in a Second
	moves    Second // only Moved and MovesLeft, for the next Second
}

type shard struct {
	mu      sync.Mutex
	current *counts
	spare   *counts
	_       [64]byte // keeps the locks of neighbouring shards on separate cache lines
}

// counts holds the totals of operations.
type counts struct {
	latency, service [kindCount]histogram // of successful operations; the Histogram inside is nil until its first use
	failed           histogram            // latency of failed operations
	refused          histogram            // latency of the failed operations that the target has answered
	connecting       histogram            // waits for a connection
	wakeLag          histogram            // how late the generator woke up for slots that it waited for
	errors           map[kverr.Code]uint64
	errorsByKind     [kindCount]map[kverr.Code]uint64
	entries          uint64 // all operations, whatever their fate
	userBytes        uint64 // bytes of keys and values in successful writes
	waiting          uint64
	withheld         uint64
	queued           uint64 // operations that found all connections in use
	exhausted        uint64 // operations for which this machine could open no connection
	late             uint64
	lateBlocked      uint64
	skipped          uint64
}

func newRecorder(start time.Time) *Recorder {
	r := &Recorder{start: start, lastTick: start, shards: make([]shard, min(16, 2*runtime.GOMAXPROCS(0)))}
	for i := range r.shards {
		r.shards[i].current, r.shards[i].spare = new(counts), new(counts)
	}
	return r
}

func (r *Recorder) shard(worker int) *shard { return &r.shards[worker%len(r.shards)] }

func (r *Recorder) record(worker int, e *entry) {
	sh := r.shard(worker)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.current.add(e)
}

// waited records how late the generator started a slot that it had waited for.
func (r *Recorder) waited(worker int, lag time.Duration) {
	sh := r.shard(worker)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	use(&sh.current.wakeLag).record(lag)
}

// late counts a slot that was started late. blocked means that all other workers were busy.
func (r *Recorder) late(worker int, blocked bool) {
	sh := r.shard(worker)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.current.late++
	if blocked {
		sh.current.lateBlocked++
	}
}

// event adds an event at the given time.
func (r *Recorder) event(at time.Time, label string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, Event{At: at.Sub(r.start).Seconds(), Label: label})
}

// tick closes the second that ends now, and adds its counts to the total. It returns false if the second has no length
// and no content. For the last second, scheduled is the number of slots in the run: those without an entry are unsent.
func (r *Recorder) tick(now time.Time, outstanding int, scheduled uint64) (Second, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Before(r.lastTick) { // the run has ended in its warm-up
		now = r.lastTick
	}
	sum := &r.second
	sum.reset()
	for i := range r.shards {
		sh := &r.shards[i]
		sh.mu.Lock()
		sh.current, sh.spare = sh.spare, sh.current
		sh.mu.Unlock()
		sum.merge(sh.spare)
		sh.spare.reset()
	}
	r.total.merge(sum)
	if r.log != nil {
		r.log.interval(r.lastTick, now, sum)
	}
	s := sum.second()
	s.At, s.Length = now.Sub(r.start).Seconds(), now.Sub(r.lastTick).Seconds()
	if s.Length > 0 {
		s.PerSecond = float64(s.Operations) / s.Length
	}
	s.Outstanding, s.Rate = outstanding, r.rate
	s.Unsent += scheduled - min(scheduled, r.total.entries)
	s.Moved, s.MovesLeft, r.moves.Moved = r.moves.Moved, r.moves.MovesLeft, 0
	s.Events = append(s.Events, r.events[r.reported:]...)
	r.reported, r.lastTick = len(r.events), now
	if s.Length == 0 && sum.entries+s.Unsent == 0 && len(s.Events) == 0 {
		return s, false
	}
	r.seconds = append(r.seconds, s)
	return s, true
}

// use returns h, and creates its Histogram at the first use.
func use(h *histogram) histogram {
	if h.Histogram == nil {
		*h = newHistogram()
	}
	return *h
}

func (c *counts) add(e *entry) {
	c.entries++
	if e.connecting > 0 {
		use(&c.connecting).record(e.connecting)
	}
	if e.queued {
		c.queued++
	}
	if e.exhausted {
		c.exhausted++
	}
	switch e.fate {
	case answered:
		use(&c.latency[e.kind]).record(e.latency())
		use(&c.service[e.kind]).record(e.ended.Sub(e.sent))
		c.userBytes += uint64(e.written)
	case failed:
		use(&c.failed).record(e.latency())
		if !e.silent {
			use(&c.refused).record(e.latency())
		}
		addTo(&c.errors, e.code, 1)
		addTo(&c.errorsByKind[e.kind], e.code, 1)
	case waiting:
		c.waiting++
	case skipped:
		c.skipped++
	case withheld:
		c.withheld++
	}
}

func addTo(m *map[kverr.Code]uint64, code kverr.Code, n uint64) {
	if *m == nil {
		*m = make(map[kverr.Code]uint64)
	}
	(*m)[code] += n
}

// mergeHistogram adds the counts of the histogram from to the histogram to.
func mergeHistogram(to *histogram, from histogram) {
	if from.Histogram != nil && from.TotalCount() > 0 {
		use(to).merge(from)
	}
}

func (c *counts) merge(from *counts) {
	for k := range kindCount {
		mergeHistogram(&c.latency[k], from.latency[k])
		mergeHistogram(&c.service[k], from.service[k])
		for code, n := range from.errorsByKind[k] {
			addTo(&c.errorsByKind[k], code, n)
		}
	}
	mergeHistogram(&c.failed, from.failed)
	mergeHistogram(&c.refused, from.refused)
	mergeHistogram(&c.connecting, from.connecting)
	mergeHistogram(&c.wakeLag, from.wakeLag)
	for code, n := range from.errors {
		addTo(&c.errors, code, n)
	}
	c.entries += from.entries
	c.userBytes += from.userBytes
	c.waiting += from.waiting
	c.withheld += from.withheld
	c.queued += from.queued
	c.exhausted += from.exhausted
	c.late += from.late
	c.lateBlocked += from.lateBlocked
	c.skipped += from.skipped
}

// reset sets all counts to zero, and keeps the memory of the histograms.
func (c *counts) reset() {
	old := *c
	*c = counts{latency: old.latency, service: old.service, failed: old.failed, refused: old.refused, connecting: old.connecting, wakeLag: old.wakeLag}
	for k := range kindCount {
		clearHistogram(c.latency[k])
		clearHistogram(c.service[k])
	}
	clearHistogram(c.failed)
	clearHistogram(c.refused)
	clearHistogram(c.connecting)
	clearHistogram(c.wakeLag)
}

func clearHistogram(h histogram) {
	if h.Histogram != nil && h.TotalCount() > 0 {
		h.Reset()
	}
}

// all returns one latency histogram for all kinds.
func (c *counts) all() histogram {
	var all histogram
	for k := range kindCount {
		mergeHistogram(&all, c.latency[k])
	}
	return all
}

func (c *counts) second() Second {
	s := Second{ByKind: make(map[string]uint64), Errors: byName(c.errors), Late: c.late, Skipped: c.skipped, CutOff: c.waiting, Unsent: c.withheld}
	for k := range kindCount {
		if h := c.latency[k]; h.Histogram != nil && h.TotalCount() > 0 {
			s.ByKind[k.String()] = uint64(h.TotalCount())
		}
	}
	sum := c.all().summarize()
	s.Operations, s.P50, s.P99, s.P999, s.Max = sum.Count, sum.P50, sum.P99, sum.P999, sum.Max
	return s
}

func byName(errors map[kverr.Code]uint64) map[string]uint64 {
	named := make(map[string]uint64, len(errors))
	for code, n := range errors {
		named[kverr.Name(code)] += n
	}
	return named
}
