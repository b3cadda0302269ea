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
	outboxBytes   = 32 << 20 // above this, cuts wait until the target has taken some segments
	positionBytes = 150      // that a position takes in memory
	// From batchFrom waiting segments on, the outbox writes batchUploads at a time. So it catches up even with a target that
	// needs more than a second for each request.
	batchFrom, batchMost, batchUploads = 8, 256, 16
)

// unsaved is a segment that waits for the target, or the beginning of a folder.
type unsaved struct {
	name    archive.SegmentName // without a folder and a number
	changed map[uint32]archive.Position
	body    []byte  // as it is stored
	begins  string  // the folder; empty: this is a segment
	tokens  *[]byte // as in SegmentHeader
	fence   uint64  // as in tip
	facts   archive.CutFacts
	disks   archive.Disks
}

func (u *unsaved) bytes() int { return len(u.body) + positionBytes*(len(u.changed)+len(u.disks)+1) }

// outbox writes segments in order. An error leaves it as it was, so the caller may try again.
type outbox struct {
	target target.Target
	claim  *claim

	mu             sync.Mutex // of the next fields; never held during a request
	waiting        []*unsaved
	bytes          int
	added, written int             // of all items so far
	reached        int64           // the newest moment whose state is in the target or in waiting
	end            archive.Stretch // in the target
	fence          uint64          // of the last segment in the target

	writing   sync.Mutex         // of the next fields, and of changes to end
	marker    string             // of end's folder
	positions []archive.Position // at end
	checked   int64              // the moment at which the claim was last checked
	batch     *batch             // whose attempt has failed; nil: none
}

// batch is the files of the first waiting items. Readers must never see a segment without the one before. So several segments
// go into a new folder, whose marker is written last.
type batch struct {
	items  int
	names  []string
	files  [][]byte // nil: written
	marker string   // empty: the batch continues the folder
	end    archive.Stretch
	moment int64
}

// reset drops what waits, and continues after t, which ends at end in the target.
func (o *outbox) reset(t *tip, end archive.Stretch) {
	o.writing.Lock()
	defer o.writing.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting, o.bytes, o.written, o.reached, o.end, o.fence = nil, 0, o.added, t.moment, end, 0
	o.positions, o.checked, o.batch = slices.Clone(t.positions), t.moment, nil
}

func (o *outbox) add(u *unsaved) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting, o.bytes, o.added = append(o.waiting, u), o.bytes+u.bytes(), o.added+1
}

// reach notes that the added segments lead to the state of a moment.
func (o *outbox) reach(moment int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reached = moment
}

func (o *outbox) full() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes >= outboxBytes
}

// saved returns the newest moment whose state is in the target, and where the continuous backup ends there.
func (o *outbox) saved() (int64, archive.Stretch) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.waiting) > 0 {
		return o.waiting[0].name.After, o.end
	}
	return o.reached, o.end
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
	goal := o.added
	o.mu.Unlock()
	for {
		if done, err := o.writeNext(ctx, goal); done || err != nil {
			return err
		}
	}
}

// writeNext writes one batch. It returns true instead if goal items are written.
func (o *outbox) writeNext(ctx context.Context, goal int) (done bool, err error) {
	o.writing.Lock()
	defer o.writing.Unlock()
	o.mu.Lock()
	waiting, done := o.waiting, o.written >= goal
	o.mu.Unlock()
	if done {
		return true, nil
	}
	if o.batch == nil {
		if o.batch, err = o.newBatch(waiting); err != nil {
			return false, err
		}
	}
	b := o.batch
	if err := o.write(ctx, b); err != nil {
		return false, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, u := range waiting[:b.items] {
		o.bytes, o.fence = o.bytes-u.bytes(), u.fence
	}
	o.waiting, o.written, o.end, o.batch = slices.Delete(o.waiting, 0, b.items), o.written+b.items, b.end, nil
	return false, nil
}

// newBatch encodes the first waiting items, and moves positions past them.
func (o *outbox) newBatch(waiting []*unsaved) (*batch, error) {
	b, begins := &batch{items: 1, end: o.end}, waiting[0].begins
	segments := waiting[:min(len(waiting), batchMost)]
	if i := slices.IndexFunc(segments, func(u *unsaved) bool { return u.begins != "" }); i >= 0 {
		segments = segments[:i]
	}
	switch {
	case len(segments) >= batchFrom,
		len(segments) > 0 && knob.Reached("backup.folder-segments", o.end.Count, archive.FolderSegments):
		// The ID sorts before that of a continuous backup that takes over after the check of the claim; see catalog.chains.
		b.items, begins = len(segments), archive.NewFolderID()
	case len(segments) > 0:
		segments = segments[:1]
	}
	if begins != "" {
		b.marker, b.end = archive.Folder{ID: begins, Parent: o.end.Folder, After: o.end.Count}.Marker(), archive.Stretch{Folder: begins}
	}
	b.moment = waiting[b.items-1].name.Moment
	for _, u := range segments {
		b.end.Count++
		n := u.name
		n.Folder, n.Number = b.end.Folder, b.end.Count
		for id, p := range u.changed {
			o.positions[id] = p
		}
		h := archive.SegmentHeader{
			Name: n.String(), Positions: u.changed, Tokens: u.tokens, ReadOnly: u.fence != 0, Disks: u.disks,
			CutFacts: u.facts,
		}
		if n.HasAllPositions() {
			h.Positions = make(map[uint32]archive.Position, len(o.positions))
			for id, p := range o.positions {
				h.Positions[uint32(id)] = p
			}
		}
		file, err := archive.EncodeSegment(h, u.body)
		if err != nil {
			return nil, final{err}
		}
		b.names, b.files = append(b.names, h.Name), append(b.files, file)
	}
	return b, nil
}

func (o *outbox) write(ctx context.Context, b *batch) error {
	if b.marker == "" && archive.TimeOf(b.moment).Sub(archive.TimeOf(o.checked)) >= checkClaimEvery {
		if err := o.check(ctx, b); err != nil {
			return err
		}
	}
	err := archive.InParallel(ctx, batchUploads, len(b.files), func(ctx context.Context, i int) error {
		if b.files[i] == nil {
			return nil
		}
		err := archive.PutOnce(ctx, o.target, b.names[i], b.files[i])
		if err == nil {
			b.files[i] = nil
		}
		return err
	})
	if err != nil || b.marker == "" {
		return err
	}
	if err := o.check(ctx, b); err != nil {
		return err
	}
	if err := archive.PutOnce(ctx, o.target, b.marker, nil); err != nil {
		return err
	}
	o.marker = b.marker
	return nil
}

// check checks that this process still has the continuous backup, and that readers can find the segments of a batch.
func (o *outbox) check(ctx context.Context, b *batch) error {
	if err := checkContinuousClaim(ctx, o.claim); err != nil {
		return err
	}
	if len(b.files) > 0 {
		_, err := o.target.Get(ctx, o.marker, 0, 1)
		if errors.Is(err, fs.ErrNotExist) {
			return obstaclef("its segments were deleted")
		}
		if err != nil {
			return err
		}
	}
	o.checked = b.moment
	return nil
}
