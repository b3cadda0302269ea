package impact

import (
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Times of the periods, in milliseconds.
const (
	marginMillis      = 10_000 // measured before and after an operation
	reportDelayMillis = 500    // after which the heartbeats have brought the requests of an operation's last moment
	minDuringMillis   = 1000   // the rate of a shorter period would be noise
	neverMillis       = math.MaxInt64 / 2

	numPeriods = 3
)

// An account is stored every minStoreInterval while requests fail. Otherwise, the interval grows with the time that
// it covers, so that a long operation adds little to the coordinators' log.
const (
	minStoreInterval    = 2 * time.Second
	maxStoreInterval    = time.Minute
	storeIntervalFactor = 20
)

// bounds are the times at which the periods of an operation begin and end, in Unix milliseconds of the cluster's clock.
type bounds [numPeriods + 1]int64

// boundsOf returns the bounds of each operation. The operations must be sorted by ID. Nodes that join together are one
// change in every view, so each of these joins lasts until the last one ends.
func boundsOf(operations []*kringv1.Operation) []bounds {
	ends := make([]*int64, len(operations))
	joinsEnd := new(int64)
	for i, op := range operations {
		end := op.GetEndedUnixMillis()
		if !state.Ended(op) {
			end = neverMillis
		}
		ends[i] = &end
		if op.GetKind() != state.OpJoin || state.Ended(op) && op.GetState() != state.OpDone {
			continue
		}
		if op.GetStartedUnixMillis() >= *joinsEnd {
			joinsEnd = new(int64)
		}
		*joinsEnd = max(*joinsEnd, end)
		ends[i] = joinsEnd
	}
	all := make([]bounds, len(operations))
	for i, op := range operations {
		start := op.GetStartedUnixMillis()
		end := max(*ends[i]+reportDelayMillis, start+minDuringMillis)
		all[i] = bounds{start - marginMillis, start, end, end + marginMillis}
	}
	return all
}

// period holds the figures of the time before, during or after an operation.
type period struct {
	counts   *counts // nil once the period is closed
	measured time.Duration
	partial  bool
	final    *kringv1.ClientPeriod // set once the period is closed
}

// add adds a slot. The failures of an incomplete slot are certain, but its rate and latency would mislead.
func (p *period) add(s *slot) {
	p.counts.failed += s.failed
	if !s.complete {
		p.partial = true
		return
	}
	p.measured += s.duration
	p.counts.requests += s.requests
	for i, n := range s.latencies {
		p.counts.latencies[i] += n
	}
}

// figures returns the period without its histogram.
func (p *period) figures() *kringv1.ClientPeriod {
	if p.final != nil {
		return p.final
	}
	return &kringv1.ClientPeriod{
		MeasuredMillis: uint64(p.measured.Milliseconds()), Requests: p.counts.requests, Failed: p.counts.failed,
		P99Micros: p.counts.p99Micros(), Partial: p.partial,
	}
}

// markPartial also corrects a closed period. It copies the figures, which the state may share.
func (p *period) markPartial() {
	p.partial = true
	if p.final != nil {
		p.final = proto.CloneOf(p.final)
		p.final.Partial = true
	}
}

func (p *period) close() {
	p.final = p.figures()
	p.final.Closed = true
	p.counts = nil
}

// account holds the periods of one operation that have begun. All but the last one are closed.
type account struct {
	periods []*period

	// What has happened since the account was last stored, at storedAt. hasChanged: a period has closed, or has
	// become partial.
	hasRequests, hasFailures, hasChanged bool
	storedAt                             time.Time
}

// newAccount continues from the stored figures, which may be nil. The recorder knows nothing about the time before
// knownSince, so the periods that were open then are partial.
func newAccount(stored *kringv1.ClientImpact, b bounds, knownSince int64) *account {
	a := &account{}
	for i := range numPeriods {
		var old *kringv1.ClientPeriod
		if i < len(stored.GetPeriods()) {
			old = stored.GetPeriods()[i]
		}
		switch {
		case old.GetClosed():
			a.periods = append(a.periods, &period{final: old})
		case old != nil || b[i] < knownSince:
			measured := time.Duration(old.GetMeasuredMillis()) * time.Millisecond
			a.periods = append(a.periods, &period{counts: storedCounts(old), measured: measured, partial: true})
		}
	}
	return a
}

// add adds a slot to the period in which it ends, and closes the periods before that one.
func (a *account) add(s *slot, b bounds) {
	for i := 0; i < numPeriods && s.endMillis > b[i]; i++ {
		if i == len(a.periods) {
			a.periods = append(a.periods, &period{counts: &counts{}})
		}
		p := a.periods[i]
		if s.gapMillis != 0 && s.gapMillis < b[i+1] && !p.partial {
			p.markPartial()
			a.hasChanged = true
		}
		switch {
		case p.final != nil:
		case s.endMillis > b[i+1]:
			p.partial = p.partial || !s.complete // the silence may have begun in this period
			p.close()
			a.hasChanged = true
		default:
			p.add(s)
			a.hasRequests = a.hasRequests || s.requests > 0
			a.hasFailures = a.hasFailures || s.failed > 0
		}
	}
}

// isDue reports whether the account should be stored now.
func (a *account) isDue(now time.Time) bool {
	if a.hasChanged || len(a.periods) == 0 {
		return a.hasChanged
	}
	interval := minStoreInterval
	if !a.hasFailures {
		measured := a.periods[len(a.periods)-1].measured
		interval = min(max(measured/storeIntervalFactor, minStoreInterval), maxStoreInterval)
	}
	return (a.hasRequests || a.hasFailures) && now.Sub(a.storedAt) >= interval
}

// impact returns the figures. A new leader needs the histograms to continue them.
func (a *account) impact(withHistograms bool) *kringv1.ClientImpact {
	impact := &kringv1.ClientImpact{}
	for _, p := range a.periods {
		figures := p.figures()
		if withHistograms && p.final == nil {
			figures.Latencies = p.counts.histogram()
		}
		impact.Periods = append(impact.Periods, figures)
	}
	return impact
}

// isFinal reports whether all periods are closed.
func isFinal(impact *kringv1.ClientImpact) bool {
	return len(impact.GetPeriods()) == numPeriods && impact.GetPeriods()[numPeriods-1].GetClosed()
}
