package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// Period is a time without a gap: its moments are at most maxPause apart, unless no key has changed between them.
type Period struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	State   string    `json:"state"`             // Complete; otherwise the period should be longer, and To is its last good moment
	Problem string    `json:"problem,omitempty"` // why it is damaged or unreadable
}

// Periods returns the periods in a target, in the order in which they were saved. It checks that no segment is missing. With
// verify, it also reads every segment, and renews the marks of damaged ones.
func Periods(ctx context.Context, t target.Target, o Common, verify bool) ([]Period, error) {
	all := []Period{}
	if sizes, err := t.List(ctx); err != nil || len(folders(sizes)) == 0 {
		return all, err
	}
	c, err := readCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return nil, err
	}
	chains, parallel := slices.DeleteFunc(c.chains(), func(ch chain) bool { return !ch.live }), o.Parallel
	if verify { // it reads the segments of one backup in parallel
		parallel = 1
	}
	parts, p := make([][]Period, len(chains)), new(patience)
	var done atomic.Int64
	err = each(ctx, parallel, len(chains), func(ctx context.Context, i int) (err error) {
		parts[i], err = c.periodsOf(ctx, o, chains[i], verify, p)
		o.Progress("reading the continuous backup", done.Add(1), int64(len(chains)))
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, next := range slices.Concat(parts...) {
		if n := len(all) - 1; n >= 0 && all[n].State == Complete && sameCut(all[n].To, next.From) {
			next.From, all = all[n].From, all[:n]
		}
		all = append(all, next)
	}
	return all, nil
}

// sameCut allows for the millisecond by which a backup avoids the name of another one.
func sameCut(a, b time.Time) bool { return a.Sub(b).Abs() <= time.Millisecond }

// periodsOf returns the periods of a chain, up to its first problem.
func (c *catalog) periodsOf(ctx context.Context, o Common, ch chain, verify bool, p *patience) ([]Period, error) {
	all, problem, lastGood := []Period{{From: ch.base.Moment, To: ch.base.Moment, State: Complete}}, ch.base.err, ch.base.Moment
	if problem == nil && verify {
		c, lastGood, problem = c.verifySegments(ctx, o, ch)
	}
	for s, err := range c.spans(ctx, ch) {
		if err = cmp.Or(err, s.problem); err != nil || problem != nil && s.from.After(lastGood) || ch.base.err != nil {
			problem = cmp.Or(problem, err)
			break
		}
		if s.from.Sub(all[len(all)-1].To) > maxPause {
			all = append(all, Period{From: s.from, State: Complete})
		}
		all[len(all)-1].To = s.to
	}
	if err := p.fatal(ctx, problem); err != nil || problem == nil {
		return all, err
	}
	sizes, err := c.target.List(ctx)
	if err != nil || !liveFolders(sizes)[ch.base.m.Folder] || !listed(sizes, manifestName(ch.base.Moment)) { // pruned meanwhile
		return nil, err
	}
	if i := new(interruption); errors.As(problem, &i) {
		problem = i.cause
	}
	var judged Info
	judged.judge(problem)
	all[len(all)-1].State, all[len(all)-1].Problem = judged.State, judged.Problem
	return all, nil
}

// verifySegments reads the segments of a chain, whatever earlier checks have found, and removes the marks of intact ones. It
// returns the catalog with only the mark that it has set, the last good moment, and the problem after that.
func (c *catalog) verifySegments(ctx context.Context, o Common, ch chain) (*catalog, time.Time, error) {
	checked := *c
	checked.sizes = maps.Clone(c.sizes)
	maps.DeleteFunc(checked.sizes, func(name string, _ int64) bool { return strings.HasPrefix(name, damagedSegmentPrefix) })
	r := replay{Common: o, catalog: &checked, chain: ch, sealed: ch.base.Encrypted && o.SecretKeys.Empty()}
	r.visit = func(n segmentName, _ []logPage) error {
		if !listed(c.sizes, n.damageMarker()) {
			return nil
		}
		if err := c.target.Delete(ctx, n.damageMarker()); err != nil {
			o.Say(fmt.Sprintf("%s is intact again, but other commands still refuse it: %v", n, err))
		}
		return nil
	}
	err := r.run(ctx)
	if r.damaged != (segmentName{}) {
		checked.sizes[r.damaged.damageMarker()] = 0
	}
	return &checked, r.lastGood, err
}
