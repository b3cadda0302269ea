package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// futureSlack is how far a time may lie ahead, because it may come from the clock of another machine.
const futureSlack = 5 * time.Second

// ErrFuture means that a time cannot be meant, because it has not come yet.
var ErrFuture = errors.New("lies in the future")

var errWrongClock = errors.New("a clock was wrong")

// point is a moment that a target can restore.
type point struct {
	moment time.Time
	backup time.Time   // the moment of the backup with which the restore begins
	chain  chain       // of that backup, if last is set
	last   segmentName // of those that follow the backup; zero: none
}

// finding is the newest point of a chain up to a time.
type finding struct {
	point
	within  bool  // the time lies in a period
	problem error // why the point cannot be restored
}

// locate returns the newest point that is not after at. A zero at means the newest of all. The catalog must have been read
// near at.
func (c *catalog) locate(ctx context.Context, at time.Time, o Common) (point, error) {
	newest, refusal := c.choose(at, o)
	alone := point{moment: newest, backup: newest}
	if c.last() == nil || refusal == nil && newest.Equal(at) {
		return alone, refusal
	}
	found, err := c.findInChains(ctx, at)
	switch {
	case err != nil:
		return alone, err
	case refusal != nil && !found.within:
		return alone, refusal
	case errors.Is(refusal, errWrongClock):
		o.Say(fmt.Sprintf("warning: a clock was wrong, so %s may have passed twice. The continuous backup that was saved last counts", Stamp(at)))
	case refusal == nil && !found.moment.After(newest): // a backup beside the continuous backup is newer
		return alone, nil
	}
	if i := new(interruption); refusal == nil && errors.As(found.problem, &i) {
		i.lastGood = latest(i.lastGood, newest)
	}
	return found.point, found.problem
}

// findInChains returns the newest point of all chains up to a time, or the zero value. If periods overlap, the one that was
// saved last counts.
func (c *catalog) findInChains(ctx context.Context, at time.Time) (best finding, _ error) {
	if at.IsZero() {
		ch, ok := c.lastChain()
		switch {
		case !ok:
			return best, nil
		case ch.base == c.last():
			return c.find(ctx, ch, timeOf(math.MaxInt64/2))
		}
		// Only the dates say whether segments are newer than the last backup. The chain's own backup is older, whatever its date.
		found, err := c.find(ctx, ch, time.Now().Add(clockSlack))
		if found.last == (segmentName{}) && found.problem == nil {
			return best, err
		}
		return found, err
	}
	for _, ch := range slices.Backward(c.chains()) {
		if ch.base.Moment.After(at) || ch.endsBy(at) {
			continue
		}
		found, err := c.find(ctx, ch, at)
		if err != nil || found.within && found.problem == nil {
			return found, err
		}
		if found.moment.After(best.moment) {
			best = found
		}
	}
	return best, nil
}

func (c *catalog) find(ctx context.Context, ch chain, at time.Time) (found finding, _ error) {
	at = timeOf(at.UnixMilli())
	for s, err := range c.spans(ctx, ch) {
		if err != nil {
			return found, err
		}
		if s.from.After(at) {
			found.within = s.problem == nil && s.from.Sub(found.moment) <= maxPause
			break
		}
		found = finding{point: point{moment: s.to, backup: ch.base.Moment, chain: ch, last: s.last}, problem: s.problem}
		if !s.to.Before(at) {
			found.moment, found.within = at, true
			break
		}
	}
	return found, nil
}

// choose returns the moment of the newest backup that is not after at. A zero at means the one that was taken last. The
// catalog must have been read near at.
func (c *catalog) choose(at time.Time, o Common) (time.Time, error) {
	all := moments(c.sizes)
	switch ahead := time.Until(at); {
	case c.last() == nil:
		return at, fmt.Errorf("%s has no complete backup", c.target)
	case at.IsZero():
		return c.last().Moment, nil
	case slices.ContainsFunc(all, at.Equal):
		return at, nil
	case ahead > futureSlack:
		return at, fmt.Errorf("--at %s %w, by %s", Stamp(at), ErrFuture, ahead.Round(time.Second))
	}
	var takenLast, datedLast time.Time
	for _, info := range c.backups {
		if !info.Moment.After(at) {
			takenLast, datedLast = info.Moment, latest(datedLast, info.Moment)
		}
	}
	switch {
	case takenLast.IsZero():
		return at, fmt.Errorf("%s has no backup of %s or earlier: the oldest is of %s", c.target, Stamp(at), Stamp(all[0]))
	case datedLast.Sub(takenLast) > clockSlack:
		return at, fmt.Errorf("%w: the backup of %s was taken after that of %s. Give the exact moment of one in --at",
			errWrongClock, Stamp(takenLast), Stamp(datedLast))
	}
	if i := slices.IndexFunc(c.backups, func(i *Info) bool { return i.Misdated && i.Moment.After(at) }); i >= 0 {
		o.Say(fmt.Sprintf("the date of the backup of %s may be wrong. --at selects it only by that exact moment", Stamp(c.backups[i].Moment)))
	}
	return takenLast, nil
}
