package archive

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// maxFutureSkew is how far a time may lie ahead, because it may come from the clock of another machine.
const maxFutureSkew = 5 * time.Second

// ErrFuture means that a time cannot be meant, because it has not come yet.
var ErrFuture = errors.New("lies in the future")

var errWrongClock = errors.New("a clock was wrong")

// RestorePoint is a moment that a target can restore.
type RestorePoint struct {
	Moment       time.Time
	BackupMoment time.Time   // the moment of the backup with which the restore begins
	Chain        Chain       // the chain of that backup, if LastSegment is set
	LastSegment  SegmentName // the last segment to read after the backup; zero: none
}

// locateResult is the newest point of a chain up to a time.
type locateResult struct {
	RestorePoint
	inPeriod bool  // the time lies in a period
	Problem  error // why the point cannot be restored
}

// Locate returns the newest point that is not after at. A zero at means the newest of all. The catalog must have been read
// near at.
func (c *Catalog) Locate(ctx context.Context, at time.Time, o RunOptions) (RestorePoint, error) {
	newest, refusal := c.chooseBackup(at, o)
	alone := RestorePoint{Moment: newest, BackupMoment: newest}
	if c.LastBackup() == nil || refusal == nil && newest.Equal(at) {
		return alone, refusal
	}
	found, err := c.FindInChains(ctx, at)
	switch {
	case err != nil:
		return alone, err
	case refusal != nil && !found.inPeriod:
		return alone, refusal
	case refusal == nil && !found.Moment.After(newest): // a backup beside the continuous backup is newer
		return alone, nil
	case errors.Is(refusal, errWrongClock), c.overlapsLaterChain(found.RestorePoint):
		o.Notify(fmt.Sprintf("warning: a clock was wrong, so %s may have passed twice. "+
			"The restore uses the last period that has this time", FormatMoment(found.Moment)))
	}
	if i := new(BrokenChainError); refusal == nil && errors.As(found.Problem, &i) {
		i.LastGood = Latest(i.LastGood, newest)
	}
	return found.RestorePoint, found.Problem
}

// overlapsLaterChain reports whether a chain that was begun after that of a point has an earlier date than the point.
func (c *Catalog) overlapsLaterChain(p RestorePoint) bool {
	for _, ch := range slices.Backward(c.Chains()) {
		if ch.Base == p.Chain.Base {
			break
		}
		if p.Moment.Sub(ch.Base.Moment) > MaxClockSkew {
			return true
		}
	}
	return false
}

// FindInChains returns the newest point of all chains up to a time, or the zero value. If periods overlap, the one that was
// saved last counts.
func (c *Catalog) FindInChains(ctx context.Context, at time.Time) (best locateResult, _ error) {
	if at.IsZero() {
		ch, ok := c.LastChain()
		switch {
		case !ok:
			return best, nil
		case ch.Base == c.LastBackup():
			return c.findInChain(ctx, ch, TimeFromMillis(math.MaxInt64/2))
		}
		// Only the dates say whether segments are newer than the last backup. The chain's own backup is older, whatever its date.
		found, err := c.findInChain(ctx, ch, time.Now().Add(MaxClockSkew))
		if found.LastSegment == (SegmentName{}) && found.Problem == nil {
			return best, err
		}
		return found, err
	}
	chains := c.Chains()
	for _, l := range c.HeldLosses() { // the clock may have gone back with the disks, and have passed that moment again
		if i := slices.IndexFunc(chains, func(ch Chain) bool { return ch.Base.Moment.Equal(l.Backup) }); i >= 0 && l.Before.Equal(at) {
			return c.findInChain(ctx, chains[i], at)
		}
	}
	for _, ch := range slices.Backward(chains) {
		if ch.Base.Moment.After(at) || ch.endsBy(at) {
			continue
		}
		found, err := c.findInChain(ctx, ch, at)
		if err != nil || found.inPeriod && found.Problem == nil {
			return found, err
		}
		if found.Moment.After(best.Moment) {
			best = found
		}
	}
	return best, nil
}

func (c *Catalog) findInChain(ctx context.Context, ch Chain, at time.Time) (found locateResult, _ error) {
	at = TimeFromMillis(at.UnixMilli())
	for s, err := range c.StateIntervals(ctx, ch) {
		if err != nil {
			return found, err
		}
		if s.From.After(at) {
			found.inPeriod = s.Problem == nil && s.From.Sub(found.Moment) <= MaxMomentSpacing
			break
		}
		found = locateResult{RestorePoint: RestorePoint{Moment: s.To, BackupMoment: ch.Base.Moment, Chain: ch, LastSegment: s.lastSegment}, Problem: s.Problem}
		if !s.To.Before(at) {
			found.Moment, found.inPeriod = at, true
			break
		}
	}
	return found, nil
}

// chooseBackup returns the moment of the newest backup that is not after at. A zero at means the one that was taken last. The
// catalog must have been read near at.
func (c *Catalog) chooseBackup(at time.Time, o RunOptions) (time.Time, error) {
	all := c.Listing.BackupMoments()
	switch ahead := time.Until(at); {
	case c.LastBackup() == nil:
		return at, fmt.Errorf("%s has no complete backup", c.Target)
	case at.IsZero():
		return c.LastBackup().Moment, nil
	case slices.ContainsFunc(all, at.Equal):
		return at, nil
	case ahead > maxFutureSkew:
		return at, fmt.Errorf("--at %s %w, by %s", FormatMoment(at), ErrFuture, ahead.Round(time.Second))
	}
	var takenLast, datedLast time.Time
	for _, info := range c.Backups {
		if !info.Moment.After(at) {
			takenLast, datedLast = info.Moment, Latest(datedLast, info.Moment)
		}
	}
	switch {
	case takenLast.IsZero():
		return at, fmt.Errorf("%s has no backup of %s or earlier: the oldest is of %s", c.Target, FormatMoment(at), FormatMoment(all[0]))
	case datedLast.Sub(takenLast) > MaxClockSkew:
		return at, fmt.Errorf("%w: the backup of %s was taken after that of %s. Give the exact moment of one in --at",
			errWrongClock, FormatMoment(takenLast), FormatMoment(datedLast))
	}
	if i := slices.IndexFunc(c.Backups, func(i *Summary) bool { return i.Misdated && i.Moment.After(at) }); i >= 0 {
		o.Notify(fmt.Sprintf("the date of the backup of %s may be wrong. --at selects it only by that exact moment", FormatMoment(c.Backups[i].Moment)))
	}
	return takenLast, nil
}
