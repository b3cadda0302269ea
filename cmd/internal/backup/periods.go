package backup

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// maxPause is the longest time between two moments of one period. It exceeds longestInterval, and the time of a failover.
const maxPause = 15 * time.Second

// Period is a time in which a stream has saved a moment about every second.
type Period struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	State   string    `json:"state"`             // Complete; otherwise the period should be longer, and To is its last good moment
	Problem string    `json:"problem,omitempty"` // why it is damaged or unreadable
}

// Periods returns the periods in a target, in the order in which they were saved. It checks that no segment is missing. With
// verify, it also reads every segment.
func Periods(ctx context.Context, t target.Target, o Common, verify bool) ([]Period, error) {
	all := periods{}
	if sizes, err := t.List(ctx); err != nil || len(folders(sizes)) == 0 {
		return all, err
	}
	c, err := readCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return nil, err
	}
	bases, parallel := c.streamingBases(), o.Parallel
	if verify { // it reads the segments of one backup in parallel
		parallel = 1
	}
	parts, p := make([]periods, len(bases)), new(patience)
	var done atomic.Int64
	err = each(ctx, parallel, len(bases), func(ctx context.Context, i int) (err error) {
		parts[i], err = c.periodsAfter(ctx, o, bases[i], verify, p)
		o.Progress("reading the stream", done.Add(1), int64(len(bases)))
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

// periodsAfter returns the periods from a backup up to the next one of its stream.
func (c *catalog) periodsAfter(ctx context.Context, o Common, base *Info, verify bool, p *patience) (all periods, _ error) {
	all.begin(base.Moment)
	problem := base.err
	if problem == nil {
		problem = c.follow(ctx, o, base.m, verify, all.add)
	}
	if err := p.fatal(ctx, problem); err != nil || problem == nil {
		return all, err
	}
	sizes, err := c.target.List(ctx)
	if err != nil || !liveFolders(sizes)[base.m.Stream] || !listed(sizes, manifestName(base.Moment)) { // pruned meanwhile
		return nil, err
	}
	all.end(problem)
	return all, nil
}

// streamingBases returns the backups of streams whose segments were not pruned.
func (c *catalog) streamingBases() []*Info {
	live := liveFolders(c.sizes)
	return slices.DeleteFunc(c.bases(), func(i *Info) bool { return !live[i.m.Stream] })
}

// follow calls visit for the good segments after a backup, and returns the problem of the next one.
func (c *catalog) follow(ctx context.Context, o Common, base *manifest, verify bool, visit func(segmentName)) error {
	if verify {
		r := replay{Common: o, catalog: c, base: base, sealed: base.encrypted() && o.SecretKeys.Empty()}
		r.visit = func(n segmentName, _ []logPage) error { visit(n); return nil }
		return r.run(ctx)
	}
	for n, err := range c.segments(ctx, c.path(base)) {
		if err != nil {
			return err
		}
		visit(n)
	}
	return nil
}

type periods []Period

func (all *periods) begin(moment time.Time) {
	*all = append(*all, Period{From: moment, To: moment, State: Complete})
}

// sameCut allows for the millisecond by which a backup avoids the name of another one.
func sameCut(a, b time.Time) bool { return a.Sub(b).Abs() <= time.Millisecond }

func (all *periods) add(n segmentName) {
	last, moment := &(*all)[len(*all)-1], timeOf(n.moment)
	last.To = latest(last.To, timeOf(n.after))
	switch {
	case n.partial:
	case moment.Sub(last.To) > maxPause:
		all.begin(moment)
	default:
		last.To = moment
	}
}

func (all *periods) end(problem error) {
	if i := new(interruption); errors.As(problem, &i) {
		problem = i.cause
	}
	var judged Info
	judged.judge(problem)
	last := &(*all)[len(*all)-1]
	last.State, last.Problem = judged.State, judged.Problem
}
