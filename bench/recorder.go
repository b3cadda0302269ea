package bench

import (
	"runtime"
	"sync"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// Event marks a moment of a run, such as the kill of a node.
type Event struct {
	At    float64 `json:"at_seconds"` // time since the measured part began; negative in the warm-up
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
	Errors      map[string]uint64 `json:"errors,omitempty"` // counts by kverr name
	Outstanding int               `json:"outstanding"`      // operations in progress at the end of the second
	Late        uint64            `json:"late"`             // slots started more than LateAfter late
	Skipped     uint64            `json:"skipped"`          // slots never started
	Events      []Event           `json:"events,omitempty"` // events since the last Second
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
	measureStart  time.Time
	shards        []shard
	histogramLog  *HistogramLog // nil for no log
	scheduledRate func(from, to time.Time) float64

	// mu guards the fields below. It is locked before a shard's lock, never after it.
	mu             sync.Mutex
	lastTick       time.Time
	total          opStats
	tickCounts     opStats // keeps its histograms from one tick to the next
	seconds        []Second
	details        []secondDetail // one for each of seconds
	detailErr      error
	events         []Event
	reportedEvents int    // number of events that are already in a Second
	moveProgress   Second // only Moved and MovesLeft, for the next Second
}

type shard struct {
	mu      sync.Mutex
	current *opStats
	spare   *opStats
	_       [64]byte // keeps the locks of neighbouring shards on separate cache lines
}

// opStats holds the totals of operations.
type opStats struct {
	// Successful operations only; the Histogram inside is nil until its first use.
	latency, serviceTime [kindCount]histogram
	failedLatency        histogram
	refusedLatency       histogram // latency of the failed operations that the target has answered
	connectionWait       histogram
	wakeLag              histogram // how late the generator woke up for slots that it waited for
	errors               map[kverr.Code]uint64
	errorsByKind         [kindCount]map[kverr.Code]uint64
	totalOps             uint64            // all operations, whatever their outcome
	userBytes            uint64            // bytes of keys and values in successful writes
	read                 valueSizes        // of the values that successful operations returned
	misses, conflicts    [kindCount]uint64 // see opResult
	interruptedOps       uint64
	interruptedUnsentOps uint64
	queuedForConnOps     uint64 // operations that found all connections in use
	outOfSocketsOps      uint64 // operations for which this machine could open no connection
	lateOps              uint64
	lateBlockedOps       uint64
	skippedOps           uint64
	stall                stall
}

func newRecorder(start time.Time) *Recorder {
	r := &Recorder{measureStart: start, lastTick: start, shards: make([]shard, min(16, 2*runtime.GOMAXPROCS(0)))}
	r.scheduledRate = func(_, _ time.Time) float64 { return 0 }
	for i := range r.shards {
		r.shards[i].current, r.shards[i].spare = new(opStats), new(opStats)
	}
	return r
}

func (r *Recorder) shard(worker int) *shard { return &r.shards[worker%len(r.shards)] }

func (r *Recorder) record(worker int, e *opRecord) {
	sh := r.shard(worker)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.current.add(e)
}

// recordWakeLag records how late the generator started a slot that it had waited for.
func (r *Recorder) recordWakeLag(worker int, lag time.Duration) {
	sh := r.shard(worker)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	ensureHistogram(&sh.current.wakeLag).record(lag)
}

// recordLateStart counts a slot that was started late. blocked means that all other workers were busy.
func (r *Recorder) recordLateStart(worker int, blocked bool) {
	sh := r.shard(worker)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.current.lateOps++
	if blocked {
		sh.current.lateBlockedOps++
	}
}

// recordEvent adds an event at the given time.
func (r *Recorder) recordEvent(at time.Time, label string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, Event{At: at.Sub(r.measureStart).Seconds(), Label: label})
}

// finishSecond closes the second that ends now, and adds its counts to the total. It drops a second that has
// no length and no content. For the last second, scheduled is the number of slots in the run: those without an entry
// are unsent.
func (r *Recorder) finishSecond(now time.Time, outstanding int, scheduled uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Before(r.lastTick) { // the run has ended in its warm-up
		now = r.lastTick
	}
	sum := &r.tickCounts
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
	if r.histogramLog != nil {
		r.histogramLog.writeInterval(r.lastTick, now, sum)
	}
	s := sum.summarizeSecond()
	s.At, s.Length = now.Sub(r.measureStart).Seconds(), now.Sub(r.lastTick).Seconds()
	if s.Length > 0 {
		s.PerSecond = float64(s.Operations) / s.Length
	}
	s.Outstanding, s.Rate = outstanding, r.scheduledRate(r.lastTick, now)
	s.Unsent += scheduled - min(scheduled, r.total.totalOps)
	s.Moved, s.MovesLeft, r.moveProgress.Moved = r.moveProgress.Moved, r.moveProgress.MovesLeft, 0
	s.Events = append(s.Events, r.events[r.reportedEvents:]...)
	r.reportedEvents, r.lastTick = len(r.events), now
	if s.Length == 0 && sum.totalOps+s.Unsent == 0 && len(s.Events) == 0 {
		return
	}
	r.seconds = append(r.seconds, s)
	r.keepDetail(sum)
}

// ensureHistogram returns h, and creates its Histogram at the first use.
func ensureHistogram(h *histogram) histogram {
	if h.Histogram == nil {
		*h = newHistogram()
	}
	return *h
}

func (o *opStats) add(e *opRecord) {
	o.totalOps++
	o.stall.merge(stallOf(e))
	if e.connectionWait > 0 {
		ensureHistogram(&o.connectionWait).record(e.connectionWait)
	}
	if e.queuedForConn {
		o.queuedForConnOps++
	}
	if e.outOfSockets {
		o.outOfSocketsOps++
	}
	switch e.outcome {
	case outcomeAnswered:
		ensureHistogram(&o.latency[e.kind]).record(e.latency())
		ensureHistogram(&o.serviceTime[e.kind]).record(e.endedAt.Sub(e.sentAt))
		o.userBytes += uint64(e.writtenBytes)
		o.read.merge(e.read)
		if e.missed {
			o.misses[e.kind]++
		}
		if e.conflict {
			o.conflicts[e.kind]++
		}
	case outcomeFailed:
		ensureHistogram(&o.failedLatency).record(e.latency())
		if !e.unanswered {
			ensureHistogram(&o.refusedLatency).record(e.latency())
		}
		addErrorCount(&o.errors, e.code, 1)
		addErrorCount(&o.errorsByKind[e.kind], e.code, 1)
	case outcomeInterrupted:
		o.interruptedOps++
	case outcomeSkipped:
		o.skippedOps++
	case outcomeInterruptedUnsent:
		o.interruptedUnsentOps++
	}
}

func addErrorCount(m *map[kverr.Code]uint64, code kverr.Code, n uint64) {
	if *m == nil {
		*m = make(map[kverr.Code]uint64)
	}
	(*m)[code] += n
}

// mergeHistogram adds the counts of the histogram from to the histogram to.
func mergeHistogram(to *histogram, from histogram) {
	if from.Histogram != nil && from.TotalCount() > 0 {
		ensureHistogram(to).merge(from)
	}
}

func (o *opStats) merge(from *opStats) {
	for k := range kindCount {
		mergeHistogram(&o.latency[k], from.latency[k])
		mergeHistogram(&o.serviceTime[k], from.serviceTime[k])
		o.misses[k] += from.misses[k]
		o.conflicts[k] += from.conflicts[k]
		for code, n := range from.errorsByKind[k] {
			addErrorCount(&o.errorsByKind[k], code, n)
		}
	}
	mergeHistogram(&o.failedLatency, from.failedLatency)
	mergeHistogram(&o.refusedLatency, from.refusedLatency)
	mergeHistogram(&o.connectionWait, from.connectionWait)
	mergeHistogram(&o.wakeLag, from.wakeLag)
	for code, n := range from.errors {
		addErrorCount(&o.errors, code, n)
	}
	o.totalOps += from.totalOps
	o.userBytes += from.userBytes
	o.read.merge(from.read)
	o.interruptedOps += from.interruptedOps
	o.interruptedUnsentOps += from.interruptedUnsentOps
	o.queuedForConnOps += from.queuedForConnOps
	o.outOfSocketsOps += from.outOfSocketsOps
	o.lateOps += from.lateOps
	o.lateBlockedOps += from.lateBlockedOps
	o.skippedOps += from.skippedOps
	o.stall.merge(from.stall)
}

// reset sets all counts to zero, and keeps the memory of the histograms.
func (o *opStats) reset() {
	old := *o
	*o = opStats{latency: old.latency, serviceTime: old.serviceTime, failedLatency: old.failedLatency, refusedLatency: old.refusedLatency, connectionWait: old.connectionWait, wakeLag: old.wakeLag}
	for k := range kindCount {
		clearHistogram(o.latency[k])
		clearHistogram(o.serviceTime[k])
	}
	clearHistogram(o.failedLatency)
	clearHistogram(o.refusedLatency)
	clearHistogram(o.connectionWait)
	clearHistogram(o.wakeLag)
}

func clearHistogram(h histogram) {
	if h.Histogram != nil && h.TotalCount() > 0 {
		h.Reset()
	}
}

// mergedLatency returns one latency histogram for all kinds.
func (o *opStats) mergedLatency() histogram {
	var all histogram
	for k := range kindCount {
		mergeHistogram(&all, o.latency[k])
	}
	return all
}

func (o *opStats) summarizeSecond() Second {
	s := Second{ByKind: make(map[string]uint64), Errors: errorCountsByName(o.errors), Late: o.lateOps, Skipped: o.skippedOps, CutOff: o.interruptedOps, Unsent: o.interruptedUnsentOps}
	for k := range kindCount {
		if h := o.latency[k]; h.Histogram != nil && h.TotalCount() > 0 {
			s.ByKind[k.String()] = uint64(h.TotalCount())
		}
	}
	sum := o.mergedLatency().summarize()
	s.Operations, s.P50, s.P99, s.P999, s.Max = sum.Count, sum.P50, sum.P99, sum.P999, sum.Max
	return s
}

func errorCountsByName(errors map[kverr.Code]uint64) map[string]uint64 {
	named := make(map[string]uint64, len(errors))
	for code, n := range errors {
		named[kverr.Name(code)] += n
	}
	return named
}
