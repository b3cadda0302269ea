package readback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// ErrGap means that the segments in a target do not lead from a reader's state to the newest moment. The reader must begin again
// with the newest Base.
var ErrGap = errors.New("the continuous backup has a gap")

// ErrNotContinuous means that a target has no moment of a continuous backup.
var ErrNotContinuous = errors.New("has no continuous backup")

// SegmentPosition is the position after a segment.
type SegmentPosition = kringv1.SegmentPlace

// relistInterval is how often a Tail lists all markers and manifests. In between, it sees only markers that sort after the known ones.
const relistInterval = time.Minute

// Tail reads a continuous backup while it grows. It never writes to the target, and lists data files only for Base.Open. It is not safe
// for concurrent use.
type Tail struct {
	segmentReader

	catalog         *archive.Catalog // has only markers of folders, and the newest manifests without their files
	manifestMoments []time.Time
	lastListTime    time.Time // zero: the catalog is in doubt
	newestMarker    string    // the newest marker before that listing
	lastChain       archive.Chain
	hasLaterBackups bool // plain backups were taken after that of lastChain

	verifiedThrough archive.SegmentRange // where expectedSeqs is valid
	damagedSegment  archive.SegmentName  // was damaged at the last reading; zero: none
	lastProbe       reachProbe
	gapSince        time.Time // the start of a gap whose files may still be in transfer; zero: there is none

	StepBytes int // the size from which a step takes no further segment; 0: the default
}

// NewTail returns a reader of a target.
func NewTail(t target.Target, o archive.RunOptions) *Tail {
	return &Tail{segmentReader: segmentReader{RunOptions: o, target: t}}
}

// refresh updates the catalog. That usually takes one listing, which is empty.
func (t *Tail) refresh(ctx context.Context) error {
	if time.Since(t.lastListTime) < relistInterval {
		if added, err := t.target.ListAfter(ctx, "", archive.FolderMarkerPrefix, t.newestMarker); err != nil || len(added) == 0 {
			return err
		}
	}
	return t.relist(ctx)
}

// relist lists the markers before and after the manifests. A backup that begins a period writes its manifest first, and any other
// backup its marker. So the catalog has the marker of each manifest that it needs, and the next refresh finds what came in between.
func (t *Tail) relist(ctx context.Context) error {
	t.lastListTime, t.newestMarker = time.Time{}, ""
	before, err := t.target.ListAfter(ctx, "", archive.FolderMarkerPrefix, "")
	if err != nil {
		return err
	}
	for _, f := range archive.Listing(before).Folders() {
		t.newestMarker = max(t.newestMarker, f.MarkerName())
	}
	sizes, err := t.target.ListAfter(ctx, "", archive.ManifestPrefix, "")
	if err != nil {
		return err
	}
	names := archive.Listing(sizes).BackupMoments()
	if t.catalog == nil || !slices.EqualFunc(names, t.manifestMoments, time.Time.Equal) {
		if t.catalog, err = t.readNewest(ctx, sizes); err != nil {
			return err
		}
		t.manifestMoments = names
	}
	if t.catalog.Listing, err = t.target.ListAfter(ctx, "", archive.FolderMarkerPrefix, ""); err != nil {
		return err
	}
	chains := t.catalog.Chains()
	t.lastChain, t.lastListTime = chains[len(chains)-1], time.Now()
	t.base = t.lastChain.Base.Manifest
	return nil
}

// readNewest returns a catalog that has the last chain.
func (t *Tail) readNewest(ctx context.Context, sizes archive.Listing) (*archive.Catalog, error) {
	for _, near := range []time.Time{time.Now(), {}} {
		c, err := archive.ReadManifests(ctx, t.target, t.RunOptions, sizes, near)
		if err != nil {
			return nil, err
		}
		for _, info := range slices.Backward(c.Backups) {
			if info.Manifest == nil && info.State == archive.Unreadable { // it may begin a newer period
				return nil, info.Err
			}
			if info.Manifest != nil && info.Manifest.Folder != "" {
				t.hasLaterBackups = info != c.LastBackup()
				info.Manifest.Files, c.Backups = nil, []*archive.Summary{info}
				return c, nil
			}
		}
	}
	switch claims, err := t.target.ListAfter(ctx, "", archive.ContinuousClaimFiles.Name(0), ""); {
	case err != nil:
		return nil, err
	case len(claims) > 0:
		return nil, fmt.Errorf("%s %w yet, because its first backup is not complete", t.target, ErrNotContinuous)
	}
	return nil, fmt.Errorf("%s %w: run 'kring backup TARGET --continuous' at the source, and wait for its first backup", t.target, ErrNotContinuous)
}

// CheckNoNewerBackup returns an error if a plain backup has newer keys than the end of the continuous backup. No
// segment leads to those keys. If a later backup has the same keys, it returns the settings of that one. It covers the
// backups that the last call of Base has seen.
func (t *Tail) CheckNoNewerBackup(ctx context.Context) (*archive.SavedSettings, error) {
	if !t.hasLaterBackups {
		return nil, nil
	}
	c, err := archive.ReadCatalog(ctx, t.target, t.RunOptions, time.Time{})
	if err != nil {
		return nil, err
	}
	ch, _ := c.LastChain()
	last := c.LastBackup()
	if ch.Base == nil || ch.Base == last {
		return nil, nil
	}
	end, err := c.NewestPoint(ctx, ch)
	if err != nil {
		return nil, err
	}
	order, err := c.Compare(ctx, end, last)
	hasSameKeys := err == nil && order == 0 && last.Manifest != nil
	if hasSameKeys && last.Moment.After(end.Moment) {
		return last.Manifest.ReadSettings(t.SecretKeys)
	}
	if order >= 0 && !errors.Is(err, archive.ErrAmbiguous) {
		return nil, err
	}
	return nil, fmt.Errorf("the continuous backup in %s ends at %s, and does not reach the keys of the backup of %s",
		t.target, archive.FormatMoment(end.Moment), archive.FormatMoment(last.Moment))
}

// rangesFrom returns the folders from one on, up to the end of its period.
func (t *Tail) rangesFrom(id string) (path []archive.SegmentRange) {
	follows := t.catalog.SuccessorFolders()
	for f, ok := follows[id]; ok && len(path) < len(follows); f, ok = follows[id] { // wrong markers may form a circle
		path, id = append(path, archive.SegmentRange{Folder: id, Count: f.ParentSegments}), f.ID
	}
	return append(path, archive.SegmentRange{Folder: id, Count: -1})
}

func (t *Tail) leadsToEnd(path []archive.SegmentRange) bool {
	return slices.ContainsFunc(path, func(s archive.SegmentRange) bool { return s.Folder == t.lastChain.Base.Manifest.Folder }) ||
		slices.ContainsFunc(t.rangesFrom(t.lastChain.Base.Manifest.Folder), func(s archive.SegmentRange) bool { return s.Folder == path[0].Folder })
}

// onPath reports whether a path counts all segments up to a position.
func onPath(path []archive.SegmentRange, p *SegmentPosition) bool {
	return slices.ContainsFunc(path, func(s archive.SegmentRange) bool {
		return s.Folder == p.GetFolder() && (s.Count < 0 || int(p.GetSegments()) <= s.Count)
	})
}

// ReaderState is the state of a reader's keys.
type ReaderState struct {
	Cluster      string
	Applied      *SegmentPosition // they have all changes up to this cut
	Applying     *SegmentPosition // they may have changes up to this cut; nil: none after Applied
	Moment       time.Time        // the moment of Applied
	LoadedBackup LoadedBackup
	// GapTimeout is how long the reader waits for missing files before they count as a gap. A copy of a target may
	// receive a manifest before the segments that lead to it.
	GapTimeout time.Duration
}

// FollowResult says how far a reader has come, when no further cut can be read.
type FollowResult struct {
	IdleUntil time.Time // the state of the last cut has lasted until then; zero: not known
	Problem   error     // a damaged or missing segment hides later moments; nil: there are none
	// HasLaterData says that the continuous backup has continued after the last cut, so Step.ReadOnly of that cut may no longer hold.
	HasLaterData bool
}

// Follow passes all changes after a state to visit, in order. It passes only those of cuts that are complete in the target. Its memory
// does not depend on their number. Unless it returns an error, the reader then has the state of one cut. Before a held
// loss, it returns a LossError.
func (t *Tail) Follow(ctx context.Context, from ReaderState, visit func(*Step) error) (FollowResult, error) {
	if err := t.refresh(ctx); err != nil {
		return FollowResult{}, err
	}
	reached := from
	end, err := t.follow(ctx, from, reached.trackSteps(visit))
	if end.Problem != nil || errors.Is(err, ErrGap) { // pruning or a new backup may explain it
		t.lastListTime = time.Time{}
	}
	if !errors.Is(err, ErrGap) || reached.Applied != from.Applied {
		t.gapSince = time.Time{}
	}
	if !errors.Is(err, ErrGap) {
		return end, err
	}
	return t.handleGap(ctx, reached, err, visit)
}

// trackSteps returns visit, and moves the state with each step that visit accepts.
func (r *ReaderState) trackSteps(visit func(*Step) error) func(*Step) error {
	return func(s *Step) error {
		if err := visit(s); err != nil {
			return err
		}
		r.Applying = s.TargetCut
		if s.CompletesCut {
			r.Applied, r.Applying, r.Moment = s.TargetCut, nil, s.Moment
		}
		return nil
	}
}

func (r *ReaderState) isOnPath(path []archive.SegmentRange) bool {
	return onPath(path, r.Applied) && onPath(path, cmp.Or(r.Applying, r.Applied))
}

func (t *Tail) newStepBuilder(from ReaderState, visit func(*Step) error) *stepBuilder {
	return &stepBuilder{Tail: t, visit: visit, maybeAppliedThrough: from.Applying, atCut: from.Applying == nil, lastCut: from.Applied}
}

func (t *Tail) follow(ctx context.Context, from ReaderState, visit func(*Step) error) (FollowResult, error) {
	path := t.rangesFrom(from.Applied.GetFolder())
	switch {
	case t.lastChain.Base.Cluster != from.Cluster:
		return FollowResult{}, fmt.Errorf("%w: cluster %s has taken over the target", ErrGap, t.lastChain.Base.Cluster)
	case !t.leadsToEnd(path):
		return FollowResult{}, fmt.Errorf("%w: it has begun again with a backup, or pruning has deleted the next segments", ErrGap)
	case !from.isOnPath(path):
		return FollowResult{}, fmt.Errorf("%w: a second process has continued it from an earlier moment", ErrGap)
	}
	s := t.newStepBuilder(from, visit)
	end, err := s.run(ctx, path, int(from.Applied.GetSegments()))
	beyond := end != archive.SegmentRange{Folder: s.lastCut.GetFolder(), Count: int(s.lastCut.GetSegments())}
	switch {
	case err != nil && !errors.Is(err, archive.ErrDamaged):
		return FollowResult{}, err
	case !s.atCut, err != nil && archive.DataMoment(t.base.Moment, t.base.Source).After(archive.Latest(from.Moment, s.moment)):
		return FollowResult{}, fmt.Errorf("%w: %w", ErrGap, cmp.Or(err, errors.New("segments have disappeared")))
	case err != nil || s.steps > 0:
		return FollowResult{Problem: err, HasLaterData: beyond}, nil //nolint:nilerr // the reader has a whole cut, so damage after it is no failure
	}
	until, err := archive.ReadIdleMarker(ctx, t.target, end)
	return FollowResult{IdleUntil: until, HasLaterData: beyond}, err
}
