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
	maxWaitingCuts      = int(witnessLasts / cutEvery)
	maxWaitingPositions = 1 << 18 // of all waiting cuts
)

// cutter takes cuts, and keeps them until their logs are read.
type cutter struct {
	cluster ContinuousCluster
	say     func(string)

	taking sync.Mutex // of a request for a cut, so that the cuts wait in order

	mu      sync.Mutex
	active  bool // a period has begun, or its backup has chosen a moment
	early   bool // that backup is not complete
	waiting []*cut
	held    time.Duration // average of the recent holds
}

// take takes a cut. Unless force is set, its segment is omitted if it has no changes. If folder is not empty, the segments
// after the cut go there.
func (c *cutter) take(ctx context.Context, force bool, folder string) (*cut, error) {
	return untilWhole(ctx, func() (*cut, error) { return c.try(ctx, force, folder) }, c.sayOverdue)
}

func (c *cutter) try(ctx context.Context, force bool, folder string) (*cut, error) {
	c.taking.Lock()
	defer c.taking.Unlock()
	c.mu.Lock()
	early := c.early
	c.mu.Unlock()
	at, err := whole(c.cluster.Cut(ctx))
	if err != nil {
		return nil, err
	}
	taken := newCut(at)
	taken.force, taken.folder, taken.early = force, folder, early
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held += (time.Duration(at.GetHeldMicros())*time.Microsecond - c.held) / 16 // so one slow hold delays no cut
	c.waiting = append(c.waiting, taken)
	return taken, nil
}

func (c *cutter) sayOverdue() error {
	c.say(fmt.Sprintf("warning: the continuous backup saves no moment for now: %v", errNoWholeCut))
	return nil
}

// restart drops the waiting cuts. If first is not nil, it takes the first cut of a period, and then further cuts are due.
func (c *cutter) restart(first func() error) (err error) {
	c.taking.Lock()
	defer c.taking.Unlock()
	if first != nil {
		err = first()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting, c.active = nil, first != nil && err == nil
	return err
}

// setEarly says whether the next cuts are early; see cut.early.
func (c *cutter) setEarly(early bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.early = early
}

// due reports whether another cut is of use, and returns the time between two.
func (c *cutter) due() (bool, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.waiting)
	room := n == 0 || n < maxWaitingCuts && n*len(c.waiting[0].GetPartitions()) < maxWaitingPositions
	return c.active && room, min(max(holdPart*c.held, cutEvery), longestInterval)
}

// first returns the cut that has waited longest; nil: none waits.
func (c *cutter) first() *cut {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		return nil
	}
	return c.waiting[0]
}

// finish removes the first cut.
func (c *cutter) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting[0].done.Store(true)
	c.waiting = slices.Delete(c.waiting, 0, 1)
}
