package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// action defines how a kind of fault is injected. Each step may be nil.
type action struct {
	// begin injects the fault and returns its targets.
	begin func(ctx context.Context, s *strike) (targets []string, err error)
	// proof reports whether the fault took effect, with the evidence. It is repeated until it returns true or the hold
	// is over.
	proof func(ctx context.Context, s *strike) (effective bool, evidence string, err error)
	// end undoes the fault: all members run and reach each other again. It also runs after begin has failed.
	end func(ctx context.Context, s *strike) error
	// after reports an effect that shows only once the fault is over. It is repeated until it returns true or
	// confirmWithin is over.
	after func(ctx context.Context, s *strike) (effective bool, evidence string, err error)
	// must: a fault without effect is a violation. The proof then runs at the end of the hold, not before.
	must bool
	// mayEnd: the fault may make a member exit. recover restarts such a member. For other faults, the exit is also a
	// violation.
	mayEnd bool
	// unnoticed: no request may fail because of the fault.
	unnoticed bool
	// served: no request may be refused because of the fault. A client's first write to a partition may have an unknown
	// outcome if the fault interrupts it.
	served bool
	// damages: the targets lose data and may return with a new store.
	damages bool
}

// strike is one fault in progress.
type strike struct {
	*runner
	plan    Planned
	random  *rand.Rand
	targets []string
	before  map[string]string // store IDs by node, before the fault
	where   []string          // details that begin reports
	done    bool              // begin itself has proven the effect

	links             []link // links that were cut
	swapped, restored bool   // directories that are in use by another node, or replaced by a copy
}

// proven records the effect of an action that is complete when begin returns.
func (s *strike) proven(format string, args ...any) {
	s.done = true
	s.where = append(s.where, fmt.Sprintf(format, args...))
}

// actionOf returns the action of a kind, or an error if this environment cannot inject it.
func (r *runner) actionOf(k Kind) (action, error) {
	for _, group := range []map[Kind]action{
		processActions, networkActions, diskActions, errorActions, memberActions, strangerActions, versionActions, moveActions, illActions(),
	} {
		if a, ok := group[k]; ok {
			return a, r.possible(k)
		}
	}
	return action{}, fmt.Errorf("no fault is called %q", k)
}

// errImpossible marks a kind that the environment cannot inject.
var errImpossible = errors.New("cannot be done here")

func (r *runner) possible(k Kind) error {
	need := func(there bool, what string) error {
		if there {
			return nil
		}
		return fmt.Errorf("%s %w: %s", k, errImpossible, what)
	}
	if slices.Contains(illKinds, k) {
		if r.config.Illnesses == nil {
			return need(false, "the nodes cannot be made ill")
		}
		err := r.config.Illnesses.Possible(k)
		return need(err == nil, fmt.Sprint(err))
	}
	if k.CutsLinks() {
		return need(r.config.Network != nil, "the members have no network of their own")
	}
	switch k {
	case SyncError, SyncHang:
		return need(r.config.Syncs != nil, "the nodes were not built with faults")
	case DiskFull:
		return need(r.config.Disks != nil && len(r.config.Disks.Small()) > 0, "no node has a disk small enough")
	case FlipLog, FlipTable, EmptyDisk, SwapDirectories, CopiedDirectory:
		return need(r.config.Disks != nil, "the nodes' disks are out of reach")
	case FlipEverywhere:
		return need(r.config.Disks != nil && r.config.Repairs != nil, "the nodes' disks are out of reach")
	case DiskError, CoordinatorDiskError, LeaderDiskError, LeaderDiskHang:
		return need(r.config.Errors != nil, "the members were not built with faults")
	case ClockJump:
		return need(r.config.Clocks != nil, "the members were not built with faults")
	case RestoredDirectory:
		return need(r.config.Disks != nil, "the nodes' disks are out of reach")
	case StuckLog:
		return need(r.config.Logs != nil, "the members' logs are out of reach")
	case NewAddresses:
		return need(r.config.Addresses != nil, "the members' addresses are fixed")
	case CopiedMember, RepeatedID, SecondCluster:
		return need(r.config.Strangers != nil, "no process can run beside the members")
	case RaisedVersions:
		return need(r.config.Versions != nil, "the versions cannot be raised")
	case MovedCopies:
		return need(r.config.Weights != nil, "the weights of the nodes cannot be changed")
	case KillGateway:
		return need(len(r.config.Cluster.Gateways()) > 1, "there is one gateway only")
	case KillLeader, NoCoordinators:
		return need(len(r.config.Cluster.Coordinators()) > 0, "there are no coordinators")
	}
	return nil
}

// ended proves that the targets' processes have ended.
func ended(_ context.Context, s *strike) (bool, string, error) {
	return s.allAre(Ended, s.targets)
}

func (s *strike) allAre(want State, ids []string) (bool, string, error) {
	for _, id := range ids {
		state, err := s.config.Cluster.State(id)
		if err != nil {
			return false, "", err
		}
		if state != want {
			return false, fmt.Sprintf("%s is %s", id, state), nil
		}
	}
	return true, strings.Join(ids, ", ") + " " + string(want), nil
}

// startEnded starts the given members that do not run.
func (s *strike) startEnded(ids []string) error {
	var failures []error
	for _, id := range ids {
		state, err := s.config.Cluster.State(id)
		if err == nil && state == Ended {
			err = s.config.Cluster.Start(id)
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

func startTargets(_ context.Context, s *strike) error { return s.startEnded(s.targets) }

func (s *strike) kill(ids ...string) ([]string, error) {
	return ids, atOnce(s.config.Cluster.Kill, ids)
}

// atOnce calls do for all members at the same time.
func atOnce(do func(id string) error, ids []string) error {
	ends := make(chan error, len(ids))
	for _, id := range ids {
		go func() { ends <- do(id) }()
	}
	var failures []error
	for range ids {
		failures = append(failures, <-ends)
	}
	return errors.Join(failures...)
}

// primary returns the primary of the fault's hot key.
func (s *strike) primary(ctx context.Context) (string, error) {
	return s.config.Cluster.Primary(ctx, s.hotKeys[s.plan.HotKey%len(s.hotKeys)])
}

// wait pauses within a fault.
func (s *strike) wait(ctx context.Context, d time.Duration) error {
	if !pause(ctx, d) {
		return ctx.Err()
	}
	return nil
}

func (s *strike) everybody() []string {
	return slices.Concat(s.config.Cluster.Coordinators(), s.config.Cluster.Nodes())
}

// well returns the given members without the one that has a lasting condition.
func (s *strike) well(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == s.config.Plan.Ill })
}
