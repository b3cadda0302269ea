package plan

import (
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// emptyCopyBytes is what the percentage of an operation adds to the size of each copy (api.Operation.Fraction).
const emptyCopyBytes = 4 << 10

// isBehind reports whether a shows less progress than other, by its percentage or by its part of the copies.
func (a *account) isBehind(other *account) bool {
	percent := func(of *account, weight func(Share) float64) float64 {
		return math.Round(100 * weight(of.arrived) / max(weight(of.total()), 1))
	}
	bytes := func(s Share) float64 { return float64(s.Bytes) + float64(s.Copies)*emptyCopyBytes }
	copies := func(s Share) float64 { return float64(s.Copies) }
	hasSizes := !a.isEstimate && !other.isEstimate
	return hasSizes && percent(a, bytes) < percent(other, bytes) || percent(a, copies) < percent(other, copies)
}

// progressPeaks has the account of each open operation at the highest progress that this leader has reported.
type progressPeaks struct {
	mu          sync.Mutex
	byOperation map[uint64]account
}

// record returns the peak of an operation, which may be a itself. It forgets operations that are not open.
func (p *progressPeaks) record(id uint64, a *account, open []*kringv1.Operation) account {
	p.mu.Lock()
	defer p.mu.Unlock()
	peak, known := p.byOperation[id]
	if !known {
		maps.DeleteFunc(p.byOperation, func(kept uint64, _ account) bool {
			return !slices.ContainsFunc(open, func(op *kringv1.Operation) bool { return op.GetId() == kept })
		})
	}
	if !a.isBehind(&peak) {
		peak, p.byOperation[id] = *a, *a
	}
	return peak
}

// setbackMessage returns why the progress of op is lower than it has been, or may differ from it, or "".
func (l *Remaining) setbackMessage(op *kringv1.Operation, a *account) string {
	peak := *a
	if l.peaks != nil && l.planVersion > 0 { // a new leader has only estimates until its first plan
		peak = l.peaks.record(op.GetId(), a, l.Control.Open)
	}
	lost, more := max(a.lost, int(peak.arrived.minus(a.arrived).Copies)), a.total().minus(peak.total()).Copies
	switch {
	case lost > 0:
		return "progress fell: " + wording.Plural(lost, "copy") + " had arrived, and then fell out of sync"
	case !a.isBehind(&peak) && a.isEstimate && a.arrived.Bytes > 0:
		return "progress is an estimate: the new leading coordinator has not measured the copies yet"
	case !a.isBehind(&peak):
		return ""
	case more > 0:
		return "progress fell: the target has changed, and needs " + wording.Plural(int(more), "copy") + " more"
	}
	return "progress fell: the remaining copies are larger than estimated"
}
