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
// ends at ReaderState.Applying.
type Step struct {
	Records        []*kringv1.BackupRecord // the last one of each key
	Settings       *archive.SavedSettings  // nil: they have not changed
	HighestVersion uint64
	TargetCut      *SegmentPosition // the reader has no change after this cut
	// CompletesCut: the step leaves the reader exactly at that cut. Only then are the next fields set.
	CompletesCut bool

	Moment      time.Time // the moment of the keys; if the cluster is a standby itself, that is a moment of its source
	ReadOnly    bool      // the cluster was read-only at Moment
	TokensStale bool      // the cluster's tokens may have changed since the last list
}

const defaultStepBytes = 16 << 20

// recordOverheadBytes is about what a record takes in memory, besides its key and its value.
const recordOverheadBytes = 200

// stepBuilder is one call of Tail.Follow.
type stepBuilder struct {
	*Tail
	visit               func(*Step) error
	maybeAppliedThrough *SegmentPosition // an earlier reader may have applied changes up to here; nil: passed
	atCut               bool             // the reader has exactly the state of one cut
	lastCut             *SegmentPosition // the position of the last such cut
	moment              time.Time
	steps               int

	nextStep   Step
	changes    map[string]*record // the changes of nextStep
	bytes      int
	hasSegment bool // nextStep has a segment
}

func positionOf(n archive.SegmentName) *SegmentPosition {
	return &SegmentPosition{Folder: n.Folder, Segments: uint32(n.Number)}
}

// run passes on the cuts of a path, without the first segments of its first folder. It returns where the path ends. If it
// returns ErrDamaged, it has passed on all whole cuts before the damage.
func (s *stepBuilder) run(ctx context.Context, path []archive.SegmentRange, skip int) (end archive.SegmentRange, _ error) {
	if at := (archive.SegmentRange{Folder: path[0].Folder, Count: skip}); at != s.verifiedThrough {
		s.verifiedThrough, s.expectedSeqs = at, make(map[uint32]uint64)
	}
	if s.damagedSegment != (archive.SegmentName{}) {
		if _, err := s.fetchRestAndDecode(ctx, s.damagedSegment, nil, 0, archive.ErrDamaged); err == nil { // that reads it again
			s.damagedSegment = archive.SegmentName{}
		}
	}
	var waiting []archive.SegmentName // the segments of a cut that is not complete yet
	for _, folder := range path {
		names, problem := s.namesAfter(ctx, folder, skip)
		end, skip = archive.SegmentRange{Folder: folder.Folder, Count: skip + len(names)}, 0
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
		if errors.Is(err, archive.ErrDamaged) && s.nextStep.CompletesCut {
			err = cmp.Or(s.flush(), err)
		}
		if s.hasSegment { // expectedSeqs is ahead of the reader
			s.verifiedThrough = archive.SegmentRange{}
		}
		return end, err
	}
	if len(waiting) > 0 {
		end = archive.SegmentRange{} // keys have changed after the last cut
	}
	return end, s.flush()
}

// namesAfter returns the segments of a range without the first ones, up to the first one that is missing or known to
// be damaged.
func (s *stepBuilder) namesAfter(ctx context.Context, folder archive.SegmentRange, skip int) (names []archive.SegmentName, problem error) {
	if folder.Count == skip {
		return nil, nil
	}
	s.catalog.YieldSegments(ctx, folder, skip, func(n archive.SegmentName, err error) bool {
		problem = err
		if err == nil && n == s.damagedSegment {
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
func (s *stepBuilder) addCuts(ctx context.Context, names []archive.SegmentName) error {
	failed, err := s.read(ctx, names, func(i int, l *decodedSegment) error {
		rest := names[i:]
		return s.addSegment(rest[0], rest[slices.IndexFunc(rest, func(n archive.SegmentName) bool { return !n.Partial })], l)
	})
	if failed != (archive.SegmentName{}) && errors.Is(err, archive.ErrDamaged) {
		s.damagedSegment = failed
	}
	return err
}

// TokensStale evaluates the tokens at a cut. If its segment does not say, the newest backup shows whether an
// administrator runs the continuous backup.
func (s *stepBuilder) tokensStale(l *decodedSegment) bool {
	if l.TokenState != "" || l.settings.HasTokens() {
		return l.TokenState == archive.TokensStale
	}
	saved, err := s.base.ReadSettings(s.SecretKeys)
	return err != nil || !saved.HasTokens()
}

// addSegment adds a segment to the next step. cut is the segment that completes its cut.
func (s *stepBuilder) addSegment(n, cut archive.SegmentName, l *decodedSegment) error {
	if n.Partial && s.nextStep.CompletesCut { // so that damage in the rest of the cut costs no earlier one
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
			s.changes[string(rec.Key)], s.bytes = rec, s.bytes+len(rec.Key)+len(rec.Value)+recordOverheadBytes
		}
		s.nextStep.HighestVersion = max(s.nextStep.HighestVersion, p.Seq)
	}
	passes := s.maybeAppliedThrough.GetFolder() == cut.Folder && int(s.maybeAppliedThrough.GetSegments()) <= cut.Number && !n.Partial
	if passes {
		s.maybeAppliedThrough = nil
	}
	s.nextStep.Settings = s.nextStep.Settings.Then(l.settings)
	s.nextStep.TargetCut = cmp.Or(s.maybeAppliedThrough, positionOf(cut))
	s.nextStep.CompletesCut, s.nextStep.Moment, s.nextStep.ReadOnly = !n.Partial && s.maybeAppliedThrough == nil, archive.DataMoment(archive.TimeFromMillis(n.Moment), l.Source), l.ReadOnly
	s.nextStep.TokensStale = s.tokensStale(l)
	s.verifiedThrough, s.hasSegment = archive.SegmentRange{Folder: n.Folder, Count: n.Number}, true
	if passes || knob.Reached("standby.step-bytes", s.bytes, cmp.Or(s.StepBytes, defaultStepBytes)) {
		return s.flush()
	}
	return nil
}

func (s *stepBuilder) flush() error {
	if !s.hasSegment {
		return nil
	}
	step := s.nextStep
	step.Records = slices.Collect(maps.Values(s.changes))
	s.nextStep, s.changes, s.bytes, s.hasSegment = Step{}, nil, 0, false
	s.atCut, s.steps = step.CompletesCut, s.steps+1
	if step.CompletesCut {
		s.moment, s.lastCut = step.Moment, step.TargetCut
	}
	return s.visit(&step)
}
