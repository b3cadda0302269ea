package readback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// replay reads the segments after a backup, in order.
type replay struct {
	archive.RunOptions
	catalog *archive.Catalog
	chain   archive.Chain
	sealed  bool                                                       // check only what needs no secret key; visit gets no pages
	from    int64                                                      // skip the segments of earlier moments
	ends    func(n archive.SegmentName) bool                           // reports that n is the last one to read; nil: read all
	visit   func(n archive.SegmentName, pages []archive.LogPage) error // must not keep the pages

	tokens   *kringv1.AccessList // the last list in the segments that were read; nil: none
	reader   segmentReader
	lastGood time.Time
	waiting  []archive.SegmentName
	damaged  archive.SegmentName // at which the run has ended; zero: none
}

// run returns an interruption if a segment is missing or damaged.
func (r *replay) run(ctx context.Context) error {
	r.reader = segmentReader{RunOptions: r.RunOptions, target: r.catalog.Target, base: r.chain.Base.Manifest, sealed: r.sealed, seqs: make(map[uint32]uint64)}
	r.lastGood = r.chain.Base.Moment
	for id, p := range r.chain.Base.Manifest.Partitions {
		r.reader.seqs[uint32(id)] = p.Seq
	}
	var missing error
	for n, err := range r.catalog.Segments(ctx, r.chain) {
		switch {
		case err != nil && !errors.Is(err, archive.ErrDamaged):
			return err
		case err != nil:
			missing = err
			continue
		case n.Moment < r.from && missing == nil:
			r.skip(n)
			continue
		}
		if missing != nil {
			break
		}
		r.waiting = append(r.waiting, n)
		if r.ends != nil && r.ends(n) {
			break
		}
		if len(r.waiting) < r.Parallel {
			continue
		}
		if err := r.readWaiting(ctx); err != nil {
			return err
		}
	}
	if err := r.readWaiting(ctx); err != nil {
		return err
	}
	return archive.Interrupted(missing, r.lastGood)
}

func (r *replay) skip(n archive.SegmentName) {
	clear(r.reader.seqs)
	r.pass(n)
}

func (r *replay) pass(n archive.SegmentName) {
	if !n.Partial {
		r.lastGood = archive.TimeOf(n.Moment)
	}
}

func (r *replay) readWaiting(ctx context.Context) error {
	names := r.waiting
	r.waiting = nil
	failed, err := r.reader.read(ctx, names, func(i int, l *loaded) error {
		err := r.visit(names[i], l.pages)
		if err == nil {
			r.pass(names[i])
			r.tokens = cmp.Or(l.tokens, r.tokens)
		}
		return err
	})
	if failed != (archive.SegmentName{}) {
		return r.fail(ctx, failed, err)
	}
	return err
}

// fail marks a damaged segment. Other commands, which see only names, then agree, and a running continuous backup begins a new period.
func (r *replay) fail(ctx context.Context, n archive.SegmentName, problem error) error {
	if !errors.Is(problem, archive.ErrDamaged) {
		return problem
	}
	r.damaged = n
	if err := archive.PutOnce(ctx, r.catalog.Target, n.DamageMarker(), nil); err != nil {
		r.Say(fmt.Sprintf("other commands cannot learn that %s is damaged: %v", n, err))
	}
	return archive.Interrupted(problem, r.lastGood)
}
