package faults

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The disk operations that may fail for a node and for a coordinator, and the errors. Each error stands for a cause
// outside the data.
var (
	nodeDiskOperations        = []string{"open", "create", "read", "write", "sync", "rename", "remove", "list"}
	coordinatorDiskOperations = []string{"open", "create", "read", "write", "sync", "list", "append", "delete", "save"}
	diskErrnos                = []string{"EMFILE", "EACCES", "EDQUOT", "EROFS", "ENOSPC", "EIO"}
)

func (af *activeFault) randomErrno() string { return diskErrnos[af.random.IntN(len(diskErrnos))] }

// diskErrorActions are disk errors without data loss. The affected member must continue with its data.
var diskErrorActions = map[Kind]faultAction{
	DiskError: diskErrorAction(func(s *activeFault) (string, []string) { return s.plan.Nodes[0], nodeDiskOperations }),
	CoordinatorDiskError: diskErrorAction(func(s *activeFault) (string, []string) {
		all := s.config.Cluster.Coordinators()
		return all[s.random.IntN(len(all))], coordinatorDiskOperations
	}),
	LeaderDiskError: leaderDiskFaultAction(func(s *activeFault, id string) error {
		errno := s.randomErrno()
		s.evidence = append(s.evidence, "every operation fails with "+errno)
		return s.config.Errors.FailDisk(id, "any", errno, false)
	}),
	LeaderDiskHang: leaderDiskFaultAction(func(s *activeFault, id string) error { return s.config.Errors.HangDisk(id) }),
}

// diskErrorAction makes one kind of disk operation fail for one member. If the running member does not use that
// operation, it is restarted with the fault in place.
func diskErrorAction(choose func(s *activeFault) (id string, operations []string)) faultAction {
	return faultAction{
		inject: func(ctx context.Context, s *activeFault) ([]string, error) {
			id, operations := choose(s)
			s.targets = []string{id}
			return s.targets, s.failDiskOperation(ctx, id, operations[s.random.IntN(len(operations))])
		},
		checkEffect: checkDiskFaultTriggered, memberMayExit: true,
		heal: func(_ context.Context, s *activeFault) error {
			return errors.Join(s.config.Errors.MendDisk(s.targets[0]), s.restartExited(s.targets))
		},
	}
}

func (af *activeFault) failDiskOperation(ctx context.Context, id, operation string) error {
	errno := af.randomErrno()
	// If a file is unreadable even after it was reopened, its data is lost. That is another kind of fault, so a read
	// fails with EIO only once.
	once := operation == "read" && errno == "EIO"
	af.evidence = append(af.evidence, fmt.Sprintf("%s fails with %s, once: %t", operation, errno, once))
	if err := af.config.Errors.FailDisk(id, operation, errno, once); err != nil {
		return err
	}
	for until := af.clock.Now() + af.plan.Hold/2; af.clock.Now() < until; {
		if yes, _, err := checkDiskFaultTriggered(ctx, af); yes || err != nil {
			return err
		}
		if err := af.sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	af.evidence = append(af.evidence, id+" starts with it")
	if _, err := af.kill(af.filterRunning(af.targets)...); err != nil {
		return err
	}
	return af.config.Cluster.Start(id)
}

// checkDiskFaultTriggered proves that a disk operation has failed or hangs.
func checkDiskFaultTriggered(_ context.Context, s *activeFault) (bool, string, error) {
	what, err := s.config.Errors.Struck(s.targets[0])
	return what != "", s.targets[0] + " was refused: " + what, err
}

// leaderDiskFaultAction breaks the disk of the leader. Another coordinator must become the leader, and no request may
// fail. The former leader must become ready again without a restart.
func leaderDiskFaultAction(breakDisk func(s *activeFault, id string) error) faultAction {
	return faultAction{
		inject: func(ctx context.Context, s *activeFault) ([]string, error) {
			id, err := s.config.Cluster.Leader(ctx)
			if err != nil {
				return nil, err
			}
			s.targets = []string{id}
			began := s.clock.Now()
			if err := breakDisk(s, id); err != nil {
				return s.targets, err
			}
			err = s.awaitCondition(ctx, "another leader", func(ctx context.Context) (bool, string, error) {
				leader, err := s.config.Cluster.Leader(ctx)
				return err == nil && leader != id, id + " leads still", err
			})
			s.evidence = append(s.evidence, fmt.Sprintf("another leads after %v", (s.clock.Now()-began).Round(time.Millisecond)))
			return s.targets, err
		},
		checkEffect: checkDiskFaultTriggered, mustTakeEffect: true, forbidsFailedRequests: true,
		heal: func(ctx context.Context, s *activeFault) error {
			if len(s.targets) == 0 {
				return nil
			}
			return errors.Join(s.config.Errors.MendDisk(s.targets[0]), s.awaitReady(ctx, s.targets[0]))
		},
	}
}

// awaitReady waits until a member is ready again.
func (af *activeFault) awaitReady(ctx context.Context, id string) error {
	return af.awaitCondition(ctx, id, func(ctx context.Context) (bool, string, error) {
		ready, err := af.config.Cluster.Ready(ctx, id)
		return ready, "it is not ready", err
	})
}
