package client

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// A gateway's listings share a budget for the answers of nodes. The less of it is free, the smaller are the answers
// that a listing asks for. A value that exceeds an answer stays at its node until the listing reaches its key.

const (
	unchargedScanBytes = 32 << 10 // size of one answer of each node together; they are not charged
	minAnswerBytes     = 2 << 10
	scanItemBytes      = 128 // a decoded item without its key and value

	// One answer of each node takes this part of the free budget. Pages take more, because only a few costly ones run at
	// a time, and no slow reader can make them keep their answers.
	scanBudgetDivisor, pageBudgetDivisor = 8, 3
)

// scanMemory is what a scan holds of that budget.
type scanMemory struct {
	budget        *admission.Budget // nil: the scan is not charged
	caller        admission.Caller
	nodeCount     int
	budgetDivisor int // scanBudgetDivisor or pageBudgetDivisor
	chargedBytes  atomic.Int64
}

// attachMemoryBudget makes the scan use the budget of ctx, if it has one. The caller must call release after the scan's last read.
func (s *scan) attachMemoryBudget(ctx context.Context) (release func()) {
	m := &s.memory
	m.budget, m.caller = admission.ReadAheadOf(ctx), admission.CallerOf(ctx)
	m.budgetDivisor = scanBudgetDivisor
	m.nodeCount = max(min(len(s.client.cachedRing.Table().Members), len(s.unassigned)), 1)
	return func() { m.add(-int(m.chargedBytes.Load())) }
}

func (m *scanMemory) add(bytes int) {
	if m.budget != nil {
		m.chargedBytes.Add(int64(bytes))
		m.budget.Charge(m.caller, bytes)
	}
}

// unchargedBytes returns the size of an answer that is not charged.
func (m *scanMemory) unchargedBytes() int {
	return max(unchargedScanBytes/max(m.nodeCount, 1), minAnswerBytes)
}

// chargePage charges an answer of this size, and returns the bytes to release.
func (m *scanMemory) chargePage(size int) int {
	bytes := max(size-m.unchargedBytes(), 0)
	m.add(bytes)
	return bytes
}

// chargeListings is chargePage for the largest answers to some listings.
func (m *scanMemory) chargeListings(listings []*kringv1.ScanRequest_Listing) (bytes int) {
	for _, l := range listings {
		bytes += m.chargePage(int(l.MaxBytes))
	}
	return bytes
}

// limitToBudget lowers the size of a listing's answer to what the budget can spare.
func (m *scanMemory) limitToBudget(l *kringv1.ScanRequest_Listing) *kringv1.ScanRequest_Listing {
	if m.budget != nil {
		l.MaxBytes = uint32(min(max(m.budget.Available(m.caller)/m.budgetDivisor/m.nodeCount, m.unchargedBytes()), MaxValueBytes))
		l.Limit = min(l.Limit, l.MaxBytes/scanItemBytes)
	}
	return l
}

// lacksValue reports whether the node has left out a value that the caller wants.
func (s *scan) lacksValue(item *kringv1.ScanResponse_Item) bool {
	return s.withValues && len(item.GetValue()) == 0 && item.GetValueBytes() > 0 && s.folders.Of(item.GetKey()) == nil
}

// fetchValue reads the key of such an item. It may have a newer version by now, or be gone.
func (s *scan) fetchValue(ctx context.Context, item *kringv1.ScanResponse_Item) (*kringv1.ScanResponse_Item, error) {
	if !admission.CanFitBytes(ctx, int(item.GetValueBytes())) {
		return nil, errNoMemory
	}
	v, err := s.client.Get(context.WithValue(progress.AsJob(ctx), partOfCall{}, true), item.GetKey())
	if err != nil {
		e := *kverr.As(err)
		e.Message = fmt.Sprintf("reading the value of %.100q (%s): %s",
			item.GetKey(), wording.Size(item.GetValueBytes()), e.Message)
		if e.Code != kverr.NotFound { // A watch names this partition in its stall.
			s.unassigned = append(s.unassigned, v.Partition)
		}
		return nil, &e
	}
	return &kringv1.ScanResponse_Item{
		Key: item.GetKey(), Version: v.Version, ValueBytes: v.Size, Value: v.Value, Attributes: encodeAttributes(&v.Attributes),
	}, nil
}
