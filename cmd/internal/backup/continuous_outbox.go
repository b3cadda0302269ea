package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/knob"
)

const (
	maxOutboxBytes = 32 << 20 // above this, cuts wait until the target has taken some segments
	positionBytes  = 150      // the bytes that a position takes in memory
	// From minBatchSegments waiting segments on, the outbox writes maxConcurrentUploads at a time. So it catches up even with a target that
	// needs more than a second for each request.
	minBatchSegments, maxBatchSegments, maxConcurrentUploads = 8, 256, 16
)

// outboxItem is a segment that waits for the target, or the beginning of a folder.
type outboxItem struct {
	name             archive.SegmentName // has no folder and no number yet
	changedPositions map[uint32]archive.Position
	body             []byte  // the stored form
	newFolder        string  // the folder; empty: this is a segment
	settings, tokens *[]byte // see SegmentHeader
	fence            uint64  // see logCursor
	metadata         archive.CutMetadata
	disks            archive.Disks
}

func (i *outboxItem) bytes() int {
	return len(i.body) + positionBytes*(len(i.changedPositions)+len(i.disks)+1)
}

// outbox writes segments in order. An error leaves it as it was, so the caller may try again.
type outbox struct {
	target target.Target
	claim  *claim

	mu                       sync.Mutex // guards the next fields; never held during a request
	queue                    []*outboxItem
	queuedBytes              int
	addedItems, writtenItems int                  // totals since the start
	latestMoment             int64                // the newest moment whose state is in the target or in queue
	savedEnd                 archive.SegmentRange // where the segments in the target end
	fence                    uint64               // the fence of the last segment in the target

	writeMu        sync.Mutex         // guards the next fields, and changes to savedEnd
	folderMarker   string             // the marker of savedEnd's folder
	positions      []archive.Position // the positions at savedEnd
	claimCheckedAt int64              // the moment at which the claim was last checked
	pendingBatch   *uploadBatch       // the batch whose attempt has failed; nil: none
}

// uploadBatch is the files of the first waiting items. Readers must never see a segment without the one before. So several segments
// go into a new folder, whose marker is written last.
type uploadBatch struct {
	items  int
	names  []string
	files  [][]byte // nil: written
	marker string   // empty: the batch continues the folder
	end    archive.SegmentRange
	moment int64
}

// reset drops what waits, and continues after t, which ends at end in the target.
func (o *outbox) reset(t *logCursor, end archive.SegmentRange) {
	o.writeMu.Lock()
	defer o.writeMu.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue, o.queuedBytes, o.writtenItems, o.latestMoment, o.savedEnd, o.fence = nil, 0, o.addedItems, t.moment, end, 0
	o.positions, o.claimCheckedAt, o.pendingBatch = slices.Clone(t.positions), t.moment, nil
}

func (o *outbox) add(u *outboxItem) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue, o.queuedBytes, o.addedItems = append(o.queue, u), o.queuedBytes+u.bytes(), o.addedItems+1
}

// setLatestMoment records that the added segments lead to the state of a moment.
func (o *outbox) setLatestMoment(moment int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.latestMoment = moment
}

func (o *outbox) isFull() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queuedBytes >= maxOutboxBytes
}

// savedPosition returns the newest moment whose state is in the target, and where the continuous backup ends there.
func (o *outbox) savedPosition() (int64, archive.SegmentRange) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue) > 0 {
		return o.queue[0].name.After, o.savedEnd
	}
	return o.latestMoment, o.savedEnd
}

// savedFence returns the number of the fence if the last cut in the target is of a read-only cluster; 0: it is not.
func (o *outbox) savedFence() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.fence
}

// flush writes what was added before the call.
func (o *outbox) flush(ctx context.Context) error {
	o.mu.Lock()
	goal := o.addedItems
	o.mu.Unlock()
	for {
		if done, err := o.writeNext(ctx, goal); done || err != nil {
			return err
		}
	}
}

// writeNext writes one batch. It returns true instead if goal items are written.
func (o *outbox) writeNext(ctx context.Context, goal int) (done bool, err error) {
	o.writeMu.Lock()
	defer o.writeMu.Unlock()
	o.mu.Lock()
	waiting, done := o.queue, o.writtenItems >= goal
	o.mu.Unlock()
	if done {
		return true, nil
	}
	if o.pendingBatch == nil {
		if o.pendingBatch, err = o.newBatch(waiting); err != nil {
			return false, err
		}
	}
	b := o.pendingBatch
	if err := o.writeBatch(ctx, b); err != nil {
		return false, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, u := range waiting[:b.items] {
		o.queuedBytes, o.fence = o.queuedBytes-u.bytes(), u.fence
	}
	o.queue, o.writtenItems, o.savedEnd, o.pendingBatch = slices.Delete(o.queue, 0, b.items), o.writtenItems+b.items, b.end, nil
	return false, nil
}

// newBatch encodes the first waiting items, and moves positions past them.
func (o *outbox) newBatch(waiting []*outboxItem) (*uploadBatch, error) {
	b, begins := &uploadBatch{items: 1, end: o.savedEnd}, waiting[0].newFolder
	segments := waiting[:min(len(waiting), maxBatchSegments)]
	if i := slices.IndexFunc(segments, func(u *outboxItem) bool { return u.newFolder != "" }); i >= 0 {
		segments = segments[:i]
	}
	switch {
	case len(segments) >= minBatchSegments,
		len(segments) > 0 && knob.Reached("backup.folder-segments", o.savedEnd.Count, archive.MaxFolderSegments):
		// The ID sorts before that of a continuous backup that takes over after the check of the claim; see
		// Catalog.Chains.
		b.items, begins = len(segments), archive.NewFolderID()
	case len(segments) > 0:
		segments = segments[:1]
	}
	if begins != "" {
		b.marker, b.end = archive.Folder{ID: begins, Parent: o.savedEnd.Folder, ParentSegments: o.savedEnd.Count}.MarkerName(), archive.SegmentRange{Folder: begins}
	}
	b.moment = waiting[b.items-1].name.Moment
	for _, u := range segments {
		b.end.Count++
		n := u.name
		n.Folder, n.Number = b.end.Folder, b.end.Count
		for id, p := range u.changedPositions {
			o.positions[id] = p
		}
		h := archive.SegmentHeader{
			Name: n.String(), Positions: u.changedPositions, Settings: u.settings, Tokens: u.tokens,
			ReadOnly: u.fence != 0, Disks: u.disks, CutMetadata: u.metadata,
		}
		if n.HasAllPositions() {
			h.Positions = make(map[uint32]archive.Position, len(o.positions))
			for id, p := range o.positions {
				h.Positions[uint32(id)] = p
			}
		}
		file, err := archive.EncodeSegment(h, u.body)
		if err != nil {
			return nil, permanentError{err}
		}
		b.names, b.files = append(b.names, h.Name), append(b.files, file)
	}
	return b, nil
}

func (o *outbox) writeBatch(ctx context.Context, b *uploadBatch) error {
	if b.marker == "" && archive.TimeFromMillis(b.moment).Sub(archive.TimeFromMillis(o.claimCheckedAt)) >= claimCheckInterval {
		if err := o.checkClaimAndFolder(ctx, b); err != nil {
			return err
		}
	}
	err := archive.InParallel(ctx, maxConcurrentUploads, len(b.files), func(ctx context.Context, i int) error {
		if b.files[i] == nil {
			return nil
		}
		err := archive.PutIdempotent(ctx, o.target, b.names[i], b.files[i])
		if err == nil {
			b.files[i] = nil
		}
		return err
	})
	if err != nil || b.marker == "" {
		return err
	}
	if err := o.checkClaimAndFolder(ctx, b); err != nil {
		return err
	}
	if err := archive.PutIdempotent(ctx, o.target, b.marker, nil); err != nil {
		return err
	}
	o.folderMarker = b.marker
	return nil
}

// checkClaimAndFolder checks that this process still has the continuous backup, and that readers can find the segments of a batch.
func (o *outbox) checkClaimAndFolder(ctx context.Context, b *uploadBatch) error {
	if err := checkContinuousClaim(ctx, o.claim); err != nil {
		return err
	}
	if len(b.files) > 0 {
		_, err := o.target.Get(ctx, o.folderMarker, 0, 1)
		if errors.Is(err, fs.ErrNotExist) {
			return continuityErrorf("its segments were deleted")
		}
		if err != nil {
			return err
		}
	}
	o.claimCheckedAt = b.moment
	return nil
}
