package backup

import (
	"context"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// tip is the end of a stream. Times are Unix milliseconds by the cluster's clock.
type tip struct {
	folder    folder
	count     int        // of its segments
	positions []position // they include pages

	moment     int64 // of the last cut that was reached
	unfinished bool  // keys have changed after that cut
	written    int64 // the moment of the last segment
	checked    int64 // when the claim was last checked

	// The next segment.
	pages   []*kringv1.LogPage
	bytes   int
	changed map[uint32]bool // partitions
}

// newTip returns the end of a stream that has no segment after a backup.
func newTip(base *manifest, id string) *tip {
	moment := base.Moment.UnixMilli()
	return &tip{
		folder: folder{id: id}, positions: slices.Clone(base.Partitions), moment: moment, written: moment, checked: moment,
		changed: make(map[uint32]bool),
	}
}

// readTip returns the end of the stream after its newest backup.
func (c *catalog) readTip(ctx context.Context, base *manifest) (*tip, error) {
	path := c.path(base)
	t := newTip(base, path[len(path)-1].folder)
	var recent []segmentName // together, they have the position of every partition that has changed
	for n, err := range c.segments(ctx, path) {
		if err != nil {
			return nil, err
		}
		if n.hasAllPositions() {
			recent = nil
		}
		recent = append(recent, n)
	}
	for _, n := range recent {
		s, err := readSegment(ctx, c.target, n, len(t.positions))
		if err != nil {
			return nil, err
		}
		for id, p := range s.Positions {
			t.positions[id] = p
		}
		t.pass(n)
	}
	return t, nil
}

// pass moves the tip past a segment that is in the target.
func (t *tip) pass(n segmentName) {
	t.moment, t.unfinished, t.written = n.moment, n.partial, n.moment
	if n.partial {
		t.moment = n.after
	}
	if n.folder == t.folder.id {
		t.count = n.number
	}
}

// beginFolder continues the stream in a new folder.
func (t *tip) beginFolder(ctx context.Context, to target.Target, id string) error {
	t.folder, t.count = folder{id: id, parent: t.folder.id, after: t.count}, 0
	return to.Put(ctx, t.folder.marker(), nil)
}

// add adds a page to the next segment.
func (t *tip) add(page *kringv1.LogPage) {
	t.changed[page.GetPartition()] = true
	if page.GetSeq() > page.GetSince() {
		t.pages = append(t.pages, &kringv1.LogPage{Partition: page.GetPartition(), Since: page.GetSince(), Seq: page.GetSeq(), Records: page.GetRecords()})
		t.bytes, t.unfinished = t.bytes+len(page.GetRecords()), t.unfinished || len(page.GetRecords()) > 0
	}
}

// write writes the next segment.
func (t *tip) write(ctx context.Context, to target.Target, keys crypt.PublicKeys, moment int64, partial bool) error {
	n := segmentName{folder: t.folder.id, number: t.count + 1, after: t.moment, moment: moment, partial: partial}
	h := segmentHeader{Name: n.String(), Positions: make(map[uint32]position)}
	for id, p := range t.positions {
		if t.changed[uint32(id)] || n.hasAllPositions() {
			h.Positions[uint32(id)] = p
		}
	}
	b, err := encodeSegment(h, t.pages, keys)
	if err != nil {
		return err
	}
	if err := to.Put(ctx, h.Name, b); err != nil {
		return err
	}
	t.pages, t.bytes = nil, 0
	clear(t.changed)
	t.pass(n)
	return nil
}
