package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// The kinds in which one node is degraded, but not dead. In every second one, another node is killed while the
// degraded one is sidelined.
const (
	slowDisk     Kind = "slow-disk"   // each sync takes 100 ms
	throttledCPU Kind = "throttled"   // the node runs 20 ms of each 100 ms
	shortPauses  Kind = "pauses"      // the node stands still 500 ms of each 2 s
	longPauses   Kind = "long-pauses" // the node stands still 2 s of each 7 s
	slowLink     Kind = "slow-link"   // the node is 50 ms away
	lossyLink    Kind = "lossy-link"  // the node loses 5% of its packets
)

var degradationKinds = []Kind{slowDisk, throttledCPU, shortPauses, longPauses, slowLink, lossyLink}

// Illnesses degrades a running node. It is optional.
type Illnesses interface {
	// Possible returns an error if this environment cannot cause the degradation.
	Possible(degradation Kind) error
	// Infect begins a degradation. Cure ends it, and takes the node back if it is sidelined.
	Infect(id string, degradation Kind) error
	Cure(ctx context.Context, id string, degradation Kind) error
	// Sidelined returns why a node is sidelined; empty: it is not.
	Sidelined(ctx context.Context, id string) (reason string, err error)
}

// sidelineTimeout bounds the wait until a degraded node is sidelined. On an overloaded machine it may never be,
// because all nodes are slow. The fault then counts as one without effect.
const sidelineTimeout = 20 * time.Second

func degradationActions() map[Kind]faultAction {
	actions := map[Kind]faultAction{}
	for _, k := range degradationKinds {
		actions[k] = faultAction{inject: injectDegradation, heal: healDegradation}
	}
	return actions
}

func injectDegradation(ctx context.Context, s *activeFault) ([]string, error) {
	degraded, began := s.plan.Nodes[0], s.clock.Now()
	if err := s.config.Illnesses.Infect(degraded, s.plan.Kind); err != nil {
		return []string{degraded}, err
	}
	for s.clock.Now()-began < sidelineTimeout && !s.effectProven && backoff.Sleep(ctx, pollInterval) {
		if reason, err := s.config.Illnesses.Sidelined(ctx, degraded); err == nil && reason != "" {
			s.markEffectProven("%s was sidelined after %v: %s", degraded, (s.clock.Now() - began).Round(100*time.Millisecond), reason)
		}
	}
	if !s.effectProven {
		s.evidence = append(s.evidence, fmt.Sprintf("%s was not sidelined within %v", degraded, sidelineTimeout))
	}
	// The kill comes at any moment of the handovers, or after them.
	if err := s.sleep(ctx, time.Duration(s.random.Int64N(int64(s.plan.Hold)+1))); err != nil || s.random.IntN(2) == 0 {
		return []string{degraded}, err
	}
	killed, err := s.kill(s.plan.Nodes[1])
	if err == nil {
		err = s.sleep(ctx, s.plan.Hold)
	}
	return slices.Concat([]string{degraded}, killed), err
}

func healDegradation(ctx context.Context, s *activeFault) error {
	return errors.Join(s.restartExited(s.targets), s.awaitCondition(ctx, "cure the node", func(ctx context.Context) (bool, string, error) {
		return true, "", s.config.Illnesses.Cure(ctx, s.plan.Nodes[0], s.plan.Kind)
	}))
}
