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
	pulseEvery = 15 * time.Second
	// The pulse of a read-only cluster renews a lease: see role.ReadOnlyLasts.
	readOnlyPulseEvery = 2 * time.Second
)

// pulseLoop writes the pulse while no segments are written.
func (s *continuous) pulseLoop(ctx context.Context) error {
	var last archive.Stretch
	var shown int64
	for refused, failed := false, false; backoff.Pause(ctx, cutEvery); {
		saved, end := s.out.saved()
		if end != last {
			last, shown = end, saved
		}
		every := pulseEvery
		if s.out.savedFence() != 0 {
			every = readOnlyPulseEvery
		}
		if !s.proven() || s.relays.Load() || archive.TimeOf(saved).Sub(archive.TimeOf(shown)) < every {
			continue
		}
		shown = saved
		if !refused {
			err := s.target.Put(ctx, archive.PulseName, fmt.Appendf(nil, archive.PulseLayout, end.Folder, end.Count, saved))
			refused = errors.Is(err, target.ErrRefused)
			if err != nil && !refused && !failed && ctx.Err() == nil {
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
