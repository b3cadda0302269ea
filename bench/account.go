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
	// heldShare is the share of its operations that an open loop must get answered in time.
	heldShare = 0.98
	// hangsAfter is how much longer than the median an operation must have waited to count as hanging.
	hangsAfter = time.Second
	// lastMoment bounds the time before the end in which the generator may leave operations unsent with any target.
	lastMoment = 100 * time.Millisecond
	// longestOpening bounds the opening: the first tenth of the measured part, which shows the usual latency.
	longestOpening = time.Second
	// openingParts divides the planned opening, because an interruption can shorten the run and so the opening.
	openingParts = 10
)

// fate is how an operation has ended.
type fate uint8

const (
	answered fate = iota
	failed
	waiting  // sent, and cut off by an interruption
	skipped  // never sent, because it was too late or got no connection
	withheld // never sent, because an interruption came while it waited for a connection
)

// entry is one operation in the account.
type entry struct {
	kind             Kind
	fate             fate
	due, sent, ended time.Time
	code             kverr.Code // of a failed operation
	written          int        // bytes of key and value, for a write
	wire
}

func (e *entry) latency() time.Duration { return e.ended.Sub(e.due) }

// period holds the borders of a run.
type period struct {
	begin time.Time     // of the warm-up
	start time.Time     // of the measured part
	end   time.Time     // of the measured part; zero if none is planned
	part  time.Duration // of the planned opening
}

func newPeriod(begin time.Time, warmUp, duration time.Duration) period {
	p := period{begin: begin, start: begin.Add(warmUp), part: longestOpening / openingParts}
	if duration > 0 {
		p.end, p.part = p.start.Add(duration), max(1, min(p.part, duration/10/openingParts))
	}
	return p
}

func (p *period) measures(due time.Time) bool { return !due.Before(p.start) }

func (p *period) over(t time.Time) bool { return !p.end.IsZero() && !t.Before(p.end) }

// tally is what one worker knows about the borders of the run. The Recorder has the rest of the account.
type tally struct {
	arrived    uint64                      // answers that came in the measured part, also for operations of the warm-up
	shortest   time.Duration               // latency of the fastest answer
	opening    [openingParts]time.Duration // highest latency in each part
	lastAnswer time.Time
	// open has the operations that were in progress at the end. A worker has at most one.
	open []entry
}

func (t *tally) add(p *period, e *entry) {
	if e.fate == waiting || e.fate == withheld || e.fate == answered && p.over(e.ended) {
		t.open = append(t.open, *e)
	}
	if e.fate != answered {
		return
	}
	latency := e.latency()
	if t.lastAnswer.IsZero() || latency < t.shortest {
		t.shortest = latency
	}
	t.lastAnswer = e.ended
	if !e.ended.Before(p.start) && !p.over(e.ended) {
		t.arrived++
	}
	// A run cannot tell a latency above half its length from an outage.
	if since := e.due.Sub(p.start); since >= 0 && since < openingParts*p.part && (p.end.IsZero() || latency <= p.end.Sub(p.start)/2) {
		t.opening[since/p.part] = max(t.opening[since/p.part], latency-e.connecting) // only the first operations connect
	}
}

func (t *tally) merge(from *tally) {
	if !from.lastAnswer.IsZero() && (t.lastAnswer.IsZero() || from.shortest < t.shortest) {
		t.shortest = from.shortest
	}
	if from.lastAnswer.After(t.lastAnswer) {
		t.lastAnswer = from.lastAnswer
	}
	for i, latency := range from.opening {
		t.opening[i] = max(t.opening[i], latency)
	}
	t.arrived, t.open = t.arrived+from.arrived, append(t.open, from.open...)
}

// books holds all that is known when the last worker has ended.
type books struct {
	period
	tally
	total     *counts
	rate      float64   // of an open loop
	until     time.Time // no operation was due from then on: the planned end, or an earlier one
	cut       time.Time // of the interruption; zero if there was none
	counted   bool      // Config.Operations has ended the run
	scheduled uint64    // slots of an open loop before until
	lastSlots uint64    // those of them in the last moment

	usual time.Duration // highest latency in the opening; set by settle
}

func (b *books) length() time.Duration { return max(0, b.until.Sub(b.start)) }

// tolerance is the growth of the latency that a backlog within heldShare causes.
func (b *books) tolerance() time.Duration {
	return time.Duration((1 - heldShare) * float64(b.length()))
}

// settle returns the account and the rate of answers.
func (b *books) settle() (a *Account, rate float64) {
	t, answers := b.total, b.total.all()
	parts := max(1, min(b.length()/10/b.part, openingParts))
	b.usual = min(slices.Max(b.opening[:parts]), b.length()/2)
	a = &Account{Answered: uint64(answers.count()), Failed: uint64(t.failed.count()), Waiting: t.waiting}
	left := b.left()
	a.Unsent, a.Dropped = t.skipped+t.withheld+left, t.skipped
	if left > b.lastSlots {
		a.Dropped += left
	}
	a.Due = a.Answered + a.Failed + a.Waiting + a.Unsent

	timed := histogram{} // all operations but the Unanswered
	mergeHistogram(&timed, answers)
	mergeHistogram(&timed, t.refused)
	hangs := answers.at(0.5) + hangsAfter
	undecided := b.settleOpen(a, hangs, &timed)
	a.Unanswered = a.Hanging + a.Dropped + a.Failed - uint64(t.refused.count())
	if rank := rankOf(0.99, timed.count()+int64(a.Unanswered)); a.Answered > 0 && rank <= timed.count() {
		p99 := micros(int64(max(answers.at(0.99), timed.atRank(rank))))
		a.P99 = &p99
	}
	if silence := min(b.cut.Sub(b.lastAnswer), b.cut.Sub(b.begin)); a.Hanging > 0 && silence > hangsAfter {
		a.Outage = silence.Seconds()
	}

	rate = b.arrivals()
	switch inTime := float64(a.Answered-a.Behind) / float64(max(1, a.Due-undecided)); {
	case b.rate == 0:
	case b.counted:
		a.Held = rate >= heldShare*b.rate
	case inTime >= heldShare:
		a.Held, rate = true, inTime*b.rate
	}
	return a, rate
}

// left returns the number of slots that no worker has reached.
func (b *books) left() uint64 { return b.scheduled - min(b.scheduled, b.total.entries) }

// settleOpen judges the operations that were in progress at the end. It returns how many say nothing about the rate, because
// an interruption came within their usual latency.
func (b *books) settleOpen(a *Account, hangs time.Duration, timed *histogram) (undecided uint64) {
	for i := range b.open {
		e := &b.open[i]
		switch latency := e.latency(); {
		case !b.measures(e.due):
		case e.fate == answered:
			if latency > b.usual+b.tolerance() {
				a.Behind++
			}
		case latency > hangs && e.fate == waiting:
			a.Hanging++
		case latency > hangs:
			a.Dropped++
		default:
			use(timed).record(latency)
			if latency <= b.usual {
				undecided++
			}
		}
	}
	return undecided
}

// arrivals returns the answers a second that came in the measured part. No answer can come before the shortest latency has
// passed. So unless the warm-up covers that time, the count begins and ends that much later.
func (b *books) arrivals() float64 {
	from := b.begin.Add(min(b.shortest, b.usual))
	if b.counted || from.Before(b.start) {
		from = b.start
	}
	to := from.Add(b.length())
	if !b.cut.IsZero() && b.cut.Before(to) {
		to = b.cut
	}
	n := b.arrived
	for i := range b.open {
		if e := &b.open[i]; e.fate == answered && e.ended.Before(to) {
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

// lost returns the number of operations that count as failures for a threshold or a comparison.
func (r *Result) lost() uint64 {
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
