package sample

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
)

const (
	maxHotKeys         = 15 // few enough that the leader lists all their partitions
	hotReadsPerRequest = 2  // how often a writer reads its hot key before each other request
)

// ErrNotRunning is the error of StartHotSpot in any phase but Running.
var ErrNotRunning = errors.New("the sample traffic does not run: start it, and wait until it has loaded its keys")

// hotSpot is a set of hot keys. It never changes.
type hotSpot struct {
	keys      []int  // at most one of each writer, each in a partition of its own
	primary   string // their primary at the start
	startedAt time.Time
}

// StartHotSpot makes a few keys hot, until StopHotSpot or Stop. With Default, they get half of the requests.
// By the partition map, they all have the same primary. The rate stays the same. If keys are hot already, they stay.
// StartHotSpot fails unless the phase is Running.
func (t *Traffic) StartHotSpot(partitions []api.Partition) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.phase != Running || len(partitions) == 0 {
		return ErrNotRunning
	}
	if t.hotSpot.Load() != nil {
		return nil
	}
	partitionOf := func(i int) ring.PartitionID { return ring.PartitionOf(key(i), uint32(len(partitions))) }
	spot := &hotSpot{primary: partitions[partitionOf(0)].Primary.Node, startedAt: time.Now()}
	taken := map[ring.PartitionID]bool{}
	for w := range min(t.config.Writers, maxHotKeys) {
		from, to := t.config.keysOf(w)
		for i := from; i < to; i++ {
			if p := partitionOf(i); partitions[p].Primary.Node == spot.primary && !taken[p] {
				spot.keys, taken[p] = append(spot.keys, i), true
				break
			}
		}
	}
	t.hotSpot.Store(spot)
	return nil
}

// StopHotSpot spreads the requests evenly over all keys again.
func (t *Traffic) StopHotSpot() { t.hotSpot.Store(nil) }

// awaitNextRequest waits until the writer may send its next ordinary request, and reports whether it may continue. If the writer has a
// hot key, it reads that meanwhile.
func (w *writer) awaitNextRequest(ctx context.Context, pace <-chan time.Time) bool {
	if spot := w.hotSpot.Load(); spot != nil {
		own := slices.IndexFunc(spot.keys, func(i int) bool { return w.firstKey <= i && i < w.endKey })
		for n := 0; own >= 0 && n < hotReadsPerRequest && w.awaitTick(pace); n++ {
			w.checkKey(ctx, spot.keys[own])
		}
	}
	return w.awaitTick(pace)
}
