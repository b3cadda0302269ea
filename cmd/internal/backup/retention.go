package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
)

// Retention says which backups stay. A backup stays if any rule keeps it. Days, weeks and months are those of UTC, and
// count only if they have a backup.
type Retention struct {
	Last int // the newest backups
	// Within keeps the backups and the continuous backups' moments of this time before the newest backup. So nothing ages out while backups
	// fail.
	Within                 time.Duration
	Daily, Weekly, Monthly int // the newest backup of each
}

// KeepsAll reports whether there is no rule.
func (r Retention) KeepsAll() bool { return r == Retention{} }

// obsoleteBackups returns the backups that no rule keeps. The rules apply once to the complete backups, so that no other one takes
// their place. They also apply to all backups, because an operator may still repair a damaged one.
func (r Retention) obsoleteBackups(backups []*archive.Summary) ([]*archive.Summary, error) {
	kept := make(map[*archive.Summary]bool)
	r.markRetained(backups, kept)
	r.markRetained(completeBackups(backups), kept)
	return slices.DeleteFunc(slices.Clone(backups), func(i *archive.Summary) bool { return kept[i] }), nil
}

// horizon returns the time from which on Last and Within promise every moment of a continuous backup.
func (r Retention) horizon(backups []*archive.Summary) time.Time {
	horizon := backups[len(backups)-1].Moment
	if r.Within > 0 {
		horizon = r.windowStart(backups)
	}
	if oldest := backups[r.firstRetained(backups)].Moment; oldest.Before(horizon) {
		return oldest
	}
	return horizon
}

// backupsKeepingSegments returns the backups whose segments r keeps. Beside those that Last and Within keep, these are the earlier ones
// whose chains reach beyond the horizon, and the one that a continuous backup continues.
func backupsKeepingSegments(ctx context.Context, c *archive.Catalog, r Retention) (map[*archive.Summary]bool, error) {
	kept, chains := make(map[*archive.Summary]bool), c.Chains()
	for _, backups := range [][]*archive.Summary{c.Backups, completeBackups(c.Backups)} {
		if len(backups) == 0 {
			continue
		}
		for _, info := range backups[r.firstRetained(backups):] {
			kept[info] = true
		}
		for _, ch := range chains {
			if horizon := r.horizon(backups); !kept[ch.Base] && !ch.Base.Moment.After(horizon) {
				reaches, err := c.ChainReaches(ctx, ch, horizon)
				if err != nil {
					return nil, err
				}
				kept[ch.Base] = reaches
			}
		}
	}
	if len(chains) > 0 {
		kept[chains[len(chains)-1].Base] = true
	}
	return kept, nil
}

func completeBackups(backups []*archive.Summary) []*archive.Summary {
	return slices.DeleteFunc(slices.Clone(backups), func(i *archive.Summary) bool { return i.State != archive.Complete })
}

// newestSettingsBackups returns the backups that have the newest tokens and settings, and the newest that lacks no
// closed range, with the name of what they have.
// A backup lacks the tokens if no administrator took it, and both if no coordinator answered. A restore reads them from the
// manifest alone, so damaged data files do not matter.
func newestSettingsBackups(backups []*archive.Summary) map[*archive.Summary]string {
	var tokens, settings, allRanges *archive.Summary
	lacksRange := false
	for _, info := range backups {
		if info.State == archive.Complete {
			lacksRange = info.Restoring
			if !lacksRange {
				allRanges = info
			}
		}
		if info.Manifest == nil || info.Manifest.Settings == nil {
			continue
		}
		settings = info
		if info.Tokens {
			tokens = info
		}
	}
	last := map[*archive.Summary]string{settings: "settings"}
	last[tokens] = "tokens"
	if lacksRange {
		last[allRanges] = "keys of a closed range"
	}
	delete(last, nil)
	return last
}

// markRetained adds to kept. backups are in the order in which they were taken, and the last one always stays.
func (r Retention) markRetained(backups []*archive.Summary, kept map[*archive.Summary]bool) {
	if len(backups) == 0 {
		return
	}
	for _, info := range backups[r.firstRetained(backups):] {
		kept[info] = true
	}
	keepPeriods(backups, kept, r.Daily, func(t time.Time) string { return t.Format(time.DateOnly) })
	keepPeriods(backups, kept, r.Weekly, func(t time.Time) string { return fmt.Sprint(t.ISOWeek()) })
	keepPeriods(backups, kept, r.Monthly, func(t time.Time) string { return t.Format("2006-01") })
}

// firstRetained returns the first backup that Last or Within keeps.
func (r Retention) firstRetained(backups []*archive.Summary) int {
	return min(max(len(backups)-max(r.Last, 1), 0), r.firstWithin(backups))
}

// windowStart returns when the time of Within begins.
func (r Retention) windowStart(backups []*archive.Summary) time.Time {
	end := backups[len(backups)-1].Moment
	if now := time.Now(); end.After(now) {
		end = now
	}
	return end.Add(-r.Within)
}

// firstWithin returns the first backup that Within keeps. All later ones stay too, whatever their dates. A date in the
// future neither ages the other backups, nor keeps them.
func (r Retention) firstWithin(backups []*archive.Summary) int {
	start := r.windowStart(backups)
	first := slices.IndexFunc(backups, func(i *archive.Summary) bool {
		return !i.Moment.Before(start) && time.Until(i.Moment) <= archive.MaxClockSkew
	})
	switch {
	case r.Within == 0:
		return len(backups)
	case first < 0: // this machine's clock or the cluster's is wrong
		return 0
	}
	return first
}

func keepPeriods(backups []*archive.Summary, kept map[*archive.Summary]bool, count int, period func(time.Time) string) {
	seen := make(map[string]bool)
	for _, info := range slices.Backward(backups) {
		if p := period(info.Moment.UTC()); len(seen) < count && !seen[p] {
			seen[p], kept[info] = true, true
		}
	}
}
