package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// The present state needs no snapshot. The watch records its position, and lists the keys that have not changed since.
// The changes after that position then bring all others. Once they reach the position after the listing, the state of
// each partition is that of one moment.
//
// So the position and the last listed key say all that the caller has, and a watch can resume from these two.
//
// A long listing could outlast the nodes' history. So the watch interrupts it regularly, and sends the changes of the keys
// that it has listed. It also sends the deletes of later keys, because an earlier stream may have listed those.

// Bounds of a batch of the present state.
const (
	initialStateBatchKeys = 16
	maxStateBatchBytes    = 256 << 10
	// A position follows after this many bytes of changes, or after positionSpacingFactor times its own length.
	statePositionBytes    = 16 << 10
	positionSpacingFactor = 32
)

// catchUpInterval is how long a listing continues from one position.
const catchUpInterval = 5 * time.Second

// stateCursor says where the listing of the present state continues.
type stateCursor struct {
	lastKey  []byte // nil: at the first key
	complete bool   // all keys are listed
}

// notYetListed reports whether the listing has yet to reach a key. c may be nil.
func (c *stateCursor) notYetListed(key []byte) bool {
	return c != nil && !c.complete && bytes.Compare(key, c.lastKey) > 0
}

// sendState sends an event of this kind, and the present state.
func (w *watchRun) sendState(ctx context.Context, kind ChangeKind) (err error) {
	w.resumeAt, w.stateCursor, w.synced, w.stall = "", &stateCursor{}, false, nil
	if err := w.send(&Change{Kind: kind, Position: NoPosition}); err != nil {
		return err
	}
	if w.resumeAt, err = w.startPosition(ctx); err != nil {
		return err
	}
	if err := w.sendStart(ChangePosition); err != nil {
		return err
	}
	return w.continueState(ctx)
}

// continueState lists the keys after w.stateCursor. Then it sets the position at which the state is complete.
func (w *watchRun) continueState(ctx context.Context) (err error) {
	keys, caughtUp := initialStateBatchKeys, time.Now()
	for !w.stateCursor.complete {
		var batch []*Change
		err = w.scanWithRetry(ctx, func(ctx context.Context, s *scan) (err error) {
			batch, err = w.readState(ctx, s, &keys)
			return err
		})
		if err != nil {
			return err
		}
		if err := w.send(batch...); err != nil {
			return err
		}
		if w.stateCursor.complete || time.Since(caughtUp) < catchUpInterval || len(w.skippedPartitions()) > 0 {
			continue
		}
		if err := w.catchUp(ctx); err != nil {
			return err
		}
		caughtUp = time.Now()
	}
	w.stateCompleteAt, err = w.fetchCurrentPosition(ctx, w.skippedPartitions)
	return err
}

// catchUp sends the changes up to now, in the middle of a listing.
func (w *watchRun) catchUp(ctx context.Context) (err error) {
	if w.stateCompleteAt, err = w.fetchCurrentPosition(ctx, w.skippedPartitions); err != nil {
		return err
	}
	for err = errWatchBehind; errors.Is(err, errWatchBehind); {
		err = w.streamChanges(ctx)
	}
	if errors.Is(err, errCaughtUp) {
		return nil
	}
	return err
}

// readState asks the nodes once for so many keys, and advances w.stateCursor. A slow caller then holds one batch, and
// no answers of nodes.
func (w *watchRun) readState(ctx context.Context, s *scan, keys *int) (batch []*Change, err error) {
	at := w.currentScope().decode(w.resumeAt)
	if at == nil {
		return nil, errWatchReset
	}
	defer s.attachMemoryBudget(ctx)()
	s.skipPartitions(w.skippedPartitions())
	s.lastKey, s.pageLimit = w.stateCursor.lastKey, uint32(*keys)
	if err := s.fillSources(ctx); err != nil {
		return nil, err
	}
	page, size, marked := stateCursor{}, 0, 0
	for !knob.Reached("watch.state-bytes", size, maxStateBatchBytes) && len(s.drainedSources()) == 0 {
		item, err := s.next(ctx)
		if err != nil {
			return nil, err
		}
		page.complete = item == nil
		if page.complete {
			break
		}
		if knob.Reached("watch.state-position", size-marked, max(statePositionBytes, positionSpacingFactor*len(w.resumeAt))) {
			batch, marked = append(batch, &Change{Kind: ChangePosition, Position: w.resumeAt.withStateCursor(&page)}), size
		}
		change := changeOf(&kringv1.FeedChange{Item: item}, w.filter.Values)
		page.lastKey, size = change.Key, size+change.size()
		if change.Version > at[ring.PartitionOf(change.Key, uint32(len(at)))] {
			continue
		}
		if gone, err := w.hasExpired(ctx, item); err != nil {
			return nil, err
		} else if !gone {
			batch = append(batch, &change)
		}
	}
	if size < knob.Value("watch.state-bytes", maxStateBatchBytes) {
		*keys = min(2**keys, maxScanPageKeys)
	} else {
		*keys = max(*keys*3/4, 1)
	}
	w.stateCursor = &page
	return append(batch, &Change{Kind: ChangePosition, Position: w.position()}), nil
}

// hasExpired reports whether a listed key has expired. Nodes omit such keys, except for a watch that skips renewals: it
// would never learn of a key whose last renewal is not committed yet. A read waits for that renewal.
func (w *watchRun) hasExpired(ctx context.Context, item *kringv1.ScanResponse_Item) (bool, error) {
	expires := item.GetAttributes().GetExpiresUnixMillis()
	if !w.skipsRenewals || expires == 0 || time.Until(time.UnixMilli(int64(expires))) > 0 {
		return false, nil
	}
	_, err := w.client.Head(ctx, item.GetKey())
	if kverr.CodeOf(err) == kverr.NotFound {
		return true, nil
	}
	return false, err
}

// skippedPartitions returns the partitions that were offline when the watch began, in order.
func (w *watchRun) skippedPartitions() (partitions []ring.PartitionID) {
	for i, seq := range w.currentScope().decode(w.resumeAt) {
		if seq == unknownSeq {
			partitions = append(partitions, w.scope.firstPartition+ring.PartitionID(i))
		}
	}
	return partitions
}

// skipPartitions leaves partitions out of a scan that has not begun. They must be in order.
func (s *scan) skipPartitions(partitions []ring.PartitionID) {
	s.unassigned = slices.DeleteFunc(slices.Clone(s.unassigned), func(id ring.PartitionID) bool {
		_, found := slices.BinarySearch(partitions, id)
		return found
	})
}
