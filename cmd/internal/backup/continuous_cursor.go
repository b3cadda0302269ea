package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// logCursor is how far a continuous backup has read the logs. Times are Unix milliseconds by the cluster's clock.
type logCursor struct {
	positions []archive.Position // they include pages

	moment            int64 // the time of the last cut that was reached
	changedSinceCut   bool  // keys have changed after that cut
	lastSegmentMoment int64

	fence    uint64              // the fence of the last cut, if the cluster was read-only; 0: it was not
	metadata archive.CutMetadata // the metadata of the last cut in this folder
	disks    archive.Disks       // the disks of the last cut
	settings []byte              // the JSON of the newest ones in this folder; nil: none

	// The next segment.
	pages             []*kringv1.LogPage
	bytes             int
	changedPartitions map[uint32]bool
	newSettings       *[]byte // see SegmentHeader
	newTokens         *[]byte
}

// newLogCursor returns the cursor of a continuous backup that has no segment after a backup.
func newLogCursor(base *archive.Manifest) *logCursor {
	moment := base.Moment.UnixMilli()
	return &logCursor{positions: slices.Clone(base.Partitions), moment: moment, lastSegmentMoment: moment, changedPartitions: make(map[uint32]bool)}
}

// readLogCursor returns the cursor after all segments of a chain.
func readLogCursor(ctx context.Context, c *archive.Catalog, ch archive.Chain) (*logCursor, error) {
	cut, err := c.CutAfter(ctx, ch, archive.SegmentName{})
	if err != nil {
		return nil, err
	}
	t := newLogCursor(ch.Base.Manifest)
	t.positions, t.disks = cut.Positions, cut.Disks
	if cut.LastSegment != (archive.SegmentName{}) {
		t.advancePast(cut.LastSegment)
	}
	return t, nil
}

// advancePast moves the cursor past a segment.
func (c *logCursor) advancePast(n archive.SegmentName) {
	c.moment, c.changedSinceCut, c.lastSegmentMoment = n.Moment, n.Partial, n.Moment
	if n.Partial {
		c.moment = n.After
	}
}

// addPage adds a page to the next segment.
func (c *logCursor) addPage(page *kringv1.LogPage) {
	c.changedPartitions[page.GetPartition()] = true
	if page.GetSeq() > page.GetSince() {
		c.pages = append(c.pages, &kringv1.LogPage{Partition: page.GetPartition(), Since: page.GetSince(), Seq: page.GetSeq(), Records: page.GetRecords()})
		c.bytes, c.changedSinceCut = c.bytes+len(page.GetRecords()), c.changedSinceCut || len(page.GetRecords()) > 0
	}
}

// setSettings adds settings to the next segment, unless the folder has them.
func (c *logCursor) setSettings(s *archive.SavedSettings, keys crypt.PublicKeys) error {
	text, err := json.Marshal(s)
	if err != nil || bytes.Equal(text, c.settings) {
		return err
	}
	settings, err := archive.Pack(text, keys)
	if err != nil {
		return err
	}
	if s.HasTokens() {
		tokens, err := archive.Pack(s.Access, keys)
		if err != nil {
			return err
		}
		c.newTokens = &tokens
	}
	c.settings, c.newSettings = text, &settings
	return nil
}

// emitSegment hands the next segment to an outbox.
func (c *logCursor) emitSegment(to *outbox, keys crypt.PublicKeys, moment int64, partial bool) (err error) {
	u := &outboxItem{name: archive.SegmentName{After: c.moment, Moment: moment, Partial: partial}, changedPositions: make(map[uint32]archive.Position, len(c.changedPartitions))}
	for id := range c.changedPartitions {
		u.changedPositions[id] = c.positions[id]
	}
	if u.body, err = archive.EncodePages(c.pages, keys); err != nil {
		return err
	}
	u.settings, u.tokens, c.newSettings, c.newTokens = c.newSettings, c.newTokens, nil, nil
	if !partial {
		u.fence, u.metadata, u.disks = c.fence, c.metadata, c.disks
	}
	to.add(u)
	c.pages, c.bytes = nil, 0
	clear(c.changedPartitions)
	c.advancePast(u.name)
	return nil
}

// emitIdleTime hands an empty segment to an outbox if the keys have provably stayed unchanged since the last one.
func (c *logCursor) emitIdleTime(to *outbox, keys crypt.PublicKeys) error {
	if c.moment <= c.lastSegmentMoment {
		return nil
	}
	c.lastSegmentMoment = c.moment
	return (&logCursor{moment: c.moment, fence: c.fence, metadata: c.metadata, disks: c.disks}).emitSegment(to, keys, c.moment, false)
}

// emitFolder makes the segments after the cursor go into a new folder.
func (c *logCursor) emitFolder(to *outbox, id string) {
	// A reader may begin here, so the next segment repeats these.
	c.settings, c.fence, c.metadata = nil, 0, archive.CutMetadata{}
	to.add(&outboxItem{name: archive.SegmentName{After: c.moment, Moment: c.moment}, newFolder: id})
}
