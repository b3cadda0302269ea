package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/backoff"
)

// A segment has all of archive.SavedSettings if a part has changed, and at the beginning of a folder. The closed ranges
// and the default TTLs come with the cut. Only the coordinators know the other parts, and no cut may wait for them, so
// a loop polls those.

const (
	limitsInterval   = 10 * time.Second // the limits of moves cost the coordinators more than the tokens
	lastFetchTimeout = 2 * time.Second  // before the last cut, which must leave time for that
)

// settingsWatch has the newest settings that the coordinators have reported.
type settingsWatch struct {
	fetchMu     sync.Mutex                            // ensures that an older answer never replaces a newer one
	newest      atomic.Pointer[archive.SavedSettings] // nil: not known
	tokensStale atomic.Bool                           // the last request for the tokens has failed
}

// tokenState returns CutMetadata.TokenState for a cut with these settings. The copied tokens of a standby may be stale
// themselves.
func (w *settingsWatch) tokenState(saved *archive.SavedSettings, staleCopies bool) string {
	switch {
	case w.tokensStale.Load() || staleCopies:
		return archive.TokensStale
	case saved.HasTokens():
		return archive.TokensCurrent
	}
	return ""
}

// settingsLoop reads the tokens every second, and the limits less often. The keys matter more, so it never fails.
func (r *continuousRun) settingsLoop(ctx context.Context) error {
	var limitsReadAt time.Time
	for wait, failed := time.Duration(0), false; backoff.Sleep(ctx, wait); {
		withLimits := time.Since(limitsReadAt) >= limitsInterval
		if withLimits {
			limitsReadAt = time.Now()
		}
		tokensErr, limitsErr := r.readSettings(ctx, archive.CoordinatorTimeout, withLimits)
		wait = cutInterval
		if errors.Is(tokensErr, archive.ErrNotAdmin) {
			wait, tokensErr = limitsInterval, nil
		}
		err := cmp.Or(tokensErr, limitsErr)
		if err != nil && !failed && ctx.Err() == nil {
			r.Notify(fmt.Sprintf("the continuous backup still runs, but saves no changes of the tokens or of the "+
				"limits for now: %v", err))
		}
		failed = err != nil || failed && !withLimits
	}
	return context.Cause(ctx)
}

// readSettings makes the next segment save the present tokens, and maybe the limits, unless an earlier one has them.
func (r *continuousRun) readSettings(
	ctx context.Context, timeout time.Duration, withLimits bool,
) (tokensErr, limitsErr error) {
	if r.Control == nil {
		return archive.ErrNotAdmin, nil
	}
	r.settings.fetchMu.Lock()
	defer r.settings.fetchMu.Unlock()
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s := *cmp.Or(r.settings.newest.Load(), new(archive.SavedSettings))
	tokensErr = fetchTokens(limited, r.Control, &s)
	r.settings.newest.Store(new(s))
	if ctx.Err() == nil {
		r.settings.tokensStale.Store(tokensErr != nil)
	}
	if withLimits {
		limitsErr = fetchLimits(limited, r.Control, &s)
		r.settings.newest.Store(&s)
	}
	return tokensErr, limitsErr
}

// fenceToSave returns the fence that the segment of a cut names. A planned switch relies on that segment, so it must
// also have the tokens of this moment. If they cannot be read, a later cut names the fence.
func (r *continuousRun) fenceToSave(ctx context.Context, c *pendingCut) uint64 {
	fence := c.GetReadOnlyFence()
	if fence == 0 || fence == r.cursor.fence {
		return fence
	}
	err, _ := r.readSettings(ctx, archive.CoordinatorTimeout, true) // settingsLoop reports both errors
	if err != nil && !errors.Is(err, archive.ErrNotAdmin) {
		return 0
	}
	return fence
}

// readLastSettings gives the last cut the changes that settingsLoop has not seen, such as a revocation just before.
func (r *continuousRun) readLastSettings(ctx context.Context) {
	tokensErr, limitsErr := r.readSettings(ctx, lastFetchTimeout, true)
	if errors.Is(tokensErr, archive.ErrNotAdmin) {
		tokensErr = nil
	}
	if err := cmp.Or(tokensErr, limitsErr); err != nil {
		r.Notify(fmt.Sprintf("the last moment may lack the last changes of the tokens or of the limits: %v", err))
	}
}
