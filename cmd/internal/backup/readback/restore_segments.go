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
func (r *restoring) locateExactly(ctx context.Context, moment time.Time) (archive.Point, bool, error) {
	if r.catalog.Sizes.Has(archive.ManifestName(moment)) {
		return archive.Point{Moment: moment.UTC(), Backup: moment}, true, nil
	}
	c, err := archive.ReadCatalog(ctx, r.target, r.RunOptions, moment)
	if err != nil {
		return archive.Point{}, false, err
	}
	found, err := c.FindInChains(ctx, moment)
	if err = cmp.Or(err, found.Problem); err != nil || !found.Moment.Equal(moment) {
		return archive.Point{}, false, err
	}
	r.catalog = c
	return found.Point, true, nil
}

// readSegments sorts the changes between the backup and the moment into a spool. It keeps only those that the restore needs.
func (r *restoring) readSegments(ctx context.Context) (err error) {
	if r.point.Last == (archive.SegmentName{}) {
		return nil
	}
	if r.spool, err = newSpool(r.m, cmp.Or(r.SpoolBytes, spoolBytes)); err != nil {
		return err
	}
	prefixes := [][]byte{r.Prefix, []byte(ownkeys.Pages), []byte(ownkeys.Anchors)}
	var last archive.SegmentName
	reading := replay{RunOptions: r.RunOptions, catalog: r.catalog, chain: r.point.Chain, ends: func(n archive.SegmentName) bool { return n == r.point.Last }}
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
		r.Progress("reading the continuous backup", n.Moment-r.m.Moment.UnixMilli(), r.point.Last.Moment-r.m.Moment.UnixMilli())
		return nil
	}
	if err := reading.run(ctx); err != nil {
		return err
	}
	if last != r.point.Last {
		return archive.Interrupted(archive.Damagef(r.point.Last.String(), "it is missing"), reading.lastGood)
	}
	if r.settings != nil && len(reading.tokens.GetTokens()) > 0 { // the backup's list may have tokens that were revoked since
		r.settings.Tokens, r.settings.Open = reading.tokens.GetTokens(), false
	}
	return nil
}

// newReader returns a reader of the keys with a prefix at the moment of the restore.
func (r *restoring) newReader(ctx context.Context, prefix []byte) (*reader, error) {
	keys, err := newReader(ctx, r.target, r.m, prefix, r.RunOptions)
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
