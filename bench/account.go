package bench

import (
	"slices"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// Account says how each operation ended that was due in the measured part. Answered, Failed, Waiting and Unsent add up to
// Due. The rate, the verdict and the thresholds of a run derive from it.
type Account struct {
	Due      uint64 `json:"due"`
	Answered uint64 `json:"answered"`
	Failed   uint64 `json:"failed"`
	Waiting  uint64 `json:"waiting"` // sent, and in progress when the run was interrupted
	Unsent   uint64 `json:"unsent"`

	// Behind counts the Answered that came after the end, with a latency that had grown during the run.
	Behind uint64 `json:"behind"`
	// Hanging counts the Waiting that had waited a second longer than the median latency.
	Hanging uint64 `json:"hanging"`
	// Dropped counts the Unsent, except for a backlog that began in the last moment.
	Dropped uint64 `json:"dropped"`
	// Unanswered counts the Hanging, the Dropped, and the Failed that timed out or lost their connection.
	Unanswered uint64 `json:"unanswered"`

	// P99 is the p99 of all operations, where the Unanswered are the slowest. It is never below the p99 of the Answered. It is
	// null if none was answered, or if the Unanswered reach it.
	P99 *float64 `json:"p99_us"`
	// Held is true if an open loop kept up: 98% of its operations were answered, and not Behind.
	Held bool `json:"held"`
	// Outage is the time without any answer before an interruption. It is 0 unless operations hang.
	Outage float64 `json:"outage_seconds,omitempty"`
}

const (
	// minInTimeShare is the share of its operations that an open loop must get answered in time.
	minInTimeShare = 0.98
	// hangThreshold is how much longer than the median an operation must have waited to count as hanging.
	hangThreshold = time.Second
	// maxUnsentGracePeriod bounds the time before the end in which the generator may leave operations unsent with any
	// target.
	maxUnsentGracePeriod = 100 * time.Millisecond
	// maxBaselineDuration bounds the baseline period: the first tenth of the measured part, which shows the usual
	// latency.
	maxBaselineDuration = time.Second
	// baselineBuckets divides the planned baseline period, because an interruption can shorten the run and that period.
	baselineBuckets = 10
)

type opOutcome uint8

const (
	outcomeAnswered opOutcome = iota
	outcomeFailed
	outcomeInterrupted       // sent, and cut off by an interruption
	outcomeSkipped           // never sent, because it was too late or got no connection
	outcomeInterruptedUnsent // never sent, because an interruption came while it waited for a connection
)

// opRecord is one operation in the account.
type opRecord struct {
	kind                         Kind
	outcome                      opOutcome
	scheduledAt, sentAt, endedAt time.Time
	code                         kverr.Code // set if the operation failed
	writtenBytes                 int        // bytes of key and value, for a write
	read                         valueSizes
	missed, conflict             bool // see opResult
	connTrace
}

func (r *opRecord) latency() time.Duration { return r.endedAt.Sub(r.scheduledAt) }

// runPeriod holds the borders of a run.
type runPeriod struct {
	warmUpStart         time.Time
	measureStart        time.Time
	measureEnd          time.Time // zero if no end is planned
	baselineBucketWidth time.Duration
}

func newRunPeriod(begin time.Time, warmUp, duration time.Duration) runPeriod {
	p := runPeriod{warmUpStart: begin, measureStart: begin.Add(warmUp), baselineBucketWidth: maxBaselineDuration / baselineBuckets}
	if duration > 0 {
		p.measureEnd, p.baselineBucketWidth = p.measureStart.Add(duration), max(1, min(p.baselineBucketWidth, duration/10/baselineBuckets))
	}
	return p
}

func (p *runPeriod) isAfterWarmUp(due time.Time) bool { return !due.Before(p.measureStart) }

func (p *runPeriod) hasEnded(t time.Time) bool {
	return !p.measureEnd.IsZero() && !t.Before(p.measureEnd)
}

// workerStats is what one worker knows about the borders of the run. The Recorder has the rest of the account.
type workerStats struct {
	measuredAnswers      uint64 // answers that came in the measured part, also for operations of the warm-up
	minLatency           time.Duration
	baselineMaxLatencies [baselineBuckets]time.Duration
	lastAnswerAt         time.Time
	// inFlightAtEnd has the operations that were in progress at the end. A worker has at most one.
	inFlightAtEnd []opRecord
}

func (s *workerStats) add(p *runPeriod, e *opRecord) {
	if e.outcome == outcomeInterrupted || e.outcome == outcomeInterruptedUnsent || e.outcome == outcomeAnswered && p.hasEnded(e.endedAt) {
		s.inFlightAtEnd = append(s.inFlightAtEnd, *e)
	}
	if e.outcome != outcomeAnswered {
		return
	}
	latency := e.latency()
	if s.lastAnswerAt.IsZero() || latency < s.minLatency {
		s.minLatency = latency
	}
	s.lastAnswerAt = e.endedAt
	if !e.endedAt.Before(p.measureStart) && !p.hasEnded(e.endedAt) {
		s.measuredAnswers++
	}
	// A run cannot tell a latency above half its length from an outage.
	if since := e.scheduledAt.Sub(p.measureStart); since >= 0 && since < baselineBuckets*p.baselineBucketWidth && (p.measureEnd.IsZero() || latency <= p.measureEnd.Sub(p.measureStart)/2) {
		s.baselineMaxLatencies[since/p.baselineBucketWidth] = max(s.baselineMaxLatencies[since/p.baselineBucketWidth], latency-e.connectionWait) // only the first operations connect
	}
}

func (s *workerStats) merge(from *workerStats) {
	if !from.lastAnswerAt.IsZero() && (s.lastAnswerAt.IsZero() || from.minLatency < s.minLatency) {
		s.minLatency = from.minLatency
	}
	if from.lastAnswerAt.After(s.lastAnswerAt) {
		s.lastAnswerAt = from.lastAnswerAt
	}
	for i, latency := range from.baselineMaxLatencies {
		s.baselineMaxLatencies[i] = max(s.baselineMaxLatencies[i], latency)
	}
	s.measuredAnswers, s.inFlightAtEnd = s.measuredAnswers+from.measuredAnswers, append(s.inFlightAtEnd, from.inFlightAtEnd...)
}

// runTotals holds all that is known when the last worker has ended.
type runTotals struct {
	runPeriod
	workerStats
	total            *opStats
	targetRate       float64   // 0 in a closed loop
	scheduleEnd      time.Time // no operation was due from then on: the planned end, or an earlier one
	interruptedAt    time.Time // zero if the run was not interrupted
	nextDueAt        time.Time // first slot of an open loop after the last answer
	reachedOpLimit   bool      // Config.Operations has ended the run
	scheduledOps     uint64    // slots of an open loop before scheduleEnd
	opsInGracePeriod uint64    // scheduledOps that were due just before scheduleEnd

	baselineLatency time.Duration // highest latency in the baseline period; set by computeAccount
}

func (r *runTotals) measuredDuration() time.Duration {
	return max(0, r.scheduleEnd.Sub(r.measureStart))
}

// latencyGrowthTolerance is the growth of the latency that a backlog within minInTimeShare causes.
func (r *runTotals) latencyGrowthTolerance() time.Duration {
	return time.Duration((1 - minInTimeShare) * float64(r.measuredDuration()))
}

// computeAccount returns the account and the rate of answers.
func (r *runTotals) computeAccount() (a *Account, rate float64) {
	t, answers := r.total, r.total.mergedLatency()
	parts := max(1, min(r.measuredDuration()/10/r.baselineBucketWidth, baselineBuckets))
	r.baselineLatency = min(slices.Max(r.baselineMaxLatencies[:parts]), r.measuredDuration()/2)
	a = &Account{Answered: uint64(answers.count()), Failed: uint64(t.failedLatency.count()), Waiting: t.interruptedOps}
	left := r.unstartedOps()
	a.Unsent, a.Dropped = t.skippedOps+t.interruptedUnsentOps+left, t.skippedOps
	if left > r.opsInGracePeriod {
		a.Dropped += left
	}
	a.Due = a.Answered + a.Failed + a.Waiting + a.Unsent

	timed := histogram{} // all operations but the Unanswered
	mergeHistogram(&timed, answers)
	mergeHistogram(&timed, t.refusedLatency)
	hangs := answers.atQuantile(0.5) + hangThreshold
	undecided := r.classifyInFlight(a, hangs, &timed)
	a.Unanswered = a.Hanging + a.Dropped + a.Failed - uint64(t.refusedLatency.count())
	if rank := rankOf(0.99, timed.count()+int64(a.Unanswered)); a.Answered > 0 && rank <= timed.count() {
		p99 := nanosToMicros(int64(max(answers.atQuantile(0.99), timed.atRank(rank))))
		a.P99 = &p99
	}
	if silence := r.silence(); a.Hanging > 0 && silence > hangThreshold {
		a.Outage = silence.Seconds()
	}

	rate = r.answerRate()
	switch inTime := float64(a.Answered-a.Behind) / float64(max(1, a.Due-undecided)); {
	case r.targetRate == 0: // a closed loop, or an interruption in a first stage that pauses
	case r.reachedOpLimit:
		a.Held = rate >= minInTimeShare*r.targetRate
	case inTime >= minInTimeShare:
		a.Held, rate = true, inTime*r.targetRate
	}
	return a, rate
}

// silence returns for how long operations had waited without any answer at the interruption. The time in which none
// was due, as in a pause between stages, does not count.
func (r *runTotals) silence() time.Duration {
	since := r.nextDueAt
	for i := range r.inFlightAtEnd {
		if due := r.inFlightAtEnd[i].scheduledAt; due.Before(since) {
			since = due
		}
	}
	return r.interruptedAt.Sub(latest(since, latest(r.lastAnswerAt, r.warmUpStart)))
}

// unstartedOps returns the number of slots that no worker has reached.
func (r *runTotals) unstartedOps() uint64 {
	return r.scheduledOps - min(r.scheduledOps, r.total.totalOps)
}

// classifyInFlight classifies the operations that were in progress at the end. It returns how many say nothing about
// the rate, because an interruption came within their usual latency.
func (r *runTotals) classifyInFlight(a *Account, hangs time.Duration, timed *histogram) (undecided uint64) {
	for i := range r.inFlightAtEnd {
		e := &r.inFlightAtEnd[i]
		switch latency := e.latency(); {
		case !r.isAfterWarmUp(e.scheduledAt):
		case e.outcome == outcomeAnswered:
			if latency > r.baselineLatency+r.latencyGrowthTolerance() {
				a.Behind++
			}
		case latency > hangs && e.outcome == outcomeInterrupted:
			a.Hanging++
		case latency > hangs:
			a.Dropped++
		default:
			ensureHistogram(timed).record(latency)
			if latency <= r.baselineLatency {
				undecided++
			}
		}
	}
	return undecided
}

// answerRate returns the answers a second that came in the measured part. No answer can come before the shortest
// latency has passed. So unless the warm-up covers that time, the count begins and ends that much later.
func (r *runTotals) answerRate() float64 {
	from := r.warmUpStart.Add(min(r.minLatency, r.baselineLatency))
	if r.reachedOpLimit || from.Before(r.measureStart) {
		from = r.measureStart
	}
	to := from.Add(r.measuredDuration())
	if !r.interruptedAt.IsZero() && r.interruptedAt.Before(to) {
		to = r.interruptedAt
	}
	n := r.measuredAnswers
	for i := range r.inFlightAtEnd {
		if e := &r.inFlightAtEnd[i]; e.outcome == outcomeAnswered && e.endedAt.Before(to) {
			n++
		}
	}
	if !to.After(from) {
		return 0
	}
	return float64(n) / to.Sub(from).Seconds()
}

// Dropped returns the number of operations that count as never sent: see Account.Dropped. The results of earlier releases have no
// Account.
func (r *Result) Dropped() uint64 {
	if r.Account == nil {
		return r.Generator.Skipped + r.Generator.Unsent
	}
	return r.Account.Dropped
}

// failedOrMissingOps returns the number of operations that count as failures for a threshold or a comparison.
func (r *Result) failedOrMissingOps() uint64 {
	if a := r.Account; a != nil {
		return a.Failed + a.Hanging + a.Dropped
	}
	return r.Failed + r.Dropped()
}

// p99 returns the p99 of all operations in microseconds, or false if too few were answered.
func (r *Result) p99() (float64, bool) {
	switch a := r.Account; {
	case a == nil:
		return r.Latency.P99, r.Operations > 0
	case a.P99 == nil:
		return 0, false
	default:
		return *a.P99, true
	}
}
