package readback

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/ownkeys"
)

// locateExactly returns the point of a moment, and false if the target does not have it.
func (r *restoreRun) locateExactly(ctx context.Context, moment time.Time) (archive.RestorePoint, bool, error) {
	if r.catalog.Listing.Has(archive.ManifestName(moment)) {
		return archive.RestorePoint{Moment: moment.UTC(), BackupMoment: moment}, true, nil
	}
	c, err := archive.ReadCatalog(ctx, r.target, r.RunOptions, moment)
	if err != nil {
		return archive.RestorePoint{}, false, err
	}
	found, err := c.Find(ctx, moment)
	if err = cmp.Or(err, found.Problem); err != nil || !found.Moment.Equal(moment) {
		return archive.RestorePoint{}, false, err
	}
	r.catalog = c
	return found.RestorePoint, true, nil
}

// readSegments sorts the changes between the backup and the moment into a spool. It keeps only those that the restore needs.
func (r *restoreRun) readSegments(ctx context.Context) (err error) {
	if r.point.LastSegment == (archive.SegmentName{}) {
		return nil
	}
	if r.spool, err = newSpool(r.manifest, cmp.Or(r.SpoolBytes, spoolBytes)); err != nil {
		return err
	}
	prefixes := [][]byte{r.Prefix, []byte(ownkeys.PagesPrefix), []byte(ownkeys.AnchorsPrefix)}
	var last archive.SegmentName
	reading := replay{RunOptions: r.RunOptions, catalog: r.catalog, chain: r.point.Chain, isLastSegment: func(n archive.SegmentName) bool { return n == r.point.LastSegment }}
	reading.visit = func(n archive.SegmentName, pages []archive.LogPage) error {
		for _, p := range pages {
			for _, rec := range p.Records {
				if r.NoKeys || !slices.ContainsFunc(prefixes, func(prefix []byte) bool { return bytes.HasPrefix(rec.Key, prefix) }) {
					continue
				}
				if err := r.spool.add(p.Partition, rec); err != nil {
					return err
				}
			}
		}
		last = n
		r.Progress("reading the continuous backup", n.Moment-r.manifest.Moment.UnixMilli(), r.point.LastSegment.Moment-r.manifest.Moment.UnixMilli())
		return nil
	}
	reading.onSettings = func(s *archive.SavedSettings) {
		r.settings = r.settings.Then(s)
		if s.HasLimits() {
			r.limitsMoment = r.dataMoment()
		}
	}
	if err := reading.run(ctx); err != nil {
		return err
	}
	if last != r.point.LastSegment {
		return archive.WithLastGoodMoment(archive.Damagef(r.point.LastSegment.String(), "it is missing"), reading.lastGoodMoment)
	}
	return nil
}

// newReader returns a reader of the keys with a prefix at the moment of the restore.
func (r *restoreRun) newReader(ctx context.Context, prefix []byte) (*reader, error) {
	keys, err := newReader(ctx, r.target, r.manifest, prefix, r.RunOptions)
	if err == nil {
		keys.spool = r.spool
	}
	return keys, err
}

func (r *restoreRun) closeSpool() {
	if r.spool == nil {
		return
	}
	if err := r.spool.close(); err != nil {
		r.Notify(fmt.Sprintf("cannot close a temporary file: %v", err))
	}
}
