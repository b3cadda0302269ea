package archive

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

// Point is a moment that a target can restore.
type Point struct {
	Moment time.Time
	Backup time.Time   // the moment of the backup with which the restore begins
	Chain  Chain       // of that backup, if Last is set
	Last   SegmentName // of those that follow the backup; zero: none
}

// finding is the newest point of a chain up to a time.
type finding struct {
	Point
	within  bool  // the time lies in a period
	Problem error // why the point cannot be restored
}

// Locate returns the newest point that is not after at. A zero at means the newest of all. The catalog must have been read
// near at.
func (c *Catalog) Locate(ctx context.Context, at time.Time, o RunOptions) (Point, error) {
	newest, refusal := c.choose(at, o)
	alone := Point{Moment: newest, Backup: newest}
	if c.Last() == nil || refusal == nil && newest.Equal(at) {
		return alone, refusal
	}
	found, err := c.FindInChains(ctx, at)
	switch {
	case err != nil:
		return alone, err
	case refusal != nil && !found.within:
		return alone, refusal
	case errors.Is(refusal, errWrongClock):
		o.Say(fmt.Sprintf("warning: a clock was wrong, so %s may have passed twice. The continuous backup that was saved last counts", Stamp(at)))
	case refusal == nil && !found.Moment.After(newest): // a backup beside the continuous backup is newer
		return alone, nil
	}
	if i := new(Interruption); refusal == nil && errors.As(found.Problem, &i) {
		i.LastGood = Latest(i.LastGood, newest)
	}
	return found.Point, found.Problem
}

// FindInChains returns the newest point of all chains up to a time, or the zero value. If periods overlap, the one that was
// saved last counts.
func (c *Catalog) FindInChains(ctx context.Context, at time.Time) (best finding, _ error) {
	if at.IsZero() {
		ch, ok := c.LastChain()
		switch {
		case !ok:
			return best, nil
		case ch.Base == c.Last():
			return c.find(ctx, ch, TimeOf(math.MaxInt64/2))
		}
		// Only the dates say whether segments are newer than the last backup. The chain's own backup is older, whatever its date.
		found, err := c.find(ctx, ch, time.Now().Add(ClockSlack))
		if found.Last == (SegmentName{}) && found.Problem == nil {
			return best, err
		}
		return found, err
	}
	chains := c.Chains()
	for _, l := range c.Held() { // the clock may have gone back with the disks, and have passed that moment again
		if i := slices.IndexFunc(chains, func(ch Chain) bool { return ch.Base.Moment.Equal(l.Backup) }); i >= 0 && l.Before.Equal(at) {
			return c.find(ctx, chains[i], at)
		}
	}
	for _, ch := range slices.Backward(chains) {
		if ch.Base.Moment.After(at) || ch.endsBy(at) {
			continue
		}
		found, err := c.find(ctx, ch, at)
		if err != nil || found.within && found.Problem == nil {
			return found, err
		}
		if found.Moment.After(best.Moment) {
			best = found
		}
	}
	return best, nil
}

func (c *Catalog) find(ctx context.Context, ch Chain, at time.Time) (found finding, _ error) {
	at = TimeOf(at.UnixMilli())
	for s, err := range c.Spans(ctx, ch) {
		if err != nil {
			return found, err
		}
		if s.From.After(at) {
			found.within = s.Problem == nil && s.From.Sub(found.Moment) <= MaxPause
			break
		}
		found = finding{Point: Point{Moment: s.To, Backup: ch.Base.Moment, Chain: ch, Last: s.last}, Problem: s.Problem}
		if !s.To.Before(at) {
			found.Moment, found.within = at, true
			break
		}
	}
	return found, nil
}

// choose returns the moment of the newest backup that is not after at. A zero at means the one that was taken last. The
// catalog must have been read near at.
func (c *Catalog) choose(at time.Time, o RunOptions) (time.Time, error) {
	all := c.Sizes.Moments()
	switch ahead := time.Until(at); {
	case c.Last() == nil:
		return at, fmt.Errorf("%s has no complete backup", c.Target)
	case at.IsZero():
		return c.Last().Moment, nil
	case slices.ContainsFunc(all, at.Equal):
		return at, nil
	case ahead > futureSlack:
		return at, fmt.Errorf("--at %s %w, by %s", Stamp(at), ErrFuture, ahead.Round(time.Second))
	}
	var takenLast, datedLast time.Time
	for _, info := range c.Backups {
		if !info.Moment.After(at) {
			takenLast, datedLast = info.Moment, Latest(datedLast, info.Moment)
		}
	}
	switch {
	case takenLast.IsZero():
		return at, fmt.Errorf("%s has no backup of %s or earlier: the oldest is of %s", c.Target, Stamp(at), Stamp(all[0]))
	case datedLast.Sub(takenLast) > ClockSlack:
		return at, fmt.Errorf("%w: the backup of %s was taken after that of %s. Give the exact moment of one in --at",
			errWrongClock, Stamp(takenLast), Stamp(datedLast))
	}
	if i := slices.IndexFunc(c.Backups, func(i *Summary) bool { return i.Misdated && i.Moment.After(at) }); i >= 0 {
		o.Say(fmt.Sprintf("the date of the backup of %s may be wrong. --at selects it only by that exact moment", Stamp(c.Backups[i].Moment)))
	}
	return takenLast, nil
}
