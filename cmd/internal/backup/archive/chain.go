package archive

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"
)

// This file decides which moments a target has. Every command that lists, reads, keeps or claims moments uses chains
// and state intervals.

// MaxMomentSpacing is the longest time between two moments that is no gap. A continuous backup takes a cut every second, and may repeat one.
const MaxMomentSpacing = 3 * time.Second

// Chain is a backup of a continuous backup, with the segments that continue it.
type Chain struct {
	Base       *Summary
	Ranges     []SegmentRange
	nextBackup *Summary // the backup at which Ranges ends; nil: the continuous backup ends here, or continues
	Unpruned   bool     // pruning has not deleted its segments
}

// SegmentRange is a folder, and how many of its segments count; -1: all.
type SegmentRange struct {
	Folder string
	Count  int
}

// SuccessorFolders returns the folder that continues each folder. If two folders continue the same one, a process has taken over from
// another. Both have exact moments. The one that has branched off first is of the newer process.
func (c *Catalog) SuccessorFolders() map[string]Folder {
	follows := make(map[string]Folder)
	for _, f := range c.Listing.Folders() {
		if other, ok := follows[f.Parent]; !ok || f.ParentSegments <= other.ParentSegments {
			follows[f.Parent] = f
		}
	}
	return follows
}

// Chains returns the chains in the order in which their backups were taken.
func (c *Catalog) Chains() (all []Chain) {
	follows, begins, live := c.SuccessorFolders(), make(map[string]*Summary), c.Listing.UnprunedFolders()
	for _, info := range c.Backups {
		if info.Manifest != nil && info.Manifest.Folder != "" {
			begins[info.Manifest.Folder], all = info, append(all, Chain{Base: info, Unpruned: live[info.Manifest.Folder]})
		}
	}
	for i := range all {
		ch := &all[i]
		for id := ch.Base.Manifest.Folder; ch.nextBackup == nil && len(ch.Ranges) <= len(follows); { // wrong markers may form a circle
			f, ok := follows[id]
			if !ok {
				ch.Ranges = append(ch.Ranges, SegmentRange{id, -1})
				break
			}
			ch.Ranges, ch.nextBackup, id = append(ch.Ranges, SegmentRange{id, f.ParentSegments}), begins[f.ID], f.ID
		}
	}
	return all
}

// LastChain returns the chain that a continuous backup would continue. It returns false if the target has none, or has passed to
// another cluster since.
func (c *Catalog) LastChain() (Chain, bool) {
	all := c.Chains()
	if len(all) == 0 {
		return Chain{}, false
	}
	last := all[len(all)-1]
	return last, !slices.ContainsFunc(c.Backups[slices.Index(c.Backups, last.Base):], func(i *Summary) bool {
		return i.Manifest != nil && i.Cluster != last.Base.Cluster
	})
}

// endsBy reports whether the markers alone show that the chain has no moment after t.
func (ch Chain) endsBy(t time.Time) bool {
	return ch.nextBackup != nil && !ch.nextBackup.Moment.After(t)
}

// Segments returns the names of a chain's segments, in order. In the place of one that is missing or known to be damaged, it
// returns ErrDamaged and continues. It ends after any other error.
func (c *Catalog) Segments(ctx context.Context, ch Chain) iter.Seq2[SegmentName, error] {
	return func(yield func(SegmentName, error) bool) {
		if !ch.Unpruned {
			return
		}
		for _, s := range ch.Ranges {
			if !c.YieldSegments(ctx, s, 0, yield) {
				return
			}
		}
	}
}

// YieldSegments is Segments for one range, of which it skips the first ones. It returns false if the caller must end.
func (c *Catalog) YieldSegments(ctx context.Context, s SegmentRange, skip int, yield func(SegmentName, error) bool) bool {
	names, err := c.listFolderAfter(ctx, s, skip)
	if err != nil {
		yield(SegmentName{}, err)
		return false
	}
	next := skip + 1
	missing := func() error { return Damagef(FolderPath(s.Folder), "segment %d is missing", next) }
	for _, n := range names {
		if n.Number != next && !yield(SegmentName{}, missing()) {
			return false
		}
		if c.Listing.Has(n.DamageMarker()) && !yield(SegmentName{}, Damagef(n.String(), "an earlier check has marked it")) {
			return false
		}
		if !yield(n, nil) {
			return false
		}
		next = n.Number + 1
	}
	return next > s.Count || yield(SegmentName{}, missing())
}

// stateInterval is a time in which the keys had the state of one cut, as far as the continuous backup has seen.
type stateInterval struct {
	From, To    time.Time
	lastSegment SegmentName // completes the cut; zero: it is that of the backup
	Problem     error       // a BrokenChainError: the interval cannot be restored
}

// StateIntervals returns the intervals of a chain, in order. The first one begins at the backup. It ends after an
// error.
func (c *Catalog) StateIntervals(ctx context.Context, ch Chain) iter.Seq2[stateInterval, error] {
	return func(yield func(stateInterval, error) bool) {
		s := stateInterval{From: ch.Base.Moment, To: ch.Base.Moment}
		for n, err := range c.Segments(ctx, ch) {
			next := stateInterval{From: TimeFromMillis(n.Moment), lastSegment: n, Problem: s.Problem}
			switch {
			case err != nil && !errors.Is(err, ErrDamaged):
				yield(stateInterval{}, err)
				return
			case err != nil && s.Problem != nil:
				continue
			case err != nil:
				next = stateInterval{From: s.To.Add(time.Millisecond), Problem: WithLastGoodMoment(err, s.To)}
			default:
				s.To = Latest(s.To, TimeFromMillis(n.After))
			}
			if n.Partial {
				continue
			}
			if !yield(s, nil) {
				return
			}
			s, s.To = next, next.From
		}
		yield(s, nil)
	}
}

// ChainReaches reports whether a chain has a moment at or after t, and no later backup stands for it. A date in the future does not count.
func (c *Catalog) ChainReaches(ctx context.Context, ch Chain, t time.Time) (bool, error) {
	if ch.endsBy(t) {
		return false, nil
	}
	for s, err := range c.StateIntervals(ctx, ch) {
		if err != nil || !s.To.Before(t) {
			return err == nil && time.Until(s.From) <= MaxClockSkew, err
		}
	}
	return false, nil
}

// ContinuousEnd returns where the continuous backup of the target's cluster ends. Every segment and every start of a continuous backup changes
// that. It returns the zero value if there is no such continuous backup.
func (c *Catalog) ContinuousEnd(ctx context.Context) (SegmentRange, error) {
	ch, ok := c.LastChain()
	if !ok {
		return SegmentRange{}, nil
	}
	last := ch.Ranges[len(ch.Ranges)-1]
	names, err := c.listFolder(ctx, last)
	last.Count = 0
	if len(names) > 0 {
		last.Count = names[len(names)-1].Number
	}
	return last, err
}

// BrokenChainError is the reason why a continuous backup cannot be read beyond a moment.
type BrokenChainError struct {
	Cause    error
	LastGood time.Time
}

func (e *BrokenChainError) Unwrap() error { return e.Cause }

func (e *BrokenChainError) Error() string {
	return fmt.Sprintf("%v\nThe last good moment before it is %s: --at selects it", e.Cause, FormatMoment(e.LastGood))
}

// WithLastGoodMoment adds the last good moment to damage. It returns other errors as they are.
func WithLastGoodMoment(err error, lastGood time.Time) error {
	if errors.Is(err, ErrDamaged) {
		return &BrokenChainError{err, lastGood}
	}
	return err
}

// Cut is what a target knows of the logs after a backup or a segment.
type Cut struct {
	Disks        Disks
	Positions    []Position
	LastSegment  SegmentName // zero: the cut is that of the backup
	SourceMillis int64       // see CutMetadata
}

// CutAfter returns the cut after a segment of a chain. If the chain does not have that one, it returns the cut after all.
func (c *Catalog) CutAfter(ctx context.Context, ch Chain, wanted SegmentName) (Cut, error) {
	var recent []SegmentName // together, they have the position of every partition that has changed
	for n, err := range c.Segments(ctx, ch) {
		if err != nil {
			return Cut{}, err
		}
		if n.HasAllPositions() {
			recent = nil
		}
		recent = append(recent, n)
		if n == wanted {
			break
		}
	}
	base := ch.Base.Manifest
	cut := Cut{Positions: slices.Clone(base.Partitions), SourceMillis: base.Source, Disks: base.Disks}
	for _, n := range recent {
		s, err := ReadSegment(ctx, c.Target, n, len(cut.Positions))
		if err != nil {
			return Cut{}, err
		}
		for id, p := range s.Positions {
			cut.Positions[id] = p
		}
		cut.LastSegment, cut.SourceMillis = n, s.Source
		if len(s.Disks) > 0 {
			cut.Disks = s.Disks
		}
	}
	return cut, nil
}

// CutOf returns the cut of a point. m is the manifest of its backup.
func (c *Catalog) CutOf(ctx context.Context, p RestorePoint, m *Manifest) (Cut, error) {
	if p.LastSegment == (SegmentName{}) {
		return Cut{Positions: m.Partitions, SourceMillis: m.Source, Disks: m.Disks}, nil
	}
	return c.CutAfter(ctx, p.Chain, p.LastSegment)
}
