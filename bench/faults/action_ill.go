package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The kinds in which one node is ill, but not dead. In every second one, another node is killed while the ill one is sidelined.
const (
	slowDisk   Kind = "slow-disk"   // each sync takes 100 ms
	throttled  Kind = "throttled"   // the node runs 20 ms of each 100 ms
	pauses     Kind = "pauses"      // the node stands still 500 ms of each 2 s
	longPauses Kind = "long-pauses" // the node stands still 2 s of each 7 s
	slowLink   Kind = "slow-link"   // the node is 50 ms away
	lossyLink  Kind = "lossy-link"  // the node loses 5% of its packets
)

var illKinds = []Kind{slowDisk, throttled, pauses, longPauses, slowLink, lossyLink}

// Illnesses makes a running node ill. It is optional.
type Illnesses interface {
	// Possible returns an error if this environment cannot cause the illness.
	Possible(illness Kind) error
	// Infect begins an illness. Cure ends it, and takes the node back if it is sidelined.
	Infect(id string, illness Kind) error
	Cure(ctx context.Context, id string, illness Kind) error
	// Sidelined returns why a node is sidelined; empty: it is not.
	Sidelined(ctx context.Context, id string) (reason string, err error)
}

// sidelinedWithin is how long an illness lasts at most before the node is sidelined. On an overloaded machine it may never be,
// because all nodes are slow. The fault then counts as one without effect.
const sidelinedWithin = 20 * time.Second

func illActions() map[Kind]action {
	actions := map[Kind]action{}
	for _, k := range illKinds {
		actions[k] = action{begin: beginIllness, end: endIllness}
	}
	return actions
}

func beginIllness(ctx context.Context, s *strike) ([]string, error) {
	ill, began := s.plan.Nodes[0], s.clock.Now()
	if err := s.config.Illnesses.Infect(ill, s.plan.Kind); err != nil {
		return []string{ill}, err
	}
	for s.clock.Now()-began < sidelinedWithin && !s.done && pause(ctx, askPause) {
		if reason, err := s.config.Illnesses.Sidelined(ctx, ill); err == nil && reason != "" {
			s.proven("%s was sidelined after %v: %s", ill, (s.clock.Now() - began).Round(100*time.Millisecond), reason)
		}
	}
	if !s.done {
		s.where = append(s.where, fmt.Sprintf("%s was not sidelined within %v", ill, sidelinedWithin))
	}
	// The kill comes at any moment of the handovers, or after them.
	if err := s.wait(ctx, time.Duration(s.random.Int64N(int64(s.plan.Hold)+1))); err != nil || s.random.IntN(2) == 0 {
		return []string{ill}, err
	}
	killed, err := s.kill(s.plan.Nodes[1])
	if err == nil {
		err = s.wait(ctx, s.plan.Hold)
	}
	return slices.Concat([]string{ill}, killed), err
}

func endIllness(ctx context.Context, s *strike) error {
	return errors.Join(s.startEnded(s.targets), s.await(ctx, "cure the node", func(ctx context.Context) (bool, string, error) {
		return true, "", s.config.Illnesses.Cure(ctx, s.plan.Nodes[0], s.plan.Kind)
	}))
}
