package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// maxClockJump is the longest clock jump. The shortest is an hour.
const maxClockJump = 12 * time.Hour

// memberActions are faults of clocks, logs and addresses, and restored data.
var memberActions = map[Kind]faultAction{
	ClockJump: {
		inject: injectClockJump,
		checkEffect: func(_ context.Context, s *activeFault) (bool, string, error) {
			read, err := s.config.Clocks.ClockRead(s.targets[0])
			return read, fmt.Sprintf("%s has read its clock: %t", s.targets[0], read), err
		},
		heal: func(_ context.Context, s *activeFault) error {
			return errors.Join(s.config.Clocks.SetClock(s.targets[0], 0), s.restartExited(s.targets))
		},
		mustTakeEffect: true,
	},
	RestoredDirectory: {inject: injectRestoredDirectory, heal: startTargets},
	StuckLog:          {inject: injectStuckLog, heal: healStuckLog},
	NewAddresses:      {inject: injectNewAddresses, heal: startTargets},
}

// injectClockJump sets the clock of one member wrong. With probability 1/2, it also restarts the member with the wrong
// clock. It does the same if the running member does not read its clock, because a follower coordinator may have no
// reason to read it.
func injectClockJump(ctx context.Context, s *activeFault) ([]string, error) {
	all := s.withoutDegradedNode(s.coordinatorsAndNodes())
	id := all[s.random.IntN(len(all))]
	ahead := (time.Hour + time.Duration(s.random.Int64N(int64(maxClockJump-time.Hour)))).Round(time.Minute)
	if s.random.IntN(2) == 0 {
		ahead = -ahead
	}
	starts := s.random.IntN(2) == 0
	s.targets = []string{id}
	if err := s.config.Clocks.SetClock(id, ahead); err != nil {
		return s.targets, err
	}
	for until := s.clock.Now() + s.plan.Hold/2; !starts; {
		read, err := s.config.Clocks.ClockRead(id)
		if read || err != nil {
			s.evidence = append(s.evidence, fmt.Sprintf("the clock is ahead by %v", ahead))
			return s.targets, err
		}
		if err := s.sleep(ctx, pollInterval); err != nil {
			return s.targets, err
		}
		starts = s.clock.Now() >= until
	}
	s.evidence = append(s.evidence, fmt.Sprintf("the clock is ahead by %v; the member starts with it", ahead))
	if _, err := s.kill(id); err != nil {
		return s.targets, err
	}
	return s.targets, s.config.Cluster.Start(id)
}

// injectRestoredDirectory copies a node's directory while the node is paused. After the hold, it kills all nodes at
// once, and with probability 1/2 all coordinators too. The copy then replaces the directory.
func injectRestoredDirectory(ctx context.Context, s *activeFault) ([]string, error) {
	id, disks := s.plan.Nodes[0], s.config.Disks
	if err := s.config.Cluster.Pause(id); err != nil {
		return nil, err
	}
	if err := errors.Join(disks.Copy(id), s.config.Cluster.Resume(id)); err != nil {
		return nil, err
	}
	copied := s.load.Counts().Acknowledged()
	if err := s.sleep(ctx, s.plan.Hold); err != nil {
		return nil, err
	}
	s.targets = slices.Clone(s.config.Cluster.Nodes())
	if s.random.IntN(2) == 0 {
		s.targets = s.coordinatorsAndNodes()
	}
	if _, err := s.kill(s.targets...); err != nil {
		return s.targets, err
	}
	missed := s.load.Counts().Acknowledged() - copied
	if err := disks.PutBack(id); err != nil {
		return s.targets, err
	}
	if missed > 0 {
		s.markEffectProven("%s returns with a copy of its directory, after which %d writes were acknowledged", id, missed)
	}
	return s.targets, nil
}

// injectStuckLog stops the reading of the logs of the leader and of all nodes. It then kills a node, and other nodes
// must become the primaries of its partitions.
func injectStuckLog(ctx context.Context, s *activeFault) ([]string, error) {
	leader, err := s.config.Cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	dead, others := s.plan.Nodes[0], s.plan.Nodes[1:]
	s.targets = slices.Concat([]string{leader}, s.plan.Nodes)
	if err := forEachConcurrently(s.config.Logs.StickLog, s.targets); err != nil {
		return s.targets, err
	}
	// By the end of the hold, each member has written to its log. A member that blocks on log output is blocked by
	// then.
	if err := s.sleep(ctx, s.plan.Hold); err != nil {
		return s.targets, err
	}
	if _, err := s.kill(dead); err != nil {
		return s.targets, err
	}
	killed := s.clock.Now()
	err = s.awaitCondition(ctx, "failover", func(ctx context.Context) (bool, string, error) {
		node, err := s.config.Cluster.Node(ctx, dead)
		return !node.Up && node.Primaries == 0, fmt.Sprintf("%s is primary of %d partitions, up: %t", dead, node.Primaries, node.Up), err
	})
	if err != nil {
		return s.targets, err
	}
	took := s.clock.Now() - killed
	for _, id := range slices.Concat(others, []string{leader}) {
		if stuck, err := s.config.Logs.Stuck(id); err != nil || !stuck {
			return s.targets, errors.Join(fmt.Errorf("the log of %s was read", id), err)
		}
	}
	s.markEffectProven("nothing read the logs of %v; %s was killed, and others were primaries after %v", s.targets, dead, took.Round(time.Millisecond))
	return s.targets, nil
}

func healStuckLog(_ context.Context, s *activeFault) error {
	return errors.Join(forEachConcurrently(s.config.Logs.FreeLog, s.targets), s.restartExited(s.targets))
}

// injectNewAddresses stops one member, all nodes, all coordinators, or both, and starts them at other ports.
func injectNewAddresses(_ context.Context, s *activeFault) ([]string, error) {
	coordinators, nodes := s.config.Cluster.Coordinators(), s.config.Cluster.Nodes()
	choices := [][]string{{s.plan.Nodes[0]}, {coordinators[s.random.IntN(len(coordinators))]}, nodes, coordinators, s.coordinatorsAndNodes()}
	s.targets = slices.Clone(choices[s.random.IntN(len(choices))])
	end, how := s.config.Cluster.Kill, "killed"
	if s.random.IntN(2) == 0 {
		end, how = s.config.Cluster.Stop, "stopped"
	}
	if err := forEachConcurrently(end, s.targets); err != nil {
		return s.targets, err
	}
	if err := s.config.Addresses.StartElsewhere(s.targets...); err != nil {
		return s.targets, err
	}
	s.markEffectProven("%v were %s and have started at other ports", s.targets, how)
	return s.targets, nil
}
