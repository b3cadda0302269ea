package faults

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// maxStaggerDelay bounds the time between the kills of KillStaggered.
const maxStaggerDelay = 700 * time.Millisecond

var processActions = map[Kind]faultAction{
	KillNode: {
		inject:      func(_ context.Context, s *activeFault) ([]string, error) { return s.kill(s.plan.Nodes[0]) },
		checkEffect: checkTargetsExited, heal: startTargets,
	},
	KillPrimary: {
		inject: func(ctx context.Context, s *activeFault) ([]string, error) {
			id, err := s.hotKeyPrimary(ctx)
			if err != nil {
				return nil, err
			}
			return s.kill(id)
		},
		checkEffect: checkTargetsExited, heal: startTargets,
	},
	KillAll: {
		inject:      func(_ context.Context, s *activeFault) ([]string, error) { return s.kill(s.coordinatorsAndNodes()...) },
		checkEffect: checkTargetsExited, heal: startTargets,
	},
	KillGateway: {
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			gateways := s.config.Cluster.Gateways()
			return s.kill(gateways[s.random.IntN(len(gateways))])
		},
		checkEffect: checkTargetsExited, heal: startTargets,
	},
	KillLeader: {
		inject: func(ctx context.Context, s *activeFault) ([]string, error) {
			id, err := s.config.Cluster.Leader(ctx)
			if err != nil {
				return nil, err
			}
			return s.kill(id)
		},
		checkEffect: checkTargetsExited, heal: startTargets, forbidsFailedRequests: true,
	},
	NoCoordinators: {
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			all := s.config.Cluster.Coordinators()
			return s.kill(all[:len(all)/2+1]...)
		},
		checkEffect: checkTargetsExited, heal: startTargets, forbidsFailedRequests: true,
	},
	KillStaggered:    {inject: injectStaggeredKills, heal: startTargets},
	KillDuringRepair: {inject: injectKillDuringRepair, checkEffect: checkLastTargetExited, heal: startTargets},
	PauseShort:       pausePrimaryAction, PauseLease: pausePrimaryAction, PauseLong: pausePrimaryAction,
	RollingRestart: {inject: injectRollingRestart, heal: startTargets, forbidsFailedRequests: true},
}

// injectStaggeredKills kills each node soon after the restart of the one before.
func injectStaggeredKills(ctx context.Context, s *activeFault) ([]string, error) {
	for _, id := range s.plan.Nodes {
		s.targets = append(s.targets, id)
		if _, err := s.kill(id); err != nil {
			return s.targets, err
		}
		err := s.sleep(ctx, time.Duration(s.random.Int64N(int64(maxStaggerDelay))))
		if err == nil {
			err = s.config.Cluster.Start(id)
		}
		if err == nil {
			err = s.sleep(ctx, time.Duration(s.random.Int64N(int64(maxStaggerDelay))))
		}
		if err != nil {
			return s.targets, err
		}
	}
	s.markEffectProven("each of %v was killed and started", s.targets)
	return s.targets, nil
}

// injectKillDuringRepair kills a node and restarts it. It kills another node while the first catches up.
func injectKillDuringRepair(ctx context.Context, s *activeFault) ([]string, error) {
	s.targets = s.plan.Nodes[:min(2, len(s.plan.Nodes))]
	if _, err := s.kill(s.targets[0]); err != nil {
		return s.targets, err
	}
	// The hold gives the other nodes time to continue without this one.
	if err := s.sleep(ctx, s.plan.Hold); err != nil {
		return s.targets, err
	}
	if err := s.config.Cluster.Start(s.targets[0]); err != nil {
		return s.targets, err
	}
	if err := s.sleep(ctx, time.Duration(s.random.Int64N(int64(time.Second)))); err != nil {
		return s.targets, err
	}
	_, err := s.kill(s.targets[1:]...)
	return s.targets, err
}

func checkLastTargetExited(_ context.Context, s *activeFault) (bool, string, error) {
	return s.allInState(Ended, s.targets[len(s.targets)-1:])
}

// pausePrimaryAction stops the threads of a hot key's primary.
var pausePrimaryAction = faultAction{
	inject: func(ctx context.Context, s *activeFault) ([]string, error) {
		id, err := s.hotKeyPrimary(ctx)
		if err != nil {
			return nil, err
		}
		return []string{id}, s.config.Cluster.Pause(id)
	},
	checkEffect: func(_ context.Context, s *activeFault) (bool, string, error) { return s.allInState(Paused, s.targets) },
	heal: func(_ context.Context, s *activeFault) error {
		var failures []error
		for _, id := range s.targets {
			failures = append(failures, s.config.Cluster.Resume(id))
		}
		return errors.Join(failures...)
	},
}

// injectRollingRestart restarts every node as an operator would.
func injectRollingRestart(ctx context.Context, s *activeFault) ([]string, error) {
	for _, id := range s.config.Cluster.Nodes() {
		s.targets = append(s.targets, id)
		if err := s.config.Cluster.Stop(id); err != nil {
			return s.targets, fmt.Errorf("stop: %w", err)
		}
		if err := s.config.Cluster.Start(id); err != nil {
			return s.targets, err
		}
		if missing := s.awaitHealthy(ctx); missing != "" {
			return s.targets, fmt.Errorf("after the restart of %s: %s", id, missing)
		}
	}
	s.markEffectProven("each of %v was stopped and started", s.targets)
	return s.targets, nil
}
