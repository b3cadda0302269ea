package readback

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
)

// replay reads the segments after a backup, in order.
type replay struct {
	archive.RunOptions
	catalog        *archive.Catalog
	chain          archive.Chain
	skipDecryption bool                                                       // check only what needs no secret key; visit gets no pages
	fromMillis     int64                                                      // skip the segments of earlier moments
	isLastSegment  func(n archive.SegmentName) bool                           // reports that n is the last one to read; nil: read all
	visit          func(n archive.SegmentName, pages []archive.LogPage) error // must not keep the pages
	onSettings     func(*archive.SavedSettings)                               // gets each change; may be nil

	reader          segmentReader
	lastGoodMoment  time.Time
	pendingSegments []archive.SegmentName
	damagedSegment  archive.SegmentName // the segment at which the run has ended; zero: none
}

// run returns a BrokenChainError if a segment is missing or damaged.
func (r *replay) run(ctx context.Context) error {
	r.reader = segmentReader{RunOptions: r.RunOptions, target: r.catalog.Target, base: r.chain.Base.Manifest, skipDecryption: r.skipDecryption, expectedSeqs: make(map[uint32]uint64)}
	r.lastGoodMoment = r.chain.Base.Moment
	for id, p := range r.chain.Base.Manifest.Partitions {
		r.reader.expectedSeqs[uint32(id)] = p.Seq
	}
	var missing error
	for n, err := range r.catalog.Segments(ctx, r.chain) {
		switch {
		case err != nil && !errors.Is(err, archive.ErrDamaged):
			return err
		case err != nil:
			missing = err
			continue
		case n.Moment < r.fromMillis && missing == nil:
			r.skip(n)
			continue
		}
		if missing != nil {
			break
		}
		r.pendingSegments = append(r.pendingSegments, n)
		if r.isLastSegment != nil && r.isLastSegment(n) {
			break
		}
		if len(r.pendingSegments) < r.Parallel {
			continue
		}
		if err := r.readPending(ctx); err != nil {
			return err
		}
	}
	if err := r.readPending(ctx); err != nil {
		return err
	}
	return archive.WithLastGoodMoment(missing, r.lastGoodMoment)
}

func (r *replay) skip(n archive.SegmentName) {
	clear(r.reader.expectedSeqs)
	r.advancePast(n)
}

func (r *replay) advancePast(n archive.SegmentName) {
	if !n.Partial {
		r.lastGoodMoment = archive.TimeFromMillis(n.Moment)
	}
}

func (r *replay) readPending(ctx context.Context) error {
	names := r.pendingSegments
	r.pendingSegments = nil
	failed, err := r.reader.read(ctx, names, func(i int, l *decodedSegment) error {
		err := r.visit(names[i], l.pages)
		if err == nil {
			r.advancePast(names[i])
		}
		if err == nil && l.settings != nil && r.onSettings != nil {
			r.onSettings(l.settings)
		}
		return err
	})
	if failed != (archive.SegmentName{}) {
		return r.markDamaged(ctx, failed, err)
	}
	return err
}

// markDamaged marks a damaged segment. Other commands, which see only names, then agree, and a running continuous backup begins a new period.
func (r *replay) markDamaged(ctx context.Context, n archive.SegmentName, problem error) error {
	if !errors.Is(problem, archive.ErrDamaged) {
		return problem
	}
	r.damagedSegment = n
	if err := archive.PutIdempotent(ctx, r.catalog.Target, n.DamageMarker(), nil); err != nil {
		r.Notify(fmt.Sprintf("other commands cannot learn that %s is damaged: %v", n, err))
	}
	return archive.WithLastGoodMoment(problem, r.lastGoodMoment)
}
