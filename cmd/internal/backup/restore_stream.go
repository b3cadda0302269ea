package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/ownkeys"
)

// point is a moment that a target can restore.
type point struct {
	moment time.Time
	backup time.Time   // the moment of the backup with which the restore begins
	last   segmentName // of those that follow the backup; zero: none
}

// locate returns the newest point that is not after at. A zero at means the newest of all. The catalog must have been read
// near at.
func (c *catalog) locate(ctx context.Context, at time.Time, o Common) (point, error) {
	newest, err := c.choose(at, o)
	alone := point{moment: newest, backup: newest}
	base := c.baseUpTo(newest)
	if err != nil || base == nil || newest.Equal(at) {
		return alone, err
	}
	limit := int64(math.MaxInt64)
	if !at.IsZero() {
		limit = at.UnixMilli()
	} else if !base.Moment.Equal(newest) { // only the dates say whether the stream is newer than that backup
		limit = time.Now().Add(clockSlack).UnixMilli()
	}
	p, missing := point{moment: base.Moment, backup: base.Moment}, error(nil)
	for n, err := range c.segments(ctx, c.path(base.m)) {
		if err != nil && !errors.Is(err, ErrDamaged) {
			return p, err
		}
		if err != nil {
			missing = cmp.Or(missing, interrupted(err, p.moment))
			continue
		}
		p.moment = latest(p.moment, timeOf(min(n.after, limit)))
		if !n.partial && n.moment <= limit {
			p.moment, p.last = timeOf(n.moment), n
		}
		if n.moment >= limit && !n.partial || p.moment.UnixMilli() == limit {
			break
		}
	}
	switch {
	case !base.Moment.Equal(newest) && !p.moment.After(newest): // a backup beside the stream is newer
		return alone, nil
	case missing == nil && at.Sub(p.moment) > maxPause:
		o.Say(fmt.Sprintf("the stream has saved no moment between %s and %s", Stamp(p.moment), Stamp(at)))
	}
	return p, missing
}

// baseUpTo returns the backup of a stream that was taken last of those up to a moment; nil: there is none.
func (c *catalog) baseUpTo(moment time.Time) *Info {
	for _, info := range slices.Backward(c.bases()) {
		if !info.Moment.After(moment) {
			return info
		}
	}
	return nil
}

// backupFor returns the moment of the backup that a restore of exactly this moment begins with.
func (c *catalog) backupFor(moment time.Time) time.Time {
	if base := c.baseUpTo(moment); base != nil && !listed(c.sizes, manifestName(moment)) {
		return base.Moment
	}
	return moment
}

// locateExactly returns the point of a moment, and false if the target does not have it.
func (r *restoring) locateExactly(ctx context.Context, moment time.Time) (point, bool, error) {
	if listed(r.catalog.sizes, manifestName(moment)) {
		return point{moment: moment.UTC(), backup: moment}, true, nil
	}
	c, err := readCatalog(ctx, r.target, r.Common, moment)
	if err != nil || c.baseUpTo(moment) == nil {
		return point{}, false, err
	}
	p, err := c.locate(ctx, moment, r.Common)
	if err != nil || !p.moment.Equal(moment) {
		return p, false, err
	}
	r.catalog = c
	return p, true, nil
}

// readSegments sorts the changes between the backup and the moment into a spool. It keeps only those that the restore needs.
func (r *restoring) readSegments(ctx context.Context) (err error) {
	if r.point.last == (segmentName{}) {
		return nil
	}
	if r.spool, err = newSpool(r.m, cmp.Or(r.spoolBytes, spoolBytes)); err != nil {
		return err
	}
	prefixes := [][]byte{r.Prefix, []byte(ownkeys.Pages), []byte(ownkeys.Anchors)}
	var last segmentName
	reading := replay{Common: r.Common, catalog: r.catalog, base: r.m, ends: func(n segmentName) bool { return n == r.point.last }}
	reading.visit = func(n segmentName, pages []logPage) error {
		for _, p := range pages {
			for _, rec := range p.records {
				if !slices.ContainsFunc(prefixes, func(prefix []byte) bool { return bytes.HasPrefix(rec.Key, prefix) }) {
					continue
				}
				if err := r.spool.add(p.partition, rec); err != nil {
					return err
				}
			}
		}
		last = n
		r.Progress("reading the stream", n.moment-r.m.Moment.UnixMilli(), r.point.last.moment-r.m.Moment.UnixMilli())
		return nil
	}
	if err := reading.run(ctx); err != nil {
		return err
	}
	if last != r.point.last {
		return interrupted(damaged(r.point.last.String(), "it is missing"), reading.lastGood)
	}
	return nil
}

// newReader returns a reader of the keys with a prefix at the moment of the restore.
func (r *restoring) newReader(ctx context.Context, prefix []byte) (*reader, error) {
	keys, err := newReader(ctx, r.target, r.m, prefix, r.Common)
	if err == nil {
		keys.spool = r.spool
	}
	return keys, err
}

func (r *restoring) closeSpool() {
	if r.spool == nil {
		return
	}
	if err := r.spool.close(); err != nil {
		r.Say(fmt.Sprintf("cannot close a temporary file: %v", err))
	}
}
