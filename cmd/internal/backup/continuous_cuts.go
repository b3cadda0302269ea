package backup

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// While the target is slow, cuts wait, and the nodes keep their changes. That is of no use beyond the nodes' history.
const (
	maxWaitingCuts      = int(nodeHistoryDuration / cutInterval)
	maxWaitingPositions = 1 << 18 // the total of all waiting cuts
)

// cutQueue takes cuts, and keeps them until their logs are read.
type cutQueue struct {
	cluster ContinuousCluster
	notify  func(string)

	requestMu sync.Mutex // held during a request for a cut, so that the cuts queue in order

	mu              sync.Mutex
	active          bool // a period has begun, or its backup has chosen a moment
	baseIncomplete  bool // that backup is not complete
	pending         []*pendingCut
	avgHoldDuration time.Duration
}

// takeCut takes a cut. Unless force is set, its segment is omitted if it has no changes. If folder is not empty, the segments
// after the cut go there.
func (c *cutQueue) takeCut(ctx context.Context, force bool, folder string) (*pendingCut, error) {
	return retryUntilConsistent(ctx, func() (*pendingCut, error) { return c.tryCut(ctx, force, folder) }, c.warnOverdue)
}

func (c *cutQueue) tryCut(ctx context.Context, force bool, folder string) (*pendingCut, error) {
	c.requestMu.Lock()
	defer c.requestMu.Unlock()
	c.mu.Lock()
	early := c.baseIncomplete
	c.mu.Unlock()
	at, err := requireConsistentCut(c.cluster.Cut(ctx))
	if err != nil {
		return nil, err
	}
	taken := newPendingCut(at)
	taken.forceSegment, taken.newFolder, taken.baseIncomplete = force, folder, early
	c.mu.Lock()
	defer c.mu.Unlock()
	c.avgHoldDuration += (time.Duration(at.GetHeldMicros())*time.Microsecond - c.avgHoldDuration) / 16 // so one slow hold delays no cut
	c.pending = append(c.pending, taken)
	return taken, nil
}

func (c *cutQueue) warnOverdue() error {
	c.notify(fmt.Sprintf("warning: the continuous backup saves no moment for now: %v", errNoConsistentCut))
	return nil
}

// restart drops the waiting cuts. If first is not nil, it takes the first cut of a period, and then further cuts are due.
func (c *cutQueue) restart(first func() error) (err error) {
	c.requestMu.Lock()
	defer c.requestMu.Unlock()
	if first != nil {
		err = first()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending, c.active = nil, first != nil && err == nil
	return err
}

// setBaseIncomplete says whether the next cuts are early; see pendingCut.baseIncomplete.
func (c *cutQueue) setBaseIncomplete(early bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.baseIncomplete = early
}

// isCutDue reports whether another cut is of use, and returns the time between two.
func (c *cutQueue) isCutDue() (bool, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.pending)
	room := n == 0 || n < maxWaitingCuts && n*len(c.pending[0].GetPartitions()) < maxWaitingPositions
	return c.active && room, min(max(cutIntervalPerHold*c.avgHoldDuration, cutInterval), maxCutInterval)
}

// peek returns the cut that has waited longest; nil: none waits.
func (c *cutQueue) peek() *pendingCut {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pending) == 0 {
		return nil
	}
	return c.pending[0]
}

// pop removes the first cut.
func (c *cutQueue) pop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending[0].done.Store(true)
	c.pending = slices.Delete(c.pending, 0, 1)
}
