package faults

import (
	"context"
	"errors"
	"fmt"
)

var diskActions = map[Kind]faultAction{
	DiskFull: {
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			small := s.config.Disks.Small()
			id := small[s.random.IntN(len(small))]
			return []string{id}, s.config.Disks.Fill(id)
		},
		checkEffect: func(_ context.Context, s *activeFault) (bool, string, error) {
			left, err := s.config.Disks.Left(s.targets[0])
			return left < diskFullThresholdBytes, fmt.Sprintf("%s has %d bytes left", s.targets[0], left), err
		},
		heal: func(_ context.Context, s *activeFault) error {
			return errors.Join(s.config.Disks.Free(s.targets[0]), s.restartExited(s.targets))
		},
		memberMayExit: true,
	},
	SyncError: {
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			return s.plan.Nodes[:1], s.config.Syncs.FailSyncs(s.plan.Nodes[0])
		},
		heal: func(_ context.Context, s *activeFault) error {
			return errors.Join(s.config.Syncs.MendSyncs(s.targets[0]), s.restartExited(s.targets))
		},
		checkEffect: checkTargetsExited, memberMayExit: true,
	},
	SyncHang: {
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			return s.plan.Nodes[:1], s.config.Syncs.HangSyncs(s.plan.Nodes[0])
		},
		checkEffect: checkTargetNotUp,
		heal: func(_ context.Context, s *activeFault) error {
			return errors.Join(s.config.Syncs.MendSyncs(s.targets[0]), s.restartExited(s.targets))
		},
		memberMayExit: true,
	},
	FlipLog: bitFlipAction(func(s *activeFault, id string) (string, error) { return s.config.Disks.FlipLog(id, s.random.IntN) }),
	FlipTable: bitFlipAction(func(s *activeFault, id string) (string, error) {
		return s.config.Disks.FlipTable(id, s.random.IntN)
	}),
	FlipEverywhere: {inject: flipBitsOnAllNodes, heal: disallowWatchResets, mustTakeEffect: true},
	EmptyDisk: {
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			targets, err := s.kill(s.plan.Nodes[0])
			if err == nil {
				err = s.config.Disks.Empty(targets[0])
			}
			return targets, err
		},
		heal: startTargets, checkEffectAfterHeal: checkStoreReplaced, mustTakeEffect: true, damagesData: true,
	},
	SwapDirectories: {
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			s.targets = s.plan.Nodes[:2]
			if _, err := s.kill(s.targets...); err != nil {
				return s.targets, err
			}
			if err := s.config.Disks.Swap(s.targets[0], s.targets[1]); err != nil {
				return s.targets, err
			}
			s.dirsSwapped = true
			return s.targets, s.restartExited(s.targets)
		},
		checkEffect: checkTargetsRejected, mustTakeEffect: true,
		heal: func(_ context.Context, s *activeFault) error {
			_, err := s.kill(s.filterRunning(s.targets)...)
			if s.dirsSwapped {
				err = errors.Join(err, s.config.Disks.Swap(s.targets[0], s.targets[1]))
			}
			return errors.Join(err, s.restartExited(s.targets))
		},
	},
	CopiedDirectory: {inject: injectCopiedDirectory, checkEffect: checkTargetsRejected, heal: healCopiedDirectory, mustTakeEffect: true},
}

// diskFullThresholdBytes is the free space in bytes below which a disk counts as full. It is less than a new file
// needs at its start.
const diskFullThresholdBytes = 64 << 10

// bitFlipAction kills a node, flips one bit of its data on disk and restarts it. The fault is effective once the node
// has repaired the damage, or rejoined with a new store. Meanwhile the load checks that no client reads wrong bytes.
func bitFlipAction(flip func(s *activeFault, id string) (string, error)) faultAction {
	return faultAction{
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			targets, err := s.kill(s.plan.Nodes[0])
			if err != nil {
				return targets, err
			}
			where, err := flip(s, targets[0])
			if errors.Is(err, ErrNothingThere) {
				where, err = err.Error(), nil
			}
			s.evidence = append(s.evidence, where)
			return targets, err
		},
		heal: startTargets, memberMayExit: true, damagesData: true,
		checkEffectAfterHeal: func(ctx context.Context, s *activeFault) (bool, string, error) {
			// The comparison of the copies reads every byte of them. So it finds the flipped bit if no other read did,
			// and the cluster repairs the damage.
			if _, _, err := s.config.Cluster.Unequal(ctx); err != nil {
				return false, "", err
			}
			return checkRepairedOrReplaced(ctx, s)
		},
	}
}

// checkStoreReplaced proves that the target discarded its data and returned with a new store.
func checkStoreReplaced(ctx context.Context, s *activeFault) (bool, string, error) {
	id := s.targets[0]
	node, err := s.config.Cluster.Node(ctx, id)
	if err != nil {
		return false, "", err
	}
	if node.Store == s.storeIDsBefore[id] || !node.Up {
		return false, fmt.Sprintf("%s still has the store %s", id, node.Store), nil
	}
	return true, fmt.Sprintf("%s had the store %s and has %s", id, s.storeIDsBefore[id], node.Store), nil
}

// checkTargetNotUp proves that the coordinators do not report the target as up.
func checkTargetNotUp(ctx context.Context, s *activeFault) (bool, string, error) {
	node, err := s.config.Cluster.Node(ctx, s.targets[0])
	if err != nil {
		return false, "", err
	}
	return !node.Up, fmt.Sprintf("%s with %d copies, %d of which it leads, is up: %t", s.targets[0], node.Copies, node.Primaries, node.Up), nil
}

// checkTargetsRejected proves that no target serves with the data it was given. Each has ended or is not up according
// to the coordinators.
func checkTargetsRejected(ctx context.Context, s *activeFault) (bool, string, error) {
	var evidence string
	for _, id := range s.targets {
		state, err := s.config.Cluster.State(id)
		if err != nil {
			return false, "", err
		}
		node, err := s.config.Cluster.Node(ctx, id)
		if err != nil {
			return false, "", err
		}
		if state != Ended && node.Up {
			return false, fmt.Sprintf("%s is %s and taken for up", id, state), nil
		}
		evidence += fmt.Sprintf("%s: process %s, up: %t; ", id, state, node.Up)
	}
	return true, evidence, nil
}

// injectCopiedDirectory copies the directory of a stopped node and lets the node run again. It then starts the node
// from the outdated copy.
func injectCopiedDirectory(ctx context.Context, s *activeFault) ([]string, error) {
	id := s.plan.Nodes[0]
	s.targets = []string{id}
	if _, err := s.kill(id); err != nil {
		return s.targets, err
	}
	if err := s.config.Disks.Copy(id); err != nil {
		return s.targets, err
	}
	if err := s.config.Cluster.Start(id); err != nil {
		return s.targets, err
	}
	if missing := s.awaitHealthy(ctx); missing != "" {
		return s.targets, fmt.Errorf("after the first start: %s", missing)
	}
	if _, err := s.kill(id); err != nil {
		return s.targets, err
	}
	if err := s.config.Disks.Restore(id); err != nil {
		return s.targets, err
	}
	s.dirRestored = true
	return s.targets, s.config.Cluster.Start(id)
}

func healCopiedDirectory(_ context.Context, s *activeFault) error {
	_, err := s.kill(s.filterRunning(s.targets)...)
	if s.dirRestored {
		err = errors.Join(err, s.config.Disks.Return(s.targets[0]))
	}
	return errors.Join(err, s.restartExited(s.targets))
}

// filterRunning returns the given members that have not ended.
func (af *activeFault) filterRunning(ids []string) []string {
	var left []string
	for _, id := range ids {
		if state, err := af.config.Cluster.State(id); err != nil || state != Ended {
			left = append(left, id)
		}
	}
	return left
}
