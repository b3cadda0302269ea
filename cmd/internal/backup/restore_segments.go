package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/ownkeys"
)

// locateExactly returns the point of a moment, and false if the target does not have it.
func (r *restoring) locateExactly(ctx context.Context, moment time.Time) (point, bool, error) {
	if listed(r.catalog.sizes, manifestName(moment)) {
		return point{moment: moment.UTC(), backup: moment}, true, nil
	}
	c, err := readCatalog(ctx, r.target, r.Common, moment)
	if err != nil {
		return point{}, false, err
	}
	found, err := c.findInChains(ctx, moment)
	if err = cmp.Or(err, found.problem); err != nil || !found.moment.Equal(moment) {
		return point{}, false, err
	}
	r.catalog = c
	return found.point, true, nil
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
	reading := replay{Common: r.Common, catalog: r.catalog, chain: r.point.chain, ends: func(n segmentName) bool { return n == r.point.last }}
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
		r.Progress("reading the continuous backup", n.moment-r.m.Moment.UnixMilli(), r.point.last.moment-r.m.Moment.UnixMilli())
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
