package backup

import (
	"fmt"
	"slices"
	"time"
)

// Retention says which backups stay. A backup stays if any rule keeps it. Days, weeks and months are those of UTC, and
// count only if they have a backup.
type Retention struct {
	Last int // the newest backups
	// Within keeps the backups of this time before the newest one. So nothing ages out while backups fail.
	Within                 time.Duration
	Daily, Weekly, Monthly int // the newest backup of each
}

// KeepsAll reports whether there is no rule.
func (r Retention) KeepsAll() bool { return r == Retention{} }

// doomed returns the backups that no rule keeps. The rules apply once to the complete backups, so that no other one takes
// their place. They also apply to all backups, because an operator may still repair a damaged one.
func (r Retention) doomed(backups []*Info) ([]*Info, error) {
	kept := make(map[*Info]bool)
	r.keep(backups, kept)
	r.keep(slices.DeleteFunc(slices.Clone(backups), func(i *Info) bool { return i.State != Complete }), kept)
	return slices.DeleteFunc(slices.Clone(backups), func(i *Info) bool { return kept[i] }), nil
}

// lastCopies returns the backups that have the newest tokens, settings and stream, with the name of what they have.
// A backup lacks the tokens if no administrator took it, and both if no coordinator answered. A restore reads them from the
// manifest alone, so damaged data files do not matter.
func lastCopies(backups []*Info) map[*Info]string {
	var tokens, settings, stream *Info
	for _, info := range backups {
		if info.m != nil && info.m.Stream != "" {
			stream = info
		}
		if info.m == nil || info.m.Settings == nil {
			continue
		}
		settings = info
		if info.Tokens {
			tokens = info
		}
	}
	last := map[*Info]string{settings: "settings"}
	last[stream] = "stream"
	last[tokens] = "tokens"
	delete(last, nil)
	return last
}

// keep adds to kept. backups are in the order in which they were taken, and the last one always stays.
func (r Retention) keep(backups []*Info, kept map[*Info]bool) {
	if len(backups) == 0 {
		return
	}
	first := min(max(len(backups)-max(r.Last, 1), 0), r.firstWithin(backups))
	for _, info := range backups[first:] {
		kept[info] = true
	}
	keepPeriods(backups, kept, r.Daily, func(t time.Time) string { return t.Format(time.DateOnly) })
	keepPeriods(backups, kept, r.Weekly, func(t time.Time) string { return fmt.Sprint(t.ISOWeek()) })
	keepPeriods(backups, kept, r.Monthly, func(t time.Time) string { return t.Format("2006-01") })
}

// firstWithin returns the first backup that Within keeps. All later ones stay too, whatever their dates. A date in the
// future neither ages the other backups, nor keeps them.
func (r Retention) firstWithin(backups []*Info) int {
	end, now := backups[len(backups)-1].Moment, time.Now()
	if end.After(now) {
		end = now
	}
	first := slices.IndexFunc(backups, func(i *Info) bool {
		return !i.Moment.Before(end.Add(-r.Within)) && !i.Moment.After(now.Add(clockSlack))
	})
	switch {
	case r.Within == 0:
		return len(backups)
	case first < 0: // this machine's clock or the cluster's is wrong
		return 0
	}
	return first
}

func keepPeriods(backups []*Info, kept map[*Info]bool, count int, period func(time.Time) string) {
	seen := make(map[string]bool)
	for _, info := range slices.Backward(backups) {
		if p := period(info.Moment.UTC()); len(seen) < count && !seen[p] {
			seen[p], kept[info] = true, true
		}
	}
}
