package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// These are the scans with which a watch reads its position and the present state.

const (
	// A scan's second attempt may skip offline partitions, so the first one is short. After both, the watch
	// is stalled.
	firstScanTimeout = 3 * time.Second
	scanTimeout      = stallAfterTicks*time.Second - firstScanTimeout
)

// startPosition returns the position of a new watch. It has unknownSeq for the partitions that are offline, unless all are.
func (w *watchRun) startPosition(ctx context.Context) (Position, error) {
	began := time.Now()
	return w.fetchCurrentPosition(ctx, func() []ring.PartitionID {
		if time.Since(began) < firstScanTimeout { // they may return in a moment, which saves a reset
			return nil
		}
		return w.offlinePartitions()
	})
}

// offlinePartitions returns the partitions that a new watch begins without, in order.
func (w *watchRun) offlinePartitions() (partitions []ring.PartitionID) {
	t := w.client.cachedRing.Table()
	if w.scope.partitionCount == 1 || !slices.ContainsFunc(t.Members, func(m ring.Member) bool { return m.State == ring.MemberDown }) {
		return nil
	}
	for id := range ring.PartitionID(w.scope.partitionCount) {
		if hasDownReplica(t, id) {
			partitions = append(partitions, id)
		}
	}
	if len(partitions) == w.scope.partitionCount {
		return nil
	}
	return partitions
}

// fetchCurrentPosition returns a position that includes every write that was acknowledged before the call, except in the partitions that
// without returns. Watches of all partitions that wait for their turn share the result of any scan that began after their
// call.
func (w *watchRun) fetchCurrentPosition(ctx context.Context, without func() []ring.PartitionID) (at Position, err error) {
	feeds := w.client.feeds
	called := feeds.positionScanCount.Load()
	err = w.scanWithRetry(ctx, func(ctx context.Context, s *scan) error {
		ctx, cancel := context.WithTimeout(ctx, s.timeout) // The answers are small.
		defer cancel()
		skipped := without()
		shared := w.scope.partitionCount > 1 && len(skipped) == 0
		if p := feeds.lastPosition.Load(); shared && p != nil && p.scanNumber > called {
			at = p.position
			return nil
		}
		now, asked := w.currentScope(), feeds.positionScanCount.Add(1)
		s.appliedSeqs = slices.Repeat([]uint64{unknownSeq}, now.partitionCount)
		s.skipPartitions(skipped)
		if err := s.fillSources(ctx); err != nil {
			return err
		}
		at = now.encode(s.appliedSeqs)
		if shared {
			feeds.lastPosition.Store(&scannedPosition{asked, at})
		}
		return nil
	})
	return at, err
}

// scanWithRetry calls use with a new scan of the watched keys. It repeats that while the scan runs out of time or meets a broken
// or busy node, and tells the caller of the watch about the stall.
func (w *watchRun) scanWithRetry(ctx context.Context, use func(context.Context, *scan) error) error {
	began := time.Now()
	for timeout := firstScanTimeout; ; timeout = scanTimeout {
		stall, err := w.scanOnce(ctx, timeout, use)
		switch code := kverr.CodeOf(err); {
		case err != nil && ctx.Err() != nil:
			return contextError(ctx)
		case err == nil || errors.Is(err, errWatchReset):
			return err
		case code == kverr.Internal || code == kverr.Corrupt: // another replica will take over
			backoff.Sleep(ctx, time.Second)
		case code == kverr.Busy:
			backoff.Sleep(ctx, max(kverr.As(err).RetryAfter, time.Second))
		case code != kverr.Deadline && !errors.Is(err, context.DeadlineExceeded):
			return err
		}
		if time.Since(began) < stallAfterTicks*time.Second {
			continue
		}
		var batch []*Change
		if stall != nil {
			w.stall, batch = stall, []*Change{{Kind: ChangeStalled, Position: w.position(), Stall: stall}}
		}
		if err := w.send(batch...); err != nil {
			return err
		}
	}
}

// scanOnce makes one attempt. Scans of all partitions take turns. A watch that does not get its turn is stalled if the last
// of those scans was.
func (w *watchRun) scanOnce(ctx context.Context, timeout time.Duration, use func(context.Context, *scan) error) (stall *Stall, err error) {
	if feeds := w.client.feeds; w.scope.partitionCount > 1 {
		waiting, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		// Only the end of waiting may end the wait, because the caller then tries again.
		turn, err := feeds.scanSlots.Acquire(waiting, admission.Request{
			Caller: admission.Caller{Client: admission.CallerOf(ctx).Client, Backpressured: true}, Cost: 1,
			Deadline: time.Now().Add(time.Hour),
		})
		if err != nil {
			<-waiting.Done()
			return feeds.scanStall.Load(), contextError(waiting)
		}
		leave := sync.OnceFunc(turn.Release)
		defer leave()
		defer time.AfterFunc(timeout, leave).Stop() // A long transfer must not keep other watches from beginning.
		defer func() { feeds.scanStall.Store(stall) }()
	}
	s := newScan(w.client, &Range{Prefix: []byte(w.filter.Key), Start: w.start, End: w.end, Values: w.filter.Values})
	s.timeout, s.keepExpired = timeout, w.skipsRenewals
	if err = use(ctx, s); err == nil || len(s.unassigned) == 0 || ctx.Err() != nil {
		return nil, err
	}
	t := w.client.cachedRing.Table()
	offline := w.client.cachedRing.Connected() && slices.ContainsFunc(s.unassigned, func(id ring.PartitionID) bool { return hasDownReplica(t, id) })
	stall = newStall(t, slices.Sorted(slices.Values(s.unassigned)), w.scope.partitionCount, offline)
	stall.Partial = false // a scan needs all partitions
	return stall, err
}
