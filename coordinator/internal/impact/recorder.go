// Package impact measures what each operation does to clients: their rate, p99 latency and failures before, during and
// after it.
//
// The leader collects the requests that heartbeats report in short slots, and adds each slot to the operations. From
// time to time, it stores their figures in the replicated state, from which the next leader continues. A period is
// marked as partial if no leader has measured some of it, or a gateway has not reported some of it.
package impact

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	minSlotDuration = 250 * time.Millisecond
	// maxRecentSlots cover the time before an operation, and 5 s for its start to be decided.
	maxRecentSlots = int((marginMillis*time.Millisecond + 5*time.Second) / minSlotDuration)
	// leaderSearchDuration is the time that members need to find a leader that is new, or was silent for as long.
	leaderSearchDuration = 2 * time.Second
)

// slot holds the requests that were reported in a short time.
type slot struct {
	counts
	endMillis int64 // by the cluster's clock, as the times of operations are
	duration  time.Duration
	complete  bool // members have found this leader, and not all gateways are missing
	// gapMillis is the time since which the reports of a gateway are missing; 0: none are. It may precede the slot,
	// because a silence is noticed late.
	gapMillis int64
}

// Recorder holds the leader's figures. The zero value is ready, and is safe for concurrent use.
type Recorder struct {
	mu            sync.Mutex
	pending       counts // reported since slotStart
	slotStart     time.Time
	lastReport    time.Time
	completeSince time.Time
	recent        []*slot             // oldest first
	accounts      map[uint64]*account // by operation, until the state has its final figures or has dropped it
}

// Reset begins a term of leadership.
func (r *Recorder) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = counts{}
	r.slotStart, r.lastReport = time.Time{}, time.Time{}
	r.recent, r.accounts = nil, nil
}

// Observe takes the report of a heartbeat. It may be nil.
func (r *Recorder) Observe(report *kringv1.LatencyCounts, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.slotStart.IsZero() {
		r.slotStart = now
	}
	if now.Sub(r.lastReport) > leaderSearchDuration {
		r.completeSince = now.Add(leaderSearchDuration)
	}
	r.lastReport = now
	r.pending.addReport(report)
}

// Advance ends the current slot if it is due, adds it to the operations, and reports whether it has done so. operations
// are all those of the state, sorted by ID. clusterNow is now by the cluster's clock.
func (r *Recorder) Advance(operations []*kringv1.Operation, gap plan.ReportGap, now, clusterNow time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	// A slot lasts until a heartbeat arrives. Silence says nothing about clients.
	if !r.lastReport.After(r.slotStart) || now.Sub(r.slotStart) < minSlotDuration {
		return false
	}
	newest := &slot{
		counts: r.pending, endMillis: clusterNow.UnixMilli(), duration: now.Sub(r.slotStart),
		complete: !r.slotStart.Before(r.completeSince) && !gap.AllUntil.After(r.slotStart),
	}
	if gap.To.After(r.slotStart) {
		newest.gapMillis = clusterNow.Add(gap.From.Sub(now)).UnixMilli()
	}
	r.pending, r.slotStart = counts{}, now
	r.recent = append(r.recent[max(len(r.recent)+1-maxRecentSlots, 0):], newest)

	accounts := map[uint64]*account{}
	for i, b := range boundsOf(operations) {
		op := operations[i]
		a := r.accounts[op.GetId()]
		if a == nil {
			a = r.openAccount(op, b)
		} else {
			a.add(newest, b)
		}
		if a != nil && !isFinal(op.GetClients()) {
			accounts[op.GetId()] = a
		}
	}
	r.accounts = accounts
	return true
}

// openAccount returns the stored figures of op together with the recent slots, or nil if there is nothing to add. The
// caller must hold mu.
func (r *Recorder) openAccount(op *kringv1.Operation, b bounds) *account {
	knownSince := int64(math.MaxInt64)
	if len(r.recent) > 0 {
		knownSince = r.recent[0].endMillis - r.recent[0].duration.Milliseconds()
	}
	if isFinal(op.GetClients()) || op.GetClients() == nil && b[numPeriods] < knownSince {
		return nil
	}
	a := newAccount(op.GetClients(), b, knownSince)
	for _, s := range r.recent {
		a.add(s, b)
	}
	return a
}

// Store passes the figures that are due to propose, if there are any. If that fails, they stay due. Only the goroutine
// that calls Advance may call it.
func (r *Recorder) Store(now time.Time, propose func(*kringv1.RecordImpactCommand) error) error {
	cmd := r.dueFigures(now)
	if len(cmd.GetEntries()) == 0 {
		return nil
	}
	if err := propose(cmd); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, entry := range cmd.GetEntries() {
		a := r.accounts[entry.GetOperationId()]
		*a = account{periods: a.periods, storedAt: now}
	}
	return nil
}

func (r *Recorder) dueFigures(now time.Time) *kringv1.RecordImpactCommand {
	r.mu.Lock()
	defer r.mu.Unlock()
	cmd := &kringv1.RecordImpactCommand{}
	for _, id := range slices.Sorted(maps.Keys(r.accounts)) {
		if a := r.accounts[id]; a.isDue(now) {
			entry := &kringv1.RecordImpactCommand_Entry{OperationId: id, Clients: a.impact(true)}
			cmd.Entries = append(cmd.Entries, entry)
		}
	}
	return cmd
}

// WithFigures returns op with the newest figures. It does not modify op.
func (r *Recorder) WithFigures(op *kringv1.Operation) *kringv1.Operation {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.accounts[op.GetId()]
	if a == nil { // the operation or the leader is newer than the last slot
		a = r.openAccount(op, boundsOf([]*kringv1.Operation{op})[0])
	}
	if a == nil {
		return op
	}
	shown := proto.CloneOf(op)
	shown.Clients = a.impact(false)
	return shown
}
