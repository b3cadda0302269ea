package backup

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// futureSlack is how far a time may lie ahead, because it may come from the clock of another machine.
const futureSlack = 5 * time.Second

// ErrFuture means that a time cannot be meant, because it has not come yet.
var ErrFuture = errors.New("lies in the future")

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
		return at, fmt.Errorf("a clock was wrong: the backup of %s was taken after that of %s. Give the exact moment of one in --at",
			Stamp(takenLast), Stamp(datedLast))
	}
	if i := slices.IndexFunc(c.backups, func(i *Info) bool { return i.Misdated && i.Moment.After(at) }); i >= 0 {
		o.Say(fmt.Sprintf("the date of the backup of %s may be wrong. --at selects it only by that exact moment", Stamp(c.backups[i].Moment)))
	}
	return takenLast, nil
}
