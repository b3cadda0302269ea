package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/backoff"
)

// An idle cluster gets few segments. So a standby could not tell it from a lost one without the pulse: a small file that says until
// when the state of the last segment has lasted. It lies in a folder, so that it is never the first file on a disk that is not mounted.
const (
	pulseName     = "idle/until"
	pulseLayout   = "%s %d %d" // folder, segments, Unix milliseconds
	maxPulseBytes = 128
	pulseEvery    = 15 * time.Second
	// The pulse of a read-only cluster renews a lease: see role.ReadOnlyLasts.
	readOnlyPulseEvery = 2 * time.Second
)

// pulseLoop writes the pulse while no segments are written.
func (s *continuous) pulseLoop(ctx context.Context) error {
	var last stretch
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
		if !s.proven() || s.relays.Load() || timeOf(saved).Sub(timeOf(shown)) < every {
			continue
		}
		shown = saved
		if !refused {
			err := s.target.Put(ctx, pulseName, fmt.Appendf(nil, pulseLayout, end.folder, end.count, saved))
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

// readPulse returns until when the state at end has lasted; zero: the pulse says nothing about that.
func readPulse(ctx context.Context, t target.Target, end stretch) (time.Time, error) {
	b, err := t.Get(ctx, pulseName, 0, maxPulseBytes)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, target.ErrRefused) { // a bucket may deny access to what does not exist
		return time.Time{}, nil
	}
	if at, until, ok := parsePulse(string(b)); ok && at == end {
		return until, err
	}
	return time.Time{}, err
}

func parsePulse(text string) (at stretch, until time.Time, ok bool) {
	var millis int64
	_, err := fmt.Sscanf(text, pulseLayout, &at.folder, &at.count, &millis)
	return at, timeOf(millis), err == nil && text == fmt.Sprintf(pulseLayout, at.folder, at.count, millis)
}
