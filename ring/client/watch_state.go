package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The present state needs no snapshot. The watch notes its position, and lists the keys that have not changed since. The
// changes after that position then bring all others. Once they reach the position after the listing, the state of each
// partition is that of one moment.
//
// So the position and the last listed key say all that the caller has, and a watch can resume from these two.
//
// A long listing could outlast the nodes' history. So the watch interrupts it regularly, and sends the changes of the keys
// that it has listed. It also sends the deletes of later keys, because an earlier stream may have listed those.

// Bounds of a batch of the present state.
const (
	stateKeysFirst = 16
	stateBytes     = 256 << 10
	// A position follows after this many bytes of changes, or after positionShare times its own length.
	statePositionBytes = 16 << 10
	positionShare      = 32
)

// catchUpEvery is how long a listing continues from one position.
const catchUpEvery = 5 * time.Second

// statePage says where the listing of the present state continues.
type statePage struct {
	after []byte // nil: at the first key
	final bool   // all keys are listed
}

// listsLater reports whether the listing has yet to reach a key. p may be nil.
func (p *statePage) listsLater(key []byte) bool {
	return p != nil && !p.final && bytes.Compare(key, p.after) > 0
}

// sendState sends an event of this kind, and the present state.
func (w *watchRun) sendState(ctx context.Context, kind ChangeKind) (err error) {
	w.at, w.page, w.synced, w.stall = "", &statePage{}, false, nil
	if err := w.send(&Change{Kind: kind, Position: NoPosition}); err != nil {
		return err
	}
	if w.at, err = w.begin(ctx); err != nil {
		return err
	}
	if err := w.sendStart(ChangePosition); err != nil {
		return err
	}
	return w.continueState(ctx)
}

// continueState lists the keys after w.page. Then it sets the position at which the state is complete.
func (w *watchRun) continueState(ctx context.Context) (err error) {
	keys, caughtUp := stateKeysFirst, time.Now()
	for !w.page.final {
		var batch []*Change
		err = w.scan(ctx, func(ctx context.Context, s *scan) (err error) {
			batch, err = w.readState(ctx, s, &keys)
			return err
		})
		if err != nil {
			return err
		}
		if err := w.send(batch...); err != nil {
			return err
		}
		if w.page.final || time.Since(caughtUp) < catchUpEvery || len(w.skipped()) > 0 {
			continue
		}
		if err := w.catchUp(ctx); err != nil {
			return err
		}
		caughtUp = time.Now()
	}
	w.until, err = w.now(ctx, w.skipped)
	return err
}

// catchUp sends the changes up to now, in the middle of a listing.
func (w *watchRun) catchUp(ctx context.Context) (err error) {
	if w.until, err = w.now(ctx, w.skipped); err != nil {
		return err
	}
	for err = errBehind; errors.Is(err, errBehind); {
		err = w.follow(ctx)
	}
	if errors.Is(err, errCaughtUp) {
		return nil
	}
	return err
}

// readState asks the nodes once for so many keys, and advances w.page. A slow caller then holds one batch, and no answers
// of nodes.
func (w *watchRun) readState(ctx context.Context, s *scan, keys *int) (batch []*Change, err error) {
	at := w.scopeNow().decode(w.at)
	if at == nil {
		return nil, errReset
	}
	defer s.charge(ctx)()
	s.skip(w.skipped())
	s.last, s.limit = w.page.after, uint32(*keys)
	if err := s.fill(ctx); err != nil {
		return nil, err
	}
	page, size, marked := statePage{}, 0, 0
	for !knob.Reached("watch.state-bytes", size, stateBytes) && len(s.hungry()) == 0 {
		item, err := s.next(ctx)
		if err != nil {
			return nil, err
		}
		page.final = item == nil
		if page.final {
			break
		}
		if knob.Reached("watch.state-position", size-marked, max(statePositionBytes, positionShare*len(w.at))) {
			batch, marked = append(batch, &Change{Kind: ChangePosition, Position: w.at.within(&page)}), size
		}
		change := changeOf(&kringv1.FeedChange{Item: item}, w.filter.Values)
		page.after, size = change.Key, size+change.size()
		if change.Version <= at[ring.PartitionOf(change.Key, uint32(len(at)))] {
			batch = append(batch, &change)
		}
	}
	if size < knob.Value("watch.state-bytes", stateBytes) {
		*keys = min(2**keys, scanKeys)
	} else {
		*keys = max(*keys*3/4, 1)
	}
	w.page = &page
	return append(batch, &Change{Kind: ChangePosition, Position: w.position()}), nil
}

// skipped returns the partitions that were offline when the watch began, in order.
func (w *watchRun) skipped() (partitions []ring.PartitionID) {
	for i, seq := range w.scopeNow().decode(w.at) {
		if seq == unknownSeq {
			partitions = append(partitions, w.scope.first+ring.PartitionID(i))
		}
	}
	return partitions
}

// skip leaves partitions out of a scan that has not begun. They must be in order.
func (s *scan) skip(partitions []ring.PartitionID) {
	s.loose = slices.DeleteFunc(slices.Clone(s.loose), func(id ring.PartitionID) bool {
		_, found := slices.BinarySearch(partitions, id)
		return found
	})
}
