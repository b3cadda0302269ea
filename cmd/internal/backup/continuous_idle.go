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
	idleMarkerEvery = 15 * time.Second
	// The idle marker of a read-only cluster renews a lease: see role.ReadOnlyLasts.
	readOnlyIdleMarkerEvery = 2 * time.Second
)

// idleMarkerLoop writes the idle marker while no segments are written.
func (s *continuous) idleMarkerLoop(ctx context.Context) error {
	var last archive.Stretch
	var shown int64
	for refused, failed := false, false; backoff.Pause(ctx, cutEvery); {
		saved, end := s.out.saved()
		if end != last {
			last, shown = end, saved
		}
		every := idleMarkerEvery
		if s.out.savedFence() != 0 {
			every = readOnlyIdleMarkerEvery
		}
		if !s.proven() || s.relays.Load() || archive.TimeOf(saved).Sub(archive.TimeOf(shown)) < every {
			continue
		}
		shown = saved
		if !refused {
			err := s.target.Put(ctx, archive.IdleMarkerName, fmt.Appendf(nil, archive.IdleMarkerLayout, end.Folder, end.Count, saved))
			refused = errors.Is(err, target.ErrRefused)
			newFailure := err != nil && !refused && !failed
			if newFailure && ctx.Err() == nil {
				s.Say(fmt.Sprintf("warning: a standby cannot see that this idle cluster is alive: %v", err))
			}
			failed = err != nil
		}
		if refused { // the target forbids overwrites, so an empty segment must do
			s.mustWrite.Store(true)
		}
	}
	return context.Cause(ctx)
}
