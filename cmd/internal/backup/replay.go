package backup

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// interruption is the reason why a continuous backup cannot be read beyond a moment.
type interruption struct {
	cause    error
	lastGood time.Time
}

func (e *interruption) Unwrap() error { return e.cause }

func (e *interruption) Error() string {
	return fmt.Sprintf("%v\nThe last good moment before it is %s: --at selects it", e.cause, Stamp(e.lastGood))
}

// interrupted adds the last good moment to damage. It returns other errors as they are.
func interrupted(err error, lastGood time.Time) error {
	if errors.Is(err, ErrDamaged) {
		return &interruption{err, lastGood}
	}
	return err
}

func timeOf(millis int64) time.Time { return time.UnixMilli(millis).UTC() }

// replay reads the segments after a backup, in order.
type replay struct {
	Common
	catalog *catalog
	chain   chain
	sealed  bool                                       // check only what needs no secret key; visit gets no pages
	from    int64                                      // skip the segments of earlier moments
	ends    func(n segmentName) bool                   // reports that n is the last one to read; nil: read all
	visit   func(n segmentName, pages []logPage) error // must not keep the pages

	reader   segmentReader
	lastGood time.Time
	waiting  []segmentName
	damaged  segmentName // at which the run has ended; zero: none
}

// run returns an interruption if a segment is missing or damaged.
func (r *replay) run(ctx context.Context) error {
	r.reader = segmentReader{Common: r.Common, target: r.catalog.target, base: r.chain.base.m, sealed: r.sealed, seqs: make(map[uint32]uint64)}
	r.lastGood = r.chain.base.Moment
	for id, p := range r.chain.base.m.Partitions {
		r.reader.seqs[uint32(id)] = p.Seq
	}
	var missing error
	for n, err := range r.catalog.segments(ctx, r.chain) {
		switch {
		case err != nil && !errors.Is(err, ErrDamaged):
			return err
		case err != nil:
			missing = err
			continue
		case n.moment < r.from && missing == nil:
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
	return interrupted(missing, r.lastGood)
}

func (r *replay) skip(n segmentName) {
	clear(r.reader.seqs)
	r.pass(n)
}

func (r *replay) pass(n segmentName) {
	if !n.partial {
		r.lastGood = timeOf(n.moment)
	}
}

func (r *replay) readWaiting(ctx context.Context) error {
	names := r.waiting
	r.waiting = nil
	failed, err := r.reader.read(ctx, names, func(i int, l *loaded) error {
		err := r.visit(names[i], l.pages)
		if err == nil {
			r.pass(names[i])
		}
		return err
	})
	if failed != (segmentName{}) {
		return r.fail(ctx, failed, err)
	}
	return err
}

// fail marks a damaged segment. Other commands, which see only names, then agree, and a running continuous backup begins a new period.
func (r *replay) fail(ctx context.Context, n segmentName, problem error) error {
	if !errors.Is(problem, ErrDamaged) {
		return problem
	}
	r.damaged = n
	if err := putOnce(ctx, r.catalog.target, n.damageMarker(), nil); err != nil {
		r.Say(fmt.Sprintf("other commands cannot learn that %s is damaged: %v", n, err))
	}
	return interrupted(problem, r.lastGood)
}
