package readback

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

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// Period is a time without a gap: its moments are at most MaxMomentSpacing apart, unless no key has changed between them.
type Period struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	State   string    `json:"state"`             // Complete; otherwise the period should be longer, and To is its last good moment
	Problem string    `json:"problem,omitempty"` // why it is damaged or unreadable
	Follows string    `json:"follows,omitempty"` // see Summary.Follows of the backup that begins it
}

// Periods returns the periods in a target, in the order in which they were saved. It checks that no segment is missing. With
// verify, it also reads every segment, and renews the marks of damaged ones.
func Periods(ctx context.Context, t target.Target, o archive.RunOptions, verify bool) ([]Period, error) {
	all := []Period{}
	if sizes, err := archive.List(ctx, t); err != nil || len(sizes.Folders()) == 0 {
		return all, err
	}
	c, err := archive.ReadCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return nil, err
	}
	chains, parallel := slices.DeleteFunc(c.Chains(), func(ch archive.Chain) bool { return !ch.Unpruned }), o.Parallel
	if verify { // it reads the segments of one backup in parallel
		parallel = 1
	}
	parts, p := make([][]Period, len(chains)), new(archive.TimeoutBudget)
	var done atomic.Int64
	err = archive.InParallel(ctx, parallel, len(chains), func(ctx context.Context, i int) (err error) {
		parts[i], err = periodsOf(ctx, c, o, chains[i], verify, p)
		o.Progress("reading the continuous backup", done.Add(1), int64(len(chains)))
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, next := range slices.Concat(parts...) {
		if n := len(all) - 1; n >= 0 && all[n].State == archive.Complete && sameCut(all[n].To, next.From) {
			next.From, next.Follows, all = all[n].From, cmp.Or(all[n].Follows, next.Follows), all[:n]
		}
		all = append(all, next)
	}
	return all, nil
}

// sameCut allows for the millisecond by which a backup avoids the name of another one.
func sameCut(a, b time.Time) bool { return a.Sub(b).Abs() <= time.Millisecond }

// periodsOf returns the periods of a chain, up to its first problem.
func periodsOf(ctx context.Context, c *archive.Catalog, o archive.RunOptions, ch archive.Chain, verify bool, p *archive.TimeoutBudget) ([]Period, error) {
	all, problem, lastGood := []Period{{From: ch.Base.Moment, To: ch.Base.Moment, State: archive.Complete, Follows: ch.Base.Follows}}, ch.Base.Err, ch.Base.Moment
	if problem == nil && verify {
		c, lastGood, problem = verifySegments(ctx, c, o, ch)
	}
	for s, err := range c.StateIntervals(ctx, ch) {
		afterDamage := problem != nil && s.From.After(lastGood)
		if err = cmp.Or(err, s.Problem); err != nil || afterDamage || ch.Base.Err != nil {
			problem = cmp.Or(problem, err)
			break
		}
		if s.From.Sub(all[len(all)-1].To) > archive.MaxMomentSpacing {
			all = append(all, Period{From: s.From, State: archive.Complete})
		}
		all[len(all)-1].To = s.To
	}
	if err := p.FatalError(ctx, problem); err != nil || problem == nil {
		return all, err
	}
	sizes, err := archive.List(ctx, c.Target)
	if err != nil || !sizes.UnprunedFolders()[ch.Base.Manifest.Folder] || !sizes.Has(archive.ManifestName(ch.Base.Moment)) { // pruned meanwhile
		return nil, err
	}
	if i := new(archive.BrokenChainError); errors.As(problem, &i) {
		problem = i.Cause
	}
	var summary archive.Summary
	summary.RecordProblem(problem)
	all[len(all)-1].State, all[len(all)-1].Problem = summary.State, summary.Problem
	return all, nil
}

// verifySegments reads the segments of a chain, whatever earlier checks have found, and removes the marks of intact ones. It
// returns the catalog with only the mark that it has set, the last good moment, and the problem after that.
func verifySegments(ctx context.Context, c *archive.Catalog, o archive.RunOptions, ch archive.Chain) (*archive.Catalog, time.Time, error) {
	checked := *c
	checked.Listing = maps.Clone(c.Listing)
	maps.DeleteFunc(checked.Listing, func(name string, _ int64) bool { return strings.HasPrefix(name, archive.DamagedSegmentPrefix) })
	r := replay{RunOptions: o, catalog: &checked, chain: ch, skipDecryption: ch.Base.Encrypted && o.SecretKeys.Empty()}
	r.visit = func(n archive.SegmentName, _ []archive.LogPage) error {
		if !c.Listing.Has(n.DamageMarker()) {
			return nil
		}
		if err := c.Target.Delete(ctx, n.DamageMarker()); err != nil {
			o.Notify(fmt.Sprintf("%s is intact again, but other commands still refuse it: %v", n, err))
		}
		return nil
	}
	err := r.run(ctx)
	if r.damagedSegment != (archive.SegmentName{}) {
		checked.Listing[r.damagedSegment.DamageMarker()] = 0
	}
	return &checked, r.lastGoodMoment, err
}
