package backup

import (
	"context"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// tip is how far a continuous backup has read the logs. Times are Unix milliseconds by the cluster's clock.
type tip struct {
	positions []position // they include pages

	moment     int64 // of the last cut that was reached
	unfinished bool  // keys have changed after that cut
	written    int64 // the moment of the last segment

	fence  uint64       // of the last cut, if the cluster was read-only; 0: it was not
	facts  cutFacts     // of the last cut in this folder
	tokens *savedTokens // the newest ones in this folder; nil: none

	// The next segment.
	pages     []*kringv1.LogPage
	bytes     int
	changed   map[uint32]bool // partitions
	newTokens *[]byte         // nil: none
}

// newTip returns the tip of a continuous backup that has no segment after a backup.
func newTip(base *manifest) *tip {
	moment := base.Moment.UnixMilli()
	return &tip{positions: slices.Clone(base.Partitions), moment: moment, written: moment, changed: make(map[uint32]bool)}
}

// readTip returns the tip after a segment of a chain. If the chain does not have that one, it returns the tip after all.
func (c *catalog) readTip(ctx context.Context, ch chain, last segmentName) (*tip, error) {
	var recent []segmentName // together, they have the position of every partition that has changed
	for n, err := range c.segments(ctx, ch) {
		if err != nil {
			return nil, err
		}
		if n.hasAllPositions() {
			recent = nil
		}
		recent = append(recent, n)
		if n == last {
			break
		}
	}
	t := newTip(ch.base.m)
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

// pass moves the tip past a segment.
func (t *tip) pass(n segmentName) {
	t.moment, t.unfinished, t.written = n.moment, n.partial, n.moment
	if n.partial {
		t.moment = n.after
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
	u := &unsaved{name: segmentName{after: t.moment, moment: moment, partial: partial}, changed: make(map[uint32]position, len(t.changed))}
	for id := range t.changed {
		u.changed[id] = t.positions[id]
	}
	if u.body, err = encodePages(t.pages, keys); err != nil {
		return err
	}
	u.tokens, t.newTokens = t.newTokens, nil
	if !partial {
		u.fence, u.facts = t.fence, t.facts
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
	return (&tip{moment: t.moment, fence: t.fence, facts: t.facts}).emit(to, keys, t.moment, false)
}

// emitFolder makes the segments after the tip go into a new folder.
func (t *tip) emitFolder(to *outbox, id string) {
	t.tokens, t.fence, t.facts = nil, 0, cutFacts{} // a reader may begin here, so the next segment repeats them
	to.add(&unsaved{name: segmentName{after: t.moment, moment: t.moment}, begins: id})
}
