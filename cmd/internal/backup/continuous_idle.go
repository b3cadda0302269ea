package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/backoff"
)

const (
	idleMarkerInterval = 15 * time.Second
	// The idle marker of a read-only cluster renews a lease: see role.ReadOnlyLeaseDuration.
	readOnlyIdleMarkerInterval = 2 * time.Second
)

// idleMarkerLoop writes the idle marker while no segments are written.
func (r *continuousRun) idleMarkerLoop(ctx context.Context) error {
	var last archive.SegmentRange
	var shown int64
	for refused, failed := false, false; backoff.Sleep(ctx, cutInterval); {
		saved, end := r.outbox.savedPosition()
		if end != last {
			last, shown = end, saved
		}
		every := idleMarkerInterval
		if r.outbox.savedFence() != 0 {
			every = readOnlyIdleMarkerInterval
		}
		if !r.periodIntact() || r.isStandby.Load() || archive.TimeFromMillis(saved).Sub(archive.TimeFromMillis(shown)) < every {
			continue
		}
		shown = saved
		if !refused {
			err := r.target.Put(ctx, archive.IdleMarkerName, fmt.Appendf(nil, archive.IdleMarkerLayout, end.Folder, end.Count, saved))
			refused = errors.Is(err, target.ErrRefused)
			newFailure := err != nil && !refused && !failed
			if newFailure && ctx.Err() == nil {
				r.Notify(fmt.Sprintf("warning: a standby cannot see that this idle cluster is alive: %v", err))
			}
			failed = err != nil
		}
		if refused { // the target forbids overwrites, so an empty segment must do
			r.forceSegment.Store(true)
		}
	}
	return context.Cause(ctx)
}
