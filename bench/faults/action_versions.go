package faults

import (
	"context"
	"errors"
	"math"
	"time"
)

// Versions raises the versions of partitions, as a restore from another cluster does. It is optional.
type Versions interface {
	// RaiseVersions raises every partition for which chosen returns true, and returns how many the coordinators raised.
	RaiseVersions(ctx context.Context, chosen func(partition uint32) bool) (raised int, err error)
}

// watchResetGracePeriod is how long after a fault a watch may still get the reset that it causes.
const watchResetGracePeriod = 30 * time.Second

// allowWatchResets accepts resets of watches until watchResetGracePeriod after disallowWatchResets.
func (af *activeFault) allowWatchResets() { af.load.AllowResets(true) }

func disallowWatchResets(_ context.Context, s *activeFault) error {
	s.load.AllowResets(false)
	return nil
}

// AllowResets says whether a fault drops the history of watches now. The checks accept their resets until 30 s after its end.
func (l *Load) AllowResets(allowed bool) {
	until := l.env.clock.Now() + watchResetGracePeriod
	if allowed {
		until = math.MaxInt64
	}
	l.env.watchResetsAllowedUntil.Store(int64(until))
}

var versionActions = map[Kind]faultAction{
	RaisedVersions: {
		inject: injectRaisedVersions,
		heal: func(ctx context.Context, s *activeFault) error {
			return errors.Join(disallowWatchResets(ctx, s), s.restartExited(s.targets))
		},
	},
}

// injectRaisedVersions raises the versions of a quarter of the partitions. With probability 1/2, it then kills a node,
// which is the only in-sync replica of some of them.
func injectRaisedVersions(ctx context.Context, s *activeFault) ([]string, error) {
	s.allowWatchResets()
	quarter := s.random.Uint32N(4)
	raised, err := s.config.Versions.RaiseVersions(ctx, func(partition uint32) bool { return partition%4 == quarter })
	if err != nil || raised == 0 {
		return nil, err
	}
	s.markEffectProven("the versions of %d partitions were raised", raised)
	if s.random.IntN(2) == 0 {
		return nil, nil
	}
	return s.kill(s.plan.Nodes[0])
}
