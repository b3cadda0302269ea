package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Step has the changes of some segments. A reader that is behind gets many cuts in one step, and a large cut takes several.
type Step struct {
	Records []*kringv1.BackupRecord // the last one of each key
	Tokens  *kringv1.AccessList     // nil: they have not changed
	Highest uint64                  // of the versions in the step
	Toward  *Place                  // the reader has no change after this cut
	Whole   bool                    // after the step, the reader has exactly the state of that cut. Only then are the next fields set

	Moment   time.Time
	ReadOnly bool // the cluster was read-only at Moment
}

// recordBytes is about what a record takes in memory, besides its key and its value.
const recordBytes = 200

// stepper is one call of Tail.Follow.
type stepper struct {
	*Tail
	visit   func(*Step) error
	through *Place // an earlier reader may have applied changes up to here; nil: passed
	atCut   bool   // the reader has exactly the state of one cut
	moment  time.Time
	steps   int

	next    Step
	changes map[string]*record // of next
	bytes   int
	filled  bool // next has a segment
}

// loaded is a segment that was read.
type loaded struct {
	*segment
	pages  []logPage
	tokens *kringv1.AccessList
	err    error
}

func placeOf(n segmentName) *Place { return &Place{Folder: n.folder, Segments: uint32(n.number)} }

// run passes on the cuts of a path, without the first segments of its first folder. It returns where the path ends. If it
// returns ErrDamaged, it has passed on all whole cuts before the damage.
func (s *stepper) run(ctx context.Context, path []stretch, skip int) (end stretch, _ error) {
	if at := (stretch{path[0].folder, skip}); at != s.checked {
		s.checked, s.seqs = at, make(map[uint32]uint64)
	}
	if s.broken != (segmentName{}) && s.load(ctx, s.broken).err == nil {
		s.broken = segmentName{}
	}
	var waiting []segmentName // of a cut that is not complete yet
	for _, folder := range path {
		names, problem := s.namesAfter(ctx, folder, skip)
		end, skip = stretch{folder.folder, skip + len(names)}, 0
		names = append(waiting, names...)
		whole := len(names)
		for whole > 0 && names[whole-1].partial {
			whole--
		}
		waiting = names[whole:]
		err := s.read(ctx, names[:whole])
		if err == nil && problem == nil {
			continue
		}
		err = cmp.Or(err, problem)
		if errors.Is(err, ErrDamaged) && s.next.Whole {
			err = cmp.Or(s.flush(), err)
		}
		if s.filled { // seqs is ahead of the reader
			s.checked = stretch{}
		}
		return end, err
	}
	if len(waiting) > 0 {
		end = stretch{} // keys have changed after the last cut
	}
	return end, s.flush()
}

// namesAfter returns the segments of a stretch without the first ones, up to the first one that is missing or known to be damaged.
func (s *stepper) namesAfter(ctx context.Context, folder stretch, skip int) (names []segmentName, _ error) {
	if folder.count == skip {
		return nil, nil
	}
	all, err := s.catalog.listFolder(ctx, folder)
	if err != nil {
		return nil, err
	}
	next := skip + 1
	for _, n := range all {
		switch {
		case n.number <= skip:
			continue
		case n.number != next:
			return names, damaged(folderPath(folder.folder), "segment %d is missing", next)
		case n == s.broken:
			return names, damaged(n.String(), "it cannot be read")
		}
		names, next = append(names, n), next+1
	}
	if next <= folder.count {
		return names, damaged(folderPath(folder.folder), "segment %d is missing", next)
	}
	return names, nil
}

func (t *Tail) load(ctx context.Context, n segmentName) (l loaded) {
	m := t.last.base.m
	unpack := m.unpacker(t.SecretKeys)
	l.segment, l.err = readSegment(ctx, t.target, n, len(m.Partitions))
	if l.err == nil {
		l.pages, l.err = l.segment.pages(unpack, len(m.Partitions))
	}
	if l.err == nil {
		l.tokens, l.err = l.segment.tokens(unpack)
	}
	return l
}

// read adds segments whose last one completes a cut. It holds Parallel of them in memory.
func (s *stepper) read(ctx context.Context, names []segmentName) error {
	for first := 0; first < len(names); first += s.Parallel {
		files := make([]loaded, min(s.Parallel, len(names)-first))
		err := each(ctx, len(files), len(files), func(ctx context.Context, i int) error {
			files[i] = s.load(ctx, names[first+i]) // the earlier segments still count
			return nil
		})
		for i := 0; err == nil && i < len(files); i++ {
			rest := names[first+i:]
			cut := rest[slices.IndexFunc(rest, func(n segmentName) bool { return !n.partial })]
			if err = files[i].err; err == nil {
				err = s.check(rest[0], files[i].pages)
			}
			if errors.Is(err, ErrDamaged) {
				s.broken = rest[0]
			}
			if err == nil {
				err = s.add(rest[0], cut, &files[i])
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// check proves that the pages of a segment continue the earlier ones.
func (s *stepper) check(n segmentName, pages []logPage) error {
	seqs := make(map[uint32]uint64, len(pages))
	for _, p := range pages {
		if seq := cmp.Or(seqs[p.partition], s.seqs[p.partition], p.since); seq != p.since {
			return damaged(n.String(), "it continues partition %d after entry %d instead of %d", p.partition, p.since, seq)
		}
		seqs[p.partition] = p.seq
	}
	maps.Copy(s.seqs, seqs)
	return nil
}

// add adds a segment to the next step. cut is the segment that completes its cut.
func (s *stepper) add(n, cut segmentName, l *loaded) error {
	if n.partial && s.next.Whole { // so that damage in the rest of the cut costs no earlier one
		if err := s.flush(); err != nil {
			return err
		}
	}
	if s.changes == nil {
		s.changes = make(map[string]*record)
	}
	for _, p := range l.pages {
		for _, rec := range p.records {
			// A record keeps its whole segment in memory, so replaced ones count too.
			s.changes[string(rec.Key)], s.bytes = rec, s.bytes+len(rec.Key)+len(rec.Value)+recordBytes
		}
		s.next.Highest = max(s.next.Highest, p.seq)
	}
	if s.through.GetFolder() == cut.folder && int(s.through.GetSegments()) <= cut.number {
		s.through = nil
	}
	s.next.Tokens, s.next.Toward = cmp.Or(l.tokens, s.next.Tokens), cmp.Or(s.through, placeOf(cut))
	s.next.Whole, s.next.Moment, s.next.ReadOnly = !n.partial && s.through == nil, timeOf(n.moment), l.ReadOnly
	s.checked, s.filled = stretch{n.folder, n.number}, true
	if s.bytes >= cmp.Or(s.stepBytes, 2*fileBytes) {
		return s.flush()
	}
	return nil
}

func (s *stepper) flush() error {
	if !s.filled {
		return nil
	}
	step := s.next
	step.Records = slices.Collect(maps.Values(s.changes))
	s.next, s.changes, s.bytes, s.filled = Step{}, nil, 0, false
	s.atCut, s.steps = step.Whole, s.steps+1
	if step.Whole {
		s.moment = step.Moment
	}
	return s.visit(&step)
}
