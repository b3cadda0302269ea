package backup

import (
	"context"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// tip is how far a continuous backup has read the logs. Times are Unix milliseconds by the cluster's clock.
type tip struct {
	positions []archive.Position // they include pages

	moment     int64 // of the last cut that was reached
	unfinished bool  // keys have changed after that cut
	written    int64 // the moment of the last segment

	fence  uint64           // of the last cut, if the cluster was read-only; 0: it was not
	facts  archive.CutFacts // of the last cut in this folder
	disks  archive.Disks    // of the last cut
	tokens *savedTokens     // the newest ones in this folder; nil: none

	// The next segment.
	pages     []*kringv1.LogPage
	bytes     int
	changed   map[uint32]bool // partitions
	newTokens *[]byte         // nil: none
}

// newTip returns the tip of a continuous backup that has no segment after a backup.
func newTip(base *archive.Manifest) *tip {
	moment := base.Moment.UnixMilli()
	return &tip{positions: slices.Clone(base.Partitions), moment: moment, written: moment, changed: make(map[uint32]bool)}
}

// readTip returns the tip after all segments of a chain.
func readTip(ctx context.Context, c *archive.Catalog, ch archive.Chain) (*tip, error) {
	cut, err := c.CutAfter(ctx, ch, archive.SegmentName{})
	if err != nil {
		return nil, err
	}
	t := newTip(ch.Base.Manifest)
	t.positions, t.disks = cut.Positions, cut.Disks
	if cut.Last != (archive.SegmentName{}) {
		t.pass(cut.Last)
	}
	return t, nil
}

// pass moves the tip past a segment.
func (t *tip) pass(n archive.SegmentName) {
	t.moment, t.unfinished, t.written = n.Moment, n.Partial, n.Moment
	if n.Partial {
		t.moment = n.After
	}
}

// add adds a page to the next segment.
func (t *tip) add(page *kringv1.LogPage) {
	t.changed[page.GetPartition()] = true
	if page.GetSeq() > page.GetSince() {
		t.pages = append(t.pages, &kringv1.LogPage{Partition: page.GetPartition(), Since: page.GetSince(), Seq: page.GetSeq(), Records: page.GetRecords()})
		t.bytes, t.unfinished = t.bytes+len(page.GetRecords()), t.unfinished || len(page.GetRecords()) > 0
	}
}

// emit hands the next segment to an outbox.
func (t *tip) emit(to *outbox, keys crypt.PublicKeys, moment int64, partial bool) (err error) {
	u := &unsaved{name: archive.SegmentName{After: t.moment, Moment: moment, Partial: partial}, changed: make(map[uint32]archive.Position, len(t.changed))}
	for id := range t.changed {
		u.changed[id] = t.positions[id]
	}
	if u.body, err = archive.EncodePages(t.pages, keys); err != nil {
		return err
	}
	u.tokens, t.newTokens = t.newTokens, nil
	if !partial {
		u.fence, u.facts, u.disks = t.fence, t.facts, t.disks
	}
	to.add(u)
	t.pages, t.bytes = nil, 0
	clear(t.changed)
	t.pass(u.name)
	return nil
}

// emitIdleTime hands an empty segment to an outbox if the keys have provably stayed unchanged since the last one.
func (t *tip) emitIdleTime(to *outbox, keys crypt.PublicKeys) error {
	if t.moment <= t.written {
		return nil
	}
	t.written = t.moment
	return (&tip{moment: t.moment, fence: t.fence, facts: t.facts, disks: t.disks}).emit(to, keys, t.moment, false)
}

// emitFolder makes the segments after the tip go into a new folder.
func (t *tip) emitFolder(to *outbox, id string) {
	t.tokens, t.fence, t.facts = nil, 0, archive.CutFacts{} // a reader may begin here, so the next segment repeats them
	to.add(&unsaved{name: archive.SegmentName{After: t.moment, Moment: t.moment}, begins: id})
}
