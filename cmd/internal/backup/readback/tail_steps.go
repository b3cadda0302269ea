package readback

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Step has the changes of some segments. A reader that is behind gets many cuts in one step, and a large cut takes several. A step
// ends at Reading.Applying.
type Step struct {
	Records []*kringv1.BackupRecord // the last one of each key
	Tokens  *kringv1.AccessList     // nil: they have not changed
	Highest uint64                  // of the versions in the step
	Toward  *Place                  // the reader has no change after this cut
	Whole   bool                    // after the step, the reader has exactly the state of that cut. Only then are the next fields set

	Moment      time.Time // of the keys; if the cluster is a standby itself, that is a moment of its source
	ReadOnly    bool      // the cluster was read-only at Moment
	TokensStale bool      // the cluster's tokens may have changed since the last list
}

const defaultStepBytes = 16 << 20

// recordBytes is about what a record takes in memory, besides its key and its value.
const recordBytes = 200

// stepper is one call of Tail.Follow.
type stepper struct {
	*Tail
	visit   func(*Step) error
	through *Place // an earlier reader may have applied changes up to here; nil: passed
	atCut   bool   // the reader has exactly the state of one cut
	place   *Place // of the last such cut
	moment  time.Time
	steps   int

	next    Step
	changes map[string]*record // of next
	bytes   int
	filled  bool // next has a segment
}

func placeOf(n archive.SegmentName) *Place {
	return &Place{Folder: n.Folder, Segments: uint32(n.Number)}
}

// run passes on the cuts of a path, without the first segments of its first folder. It returns where the path ends. If it
// returns ErrDamaged, it has passed on all whole cuts before the damage.
func (s *stepper) run(ctx context.Context, path []archive.Stretch, skip int) (end archive.Stretch, _ error) {
	if at := (archive.Stretch{Folder: path[0].Folder, Count: skip}); at != s.checked {
		s.checked, s.seqs = at, make(map[uint32]uint64)
	}
	if s.broken != (archive.SegmentName{}) {
		if _, err := s.complete(ctx, s.broken, nil, 0, archive.ErrDamaged); err == nil { // that reads it again
			s.broken = archive.SegmentName{}
		}
	}
	var waiting []archive.SegmentName // of a cut that is not complete yet
	for _, folder := range path {
		names, problem := s.namesAfter(ctx, folder, skip)
		end, skip = archive.Stretch{Folder: folder.Folder, Count: skip + len(names)}, 0
		names = append(waiting, names...)
		whole := len(names)
		for whole > 0 && names[whole-1].Partial {
			whole--
		}
		waiting = names[whole:]
		err := s.addCuts(ctx, names[:whole])
		if err == nil && problem == nil {
			continue
		}
		err = cmp.Or(err, problem)
		if errors.Is(err, archive.ErrDamaged) && s.next.Whole {
			err = cmp.Or(s.flush(), err)
		}
		if s.filled { // seqs is ahead of the reader
			s.checked = archive.Stretch{}
		}
		return end, err
	}
	if len(waiting) > 0 {
		end = archive.Stretch{} // keys have changed after the last cut
	}
	return end, s.flush()
}

// namesAfter returns the segments of a stretch without the first ones, up to the first one that is missing or known to be damaged.
func (s *stepper) namesAfter(ctx context.Context, folder archive.Stretch, skip int) (names []archive.SegmentName, problem error) {
	if folder.Count == skip {
		return nil, nil
	}
	s.catalog.YieldSegments(ctx, folder, skip, func(n archive.SegmentName, err error) bool {
		problem = err
		if err == nil && n == s.broken {
			problem = archive.Damagef(n.String(), "it cannot be read")
		}
		if problem == nil {
			names = append(names, n)
		}
		return problem == nil
	})
	return names, problem
}

// addCuts adds segments whose last one completes a cut.
func (s *stepper) addCuts(ctx context.Context, names []archive.SegmentName) error {
	failed, err := s.read(ctx, names, func(i int, l *loaded) error {
		rest := names[i:]
		return s.add(rest[0], rest[slices.IndexFunc(rest, func(n archive.SegmentName) bool { return !n.Partial })], l)
	})
	if failed != (archive.SegmentName{}) && errors.Is(err, archive.ErrDamaged) {
		s.broken = failed
	}
	return err
}

// TokensStale judges the tokens at a cut. If its segment does not say, the newest backup shows whether an administrator runs the
// continuous backup.
func (s *stepper) tokensStale(l *loaded) bool {
	if l.TokenState != "" || l.tokens != nil {
		return l.TokenState == archive.TokensStale
	}
	list, err := s.base.SavedTokens(s.SecretKeys)
	return err != nil || list == nil
}

// add adds a segment to the next step. cut is the segment that completes its cut.
func (s *stepper) add(n, cut archive.SegmentName, l *loaded) error {
	if n.Partial && s.next.Whole { // so that damage in the rest of the cut costs no earlier one
		if err := s.flush(); err != nil {
			return err
		}
	}
	if s.changes == nil {
		s.changes = make(map[string]*record)
	}
	for _, p := range l.pages {
		for _, rec := range p.Records {
			knob.MarkIf("standby.rewritten-key", s.changes[string(rec.Key)] != nil)
			// A record keeps its whole segment in memory, so replaced ones count too.
			s.changes[string(rec.Key)], s.bytes = rec, s.bytes+len(rec.Key)+len(rec.Value)+recordBytes
		}
		s.next.Highest = max(s.next.Highest, p.Seq)
	}
	passes := s.through.GetFolder() == cut.Folder && int(s.through.GetSegments()) <= cut.Number && !n.Partial
	if passes {
		s.through = nil
	}
	if l.tokens != nil {
		l.tokens.SourceUnixMillis = n.Moment
	}
	s.next.Tokens, s.next.Toward = cmp.Or(l.tokens, s.next.Tokens), cmp.Or(s.through, placeOf(cut))
	s.next.Whole, s.next.Moment, s.next.ReadOnly = !n.Partial && s.through == nil, archive.StateOf(archive.TimeOf(n.Moment), l.Source), l.ReadOnly
	s.next.TokensStale = s.tokensStale(l)
	s.checked, s.filled = archive.Stretch{Folder: n.Folder, Count: n.Number}, true
	if passes || knob.Reached("standby.step-bytes", s.bytes, cmp.Or(s.StepBytes, defaultStepBytes)) {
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
		s.moment, s.place = step.Moment, step.Toward
	}
	return s.visit(&step)
}
