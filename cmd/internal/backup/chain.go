package backup

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"
)

// This file decides which moments a target has. Every command that lists, reads, keeps or claims moments asks chains and spans.

// maxPause is the longest time between two moments that is no gap. A continuous backup takes a cut every second, and may repeat one.
const maxPause = 3 * time.Second

// chain is a backup of a continuous backup, with the segments that continue it.
type chain struct {
	base *Info
	path []stretch
	next *Info // the backup at which the path ends; nil: the continuous backup ends here, or continues
	live bool  // pruning has not deleted its segments
}

// stretch is a folder, and how many of its segments count; -1: all.
type stretch struct {
	folder string
	count  int
}

// successors returns the folder that continues each folder. If two folders continue the same one, a process has taken over from
// another. Both have exact moments. The one that has branched off first is of the newer process.
func (c *catalog) successors() map[string]folder {
	follows := make(map[string]folder)
	for _, f := range folders(c.sizes) {
		if other, ok := follows[f.parent]; !ok || f.after <= other.after {
			follows[f.parent] = f
		}
	}
	return follows
}

// chains returns the chains in the order in which their backups were taken.
func (c *catalog) chains() (all []chain) {
	follows, begins, live := c.successors(), make(map[string]*Info), liveFolders(c.sizes)
	for _, info := range c.backups {
		if info.m != nil && info.m.Folder != "" {
			begins[info.m.Folder], all = info, append(all, chain{base: info, live: live[info.m.Folder]})
		}
	}
	for i := range all {
		ch := &all[i]
		for id := ch.base.m.Folder; ch.next == nil && len(ch.path) <= len(follows); { // wrong markers may form a circle
			f, ok := follows[id]
			if !ok {
				ch.path = append(ch.path, stretch{id, -1})
				break
			}
			ch.path, ch.next, id = append(ch.path, stretch{id, f.after}), begins[f.id], f.id
		}
	}
	return all
}

// lastChain returns the chain that a continuous backup would continue. It returns false if the target has none, or has passed to
// another cluster since.
func (c *catalog) lastChain() (chain, bool) {
	all := c.chains()
	if len(all) == 0 {
		return chain{}, false
	}
	last := all[len(all)-1]
	return last, !slices.ContainsFunc(c.backups[slices.Index(c.backups, last.base):], func(i *Info) bool {
		return i.m != nil && i.Cluster != last.base.Cluster
	})
}

// endsBy reports whether the markers alone show that the chain has no moment after t.
func (ch chain) endsBy(t time.Time) bool { return ch.next != nil && !ch.next.Moment.After(t) }

// segments returns the names of a chain's segments, in order. In the place of one that is missing or known to be damaged, it
// returns ErrDamaged and continues. It ends after any other error.
func (c *catalog) segments(ctx context.Context, ch chain) iter.Seq2[segmentName, error] {
	return func(yield func(segmentName, error) bool) {
		if !ch.live {
			return
		}
		for _, s := range ch.path {
			if !c.yieldSegments(ctx, s, 0, yield) {
				return
			}
		}
	}
}

// yieldSegments is segments for one stretch, without its first ones. It returns false if the caller must end.
func (c *catalog) yieldSegments(ctx context.Context, s stretch, skip int, yield func(segmentName, error) bool) bool {
	names, err := c.listFolderAfter(ctx, s, skip)
	if err != nil {
		yield(segmentName{}, err)
		return false
	}
	next := skip + 1
	missing := func() error { return damaged(folderPath(s.folder), "segment %d is missing", next) }
	for _, n := range names {
		if n.number != next && !yield(segmentName{}, missing()) {
			return false
		}
		if listed(c.sizes, n.damageMarker()) && !yield(segmentName{}, damaged(n.String(), "an earlier check has marked it")) {
			return false
		}
		if !yield(n, nil) {
			return false
		}
		next = n.number + 1
	}
	return next > s.count || yield(segmentName{}, missing())
}

// span is a time in which the keys had the state of one cut, as far as the continuous backup has seen.
type span struct {
	from, to time.Time
	last     segmentName // completes the cut; zero: it is that of the backup
	problem  error       // an interruption: the span cannot be restored
}

// spans returns the spans of a chain, in order. The first one begins at the backup. It ends after an error.
func (c *catalog) spans(ctx context.Context, ch chain) iter.Seq2[span, error] {
	return func(yield func(span, error) bool) {
		s := span{from: ch.base.Moment, to: ch.base.Moment}
		for n, err := range c.segments(ctx, ch) {
			next := span{from: timeOf(n.moment), last: n, problem: s.problem}
			switch {
			case err != nil && !errors.Is(err, ErrDamaged):
				yield(span{}, err)
				return
			case err != nil && s.problem != nil:
				continue
			case err != nil:
				next = span{from: s.to.Add(time.Millisecond), problem: interrupted(err, s.to)}
			default:
				s.to = latest(s.to, timeOf(n.after))
			}
			if n.partial {
				continue
			}
			if !yield(s, nil) {
				return
			}
			s, s.to = next, next.from
		}
		yield(s, nil)
	}
}

// reaches reports whether a chain has a moment at or after t, and no later backup stands for it. A date in the future does not count.
func (c *catalog) reaches(ctx context.Context, ch chain, t time.Time) (bool, error) {
	if ch.endsBy(t) {
		return false, nil
	}
	for s, err := range c.spans(ctx, ch) {
		if err != nil || !s.to.Before(t) {
			return err == nil && time.Until(s.from) <= clockSlack, err
		}
	}
	return false, nil
}

// end returns where the continuous backup of the target's cluster ends. Every segment and every start of a continuous backup changes
// that. It returns the zero value if there is no such continuous backup.
func (c *catalog) end(ctx context.Context) (stretch, error) {
	ch, ok := c.lastChain()
	if !ok {
		return stretch{}, nil
	}
	last := ch.path[len(ch.path)-1]
	names, err := c.listFolder(ctx, last)
	last.count = 0
	if len(names) > 0 {
		last.count = names[len(names)-1].number
	}
	return last, err
}
