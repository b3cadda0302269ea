package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// Tail reads a continuous backup while it grows. It never writes to the target. It is not safe for concurrent use.
type Tail struct {
	Common
	target target.Target

	catalog *catalog
	names   string // of the manifests and markers from which catalog was read
	last    chain  // of the catalog

	checked stretch           // where seqs is valid
	seqs    map[uint32]uint64 // at which the next page of a partition must begin, if that is known
	broken  segmentName       // was damaged at the last reading; zero: none

	stepBytes int // 0: the default
}

// NewTail returns a reader of a target.
func NewTail(t target.Target, o Common) *Tail { return &Tail{Common: o, target: t} }

// refresh lists the target. It reads the manifests only if backups or folders have changed.
func (t *Tail) refresh(ctx context.Context) error {
	sizes, err := t.target.List(ctx)
	if err != nil {
		return err
	}
	names := strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(sizes)), func(name string) bool { return dataName.MatchString(name) }), " ")
	if t.catalog != nil && names == t.names {
		return nil
	}
	c, err := readManifests(ctx, t.target, t.Common, sizes, time.Time{})
	if err != nil {
		return err
	}
	chains := c.chains()
	for _, info := range slices.Backward(c.backups) {
		if len(chains) > 0 && info == chains[len(chains)-1].base {
			t.catalog, t.names, t.last = c, names, chains[len(chains)-1]
			return nil
		}
		if info.m == nil && info.State == Unreadable { // it may begin a newer period
			return info.err
		}
	}
	return fmt.Errorf("%s %w: run 'kring backup TARGET --continuous' at the source, and wait for its first backup", t.target, ErrNotContinuous)
}

// Base is a backup that segments continue.
type Base struct {
	Cluster    string
	Moment     time.Time
	Place      *Place // at which its segments begin
	Partitions int
	Highest    uint64              // of its versions
	Tokens     *kringv1.AccessList // nil: it has none, because no administrator took it
	// Open checks the backup's files. walk passes each key of a partition to visit, which may keep it. It is safe for concurrent use.
	Open func(ctx context.Context) (walk Walk, err error)
}

// Walk reads the keys of one partition.
type Walk func(ctx context.Context, partition int, visit func(*kringv1.BackupRecord) error) error

// Base returns the backup of a moment if segments lead from it to the newest moment. Otherwise it returns the newest such backup.
func (t *Tail) Base(ctx context.Context, wanted time.Time) (*Base, error) {
	if err := t.refresh(ctx); err != nil {
		return nil, err
	}
	info := t.last.base
	for _, ch := range t.catalog.chains() {
		if ch.base.Moment.Equal(wanted) && ch.base.State == Complete && ch.live && t.leadsToEnd(t.path(ch.base.m.Folder)) {
			info = ch.base
		}
	}
	m := info.m
	b := &Base{Cluster: m.Cluster, Moment: m.Moment, Place: &Place{Folder: m.Folder}, Partitions: len(m.Partitions), Highest: m.highestVersion()}
	b.Open = func(ctx context.Context) (Walk, error) {
		if info.State != Complete {
			return nil, info.err
		}
		r, err := newReader(ctx, t.target, m, nil, t.Common)
		return r.walkDetached, err
	}
	s, err := m.settings(t.SecretKeys)
	if s != nil && (m.HasTokens || s.Open) {
		b.Tokens = &kringv1.AccessList{Tokens: s.tokens}
	}
	return b, err
}

func (r *reader) walkDetached(ctx context.Context, partition int, visit func(*record) error) error {
	return r.walk(ctx, partition, func(rec *record) error {
		rec, err := detach(rec)
		if err != nil {
			return err
		}
		return visit(rec)
	})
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
}

// Follow passes all changes after a state to visit, in order. It passes only those of cuts that are complete in the target. Its memory
// does not depend on their number. Unless it returns an error, the reader then has the state of one cut.
func (t *Tail) Follow(ctx context.Context, from Reading, visit func(*Step) error) (End, error) {
	if err := t.refresh(ctx); err != nil {
		return End{}, err
	}
	path := t.path(from.Applied.GetFolder())
	switch {
	case t.last.base.Cluster != from.Cluster:
		return End{}, fmt.Errorf("%w: cluster %s has taken over the target", ErrGap, t.last.base.Cluster)
	case !t.leadsToEnd(path):
		return End{}, fmt.Errorf("%w: it has begun again with a backup, or pruning has deleted the next segments", ErrGap)
	case !onPath(path, from.Applied) || !onPath(path, cmp.Or(from.Applying, from.Applied)):
		return End{}, fmt.Errorf("%w: a second process has continued it from an earlier moment", ErrGap)
	}
	s := &stepper{Tail: t, visit: visit, through: from.Applying, atCut: from.Applying == nil}
	end, err := s.run(ctx, path, int(from.Applied.GetSegments()))
	switch {
	case err != nil && !errors.Is(err, ErrDamaged):
		return End{}, err
	case !s.atCut, err != nil && t.last.base.Moment.After(latest(from.Moment, s.moment)):
		return End{}, fmt.Errorf("%w: %w", ErrGap, cmp.Or(err, errors.New("segments have disappeared")))
	case err != nil || s.steps > 0:
		return End{Problem: err}, nil //nolint:nilerr // the reader has a whole cut, so damage after it is no failure
	}
	until, err := readPulse(ctx, t.target, end)
	return End{Until: until}, err
}
