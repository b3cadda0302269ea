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

// CutMoment returns the moment of the point's cut. Moment is later if the cluster has been idle since.
func (p *RestorePoint) CutMoment() time.Time {
	if p.LastSegment == (SegmentName{}) {
		return p.BackupMoment
	}
	return TimeFromMillis(p.LastSegment.Moment)
}

// locateResult is the newest point up to a time.
type locateResult struct {
	RestorePoint
	inPeriod bool  // the time lies in a period
	Problem  error // why the point cannot be restored
	// earlierPass is set if a clock was set back, so that an older period has the time too.
	earlierPass *RestorePoint
}

// Locate returns the newest point that is not after at. A zero at means the newest of all. The catalog must have been read
// near at.
func (c *Catalog) Locate(ctx context.Context, at time.Time, o RunOptions) (RestorePoint, error) {
	newest, refusal := c.chooseBackup(at, o)
	alone := RestorePoint{Moment: newest, BackupMoment: newest}
	if c.LastBackup() == nil || refusal == nil && newest.Equal(at) {
		return alone, refusal
	}
	found, err := c.Find(ctx, at)
	switch {
	case err != nil:
		return alone, err
	case found.earlierPass != nil && errors.Is(refusal, ErrFuture): // the time has passed only once so far
		return *found.earlierPass, nil
	case found.earlierPass != nil:
		first, second := FormatMoment(found.earlierPass.CutMoment()), FormatMoment(found.CutMoment())
		return alone, fmt.Errorf("%w, so %s can mean the keys of %s, before its correction, or those of %s: %w",
			errWrongClock, FormatMoment(at), first, second, ErrAmbiguous)
	case refusal != nil && !found.inPeriod:
		return alone, refusal
	}
	if i := new(BrokenChainError); refusal == nil && errors.As(found.Problem, &i) {
		i.LastGood = Latest(i.LastGood, newest)
	}
	return found.RestorePoint, found.Problem
}

// Find returns the newest point that is dated up to at, or the zero value. A zero at means the newest of all. The exact
// moment of a cut selects that cut, even if a clock has passed it twice.
func (c *Catalog) Find(ctx context.Context, at time.Time) (best locateResult, _ error) {
	chains := c.Chains()
	for _, l := range c.HeldLosses() { // the clock may have gone back with the disks, and have passed that moment again
		i := slices.IndexFunc(chains, func(ch Chain) bool { return ch.Base.Moment.Equal(l.Backup) })
		if i >= 0 && l.Before.Equal(at) {
			return c.findInChain(ctx, chains[i], at)
		}
	}
	if at.IsZero() {
		at, chains = TimeFromMillis(math.MaxInt64/2), chains[max(len(chains)-1, 0):]
	}
	var last *Summary
	for _, info := range c.Backups {
		if !info.Moment.After(at) {
			last, best.RestorePoint = info, RestorePoint{Moment: info.Moment, BackupMoment: info.Moment}
		}
	}
	chains = slices.DeleteFunc(chains, func(ch Chain) bool { return ch.Base.Moment.After(at) || ch.endsBy(at) })
	for i, ch := range slices.Backward(chains) {
		found, err := c.findInChain(ctx, ch, at)
		switch {
		case err != nil:
			return found, err
		case ch.Base == last:
			best = found
		case i == len(chains)-1 || found.Moment.After(last.Moment): // otherwise a later period has replaced it
			if best, err = c.chooseNewer(ctx, best, found, last, at); err != nil {
				return best, err
			}
		}
	}
	return best, nil
}

// chooseNewer returns the point that counts for at. best is the backup last, or a point after it. The chain of found
// began before that backup.
func (c *Catalog) chooseNewer(
	ctx context.Context, best, found locateResult, last *Summary, at time.Time,
) (locateResult, error) {
	intact := found.Problem == nil
	switch {
	case best.Problem == nil && best.CutMoment().Equal(at):
		return best, nil
	case intact && found.CutMoment().Equal(at):
		return found, nil
	}
	order, err := c.Compare(ctx, found.RestorePoint, last)
	if err != nil {
		return best, err
	}
	if order < 0 {
		datedLater := found.Moment.Sub(last.Moment) > MaxMomentSpacing && last.Cluster == found.Chain.Base.Cluster
		if datedLater && intact && found.inPeriod {
			best.earlierPass = &found.RestorePoint
		}
		return best, nil
	}
	// If best has a chain too, two processes have run at once, and their dates are of one clock.
	if best.inPeriod && best.Problem == nil {
		return best, nil
	}
	replacesBackup := order > 0 && best.Chain.Base == nil
	replacesDamage := best.Problem != nil && intact && found.inPeriod
	isLater := found.Moment.After(best.Moment) && time.Until(found.Moment) <= MaxClockSkew
	if replacesBackup || replacesDamage || isLater {
		return found, nil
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
