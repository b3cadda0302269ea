package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// ErrGap means that the segments in a target do not lead from a reader's state to the newest moment. The reader must begin again
// with the newest Base.
var ErrGap = errors.New("the continuous backup has a gap")

// ErrNotContinuous means that a target has no moment of a continuous backup.
var ErrNotContinuous = errors.New("has no continuous backup")

// Place is the place after a segment.
type Place = kringv1.SegmentPlace

// relistEvery is how often a Tail lists all markers and manifests. In between, it sees only markers that sort after the known ones.
const relistEvery = time.Minute

// Tail reads a continuous backup while it grows. It never writes to the target, and lists data files only for Base.Open. It is not safe
// for concurrent use.
type Tail struct {
	segmentReader

	catalog   *catalog // has only markers of folders, and the newest manifests without their files
	manifests []time.Time
	listed    time.Time // zero: the catalog is in doubt
	newest    string    // marker before that listing
	last      chain     // of the catalog

	checked stretch     // where seqs is valid
	broken  segmentName // was damaged at the last reading; zero: none
	probed  probe

	stepBytes int // 0: the default
}

// NewTail returns a reader of a target.
func NewTail(t target.Target, o Common) *Tail {
	return &Tail{segmentReader: segmentReader{Common: o, target: t}}
}

// refresh updates the catalog. That usually takes one listing, which is empty.
func (t *Tail) refresh(ctx context.Context) error {
	if time.Since(t.listed) < relistEvery {
		if added, err := t.target.ListAfter(ctx, "", markerPrefix, t.newest); err != nil || len(added) == 0 {
			return err
		}
	}
	return t.relist(ctx)
}

// relist lists the markers before and after the manifests. A backup that begins a period writes its manifest first, and any other
// backup its marker. So the catalog has the marker of each manifest that it needs, and the next refresh finds what came in between.
func (t *Tail) relist(ctx context.Context) error {
	t.listed, t.newest = time.Time{}, ""
	before, err := t.target.ListAfter(ctx, "", markerPrefix, "")
	if err != nil {
		return err
	}
	for _, f := range folders(before) {
		t.newest = max(t.newest, f.marker())
	}
	sizes, err := t.target.ListAfter(ctx, "", manifestPrefix, "")
	if err != nil {
		return err
	}
	if names := moments(sizes); t.catalog == nil || !slices.EqualFunc(names, t.manifests, time.Time.Equal) {
		if t.catalog, err = t.readNewest(ctx, sizes); err != nil {
			return err
		}
		t.manifests = names
	}
	if t.catalog.sizes, err = t.target.ListAfter(ctx, "", markerPrefix, ""); err != nil {
		return err
	}
	chains := t.catalog.chains()
	t.last, t.listed = chains[len(chains)-1], time.Now()
	t.base = t.last.base.m
	return nil
}

// readNewest returns a catalog that has the last chain.
func (t *Tail) readNewest(ctx context.Context, sizes map[string]int64) (*catalog, error) {
	for _, near := range []time.Time{time.Now(), {}} {
		c, err := readManifests(ctx, t.target, t.Common, sizes, near)
		if err != nil {
			return nil, err
		}
		for _, info := range slices.Backward(c.backups) {
			if info.m == nil && info.State == Unreadable { // it may begin a newer period
				return nil, info.err
			}
			if info.m != nil && info.m.Folder != "" {
				info.m.Files, c.backups = nil, []*Info{info}
				return c, nil
			}
		}
	}
	return nil, fmt.Errorf("%s %w: run 'kring backup TARGET --continuous' at the source, and wait for its first backup", t.target, ErrNotContinuous)
}

// path returns the folders from one on, up to the end of its period.
func (t *Tail) path(id string) (path []stretch) {
	follows := t.catalog.successors()
	for f, ok := follows[id]; ok && len(path) < len(follows); f, ok = follows[id] { // wrong markers may form a circle
		path, id = append(path, stretch{id, f.after}), f.id
	}
	return append(path, stretch{id, -1})
}

func (t *Tail) leadsToEnd(path []stretch) bool {
	return slices.ContainsFunc(path, func(s stretch) bool { return s.folder == t.last.base.m.Folder }) ||
		slices.ContainsFunc(t.path(t.last.base.m.Folder), func(s stretch) bool { return s.folder == path[0].folder })
}

// onPath reports whether a path counts all segments up to a place.
func onPath(path []stretch, p *Place) bool {
	return slices.ContainsFunc(path, func(s stretch) bool {
		return s.folder == p.GetFolder() && (s.count < 0 || int(p.GetSegments()) <= s.count)
	})
}

// Reading is the state of a reader's keys.
type Reading struct {
	Cluster  string
	Applied  *Place    // they have all changes up to this cut
	Applying *Place    // they may have changes up to this cut; nil: none after Applied
	Moment   time.Time // of Applied
}

// End says how far a reader has come, when no further cut can be read.
type End struct {
	Until   time.Time // the state of the last cut has lasted until then; zero: not known
	Problem error     // a damaged or missing segment hides later moments; nil: there are none
	// Beyond says that the continuous backup has continued after the last cut, so Step.ReadOnly of that cut may no longer hold.
	Beyond bool
}

// Follow passes all changes after a state to visit, in order. It passes only those of cuts that are complete in the target. Its memory
// does not depend on their number. Unless it returns an error, the reader then has the state of one cut.
func (t *Tail) Follow(ctx context.Context, from Reading, visit func(*Step) error) (End, error) {
	if err := t.refresh(ctx); err != nil {
		return End{}, err
	}
	end, err := t.follow(ctx, from, visit)
	if end.Problem != nil || errors.Is(err, ErrGap) { // pruning or a new backup may explain it
		t.listed = time.Time{}
	}
	return end, err
}

func (t *Tail) follow(ctx context.Context, from Reading, visit func(*Step) error) (End, error) {
	path := t.path(from.Applied.GetFolder())
	switch {
	case t.last.base.Cluster != from.Cluster:
		return End{}, fmt.Errorf("%w: cluster %s has taken over the target", ErrGap, t.last.base.Cluster)
	case !t.leadsToEnd(path):
		return End{}, fmt.Errorf("%w: it has begun again with a backup, or pruning has deleted the next segments", ErrGap)
	case !onPath(path, from.Applied) || !onPath(path, cmp.Or(from.Applying, from.Applied)):
		return End{}, fmt.Errorf("%w: a second process has continued it from an earlier moment", ErrGap)
	}
	s := &stepper{Tail: t, visit: visit, through: from.Applying, atCut: from.Applying == nil, place: from.Applied}
	end, err := s.run(ctx, path, int(from.Applied.GetSegments()))
	beyond := end != stretch{s.place.GetFolder(), int(s.place.GetSegments())}
	switch {
	case err != nil && !errors.Is(err, ErrDamaged):
		return End{}, err
	case !s.atCut, err != nil && stateOf(t.base.Moment, t.base.Source).After(latest(from.Moment, s.moment)):
		return End{}, fmt.Errorf("%w: %w", ErrGap, cmp.Or(err, errors.New("segments have disappeared")))
	case err != nil || s.steps > 0:
		return End{Problem: err, Beyond: beyond}, nil //nolint:nilerr // the reader has a whole cut, so damage after it is no failure
	}
	until, err := readPulse(ctx, t.target, end)
	return End{Until: until, Beyond: beyond}, err
}
