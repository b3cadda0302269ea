package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// faultAction defines how a kind of fault is injected. Each step may be nil.
type faultAction struct {
	// inject injects the fault and returns its targets.
	inject func(ctx context.Context, s *activeFault) (targets []string, err error)
	// checkEffect reports whether the fault took effect, with the evidence. It is repeated until it returns true or
	// the hold is over.
	checkEffect func(ctx context.Context, s *activeFault) (effective bool, evidence string, err error)
	// heal undoes the fault: all members run and reach each other again. It also runs after inject has failed.
	heal func(ctx context.Context, s *activeFault) error
	// checkEffectAfterHeal reports an effect that shows only once the fault is over. It is repeated until it returns
	// true or confirmTimeout is over.
	checkEffectAfterHeal func(ctx context.Context, s *activeFault) (effective bool, evidence string, err error)
	// mustTakeEffect: a fault without effect is a violation. checkEffect then runs at the end of the hold, not before.
	mustTakeEffect bool
	// memberMayExit: the fault may make a member exit. awaitRecovery restarts such a member. For other faults, the
	// exit is also a violation.
	memberMayExit bool
	// forbidsFailedRequests: no request may fail because of the fault.
	forbidsFailedRequests bool
	// forbidsRefusedRequests: no request may be refused because of the fault. A client's first write to a partition
	// may have an unknown outcome if the fault interrupts it.
	forbidsRefusedRequests bool
	// damagesData: the targets lose data and may return with a new store.
	damagesData bool
}

// activeFault is one fault in progress.
type activeFault struct {
	*runner
	plan           Planned
	random         *rand.Rand
	targets        []string
	storeIDsBefore map[string]string
	evidence       []string // details that inject reports
	effectProven   bool     // inject itself has proven the effect

	cutLinks                 []link
	dirsSwapped, dirRestored bool // directories that are in use by another node, or replaced by a copy
}

// markEffectProven records the effect of an action that is complete when inject returns.
func (af *activeFault) markEffectProven(format string, args ...any) {
	af.effectProven = true
	af.evidence = append(af.evidence, fmt.Sprintf(format, args...))
}

// actionOf returns the action of a kind, or an error if this environment cannot inject it.
func (r *runner) actionOf(k Kind) (faultAction, error) {
	for _, group := range []map[Kind]faultAction{
		processActions, networkActions, diskActions, diskErrorActions, memberActions, foreignMemberActions, versionActions, moveActions, degradationActions(),
	} {
		if a, ok := group[k]; ok {
			return a, r.checkSupported(k)
		}
	}
	return faultAction{}, fmt.Errorf("no fault is called %q", k)
}

// errUnsupportedFault marks a kind that the environment cannot inject.
var errUnsupportedFault = errors.New("cannot be done here")

func (r *runner) checkSupported(k Kind) error {
	need := func(there bool, what string) error {
		if there {
			return nil
		}
		return fmt.Errorf("%s %w: %s", k, errUnsupportedFault, what)
	}
	if slices.Contains(degradationKinds, k) {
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

// checkTargetsExited proves that the targets' processes have ended.
func checkTargetsExited(_ context.Context, s *activeFault) (bool, string, error) {
	return s.allInState(Ended, s.targets)
}

func (af *activeFault) allInState(want State, ids []string) (bool, string, error) {
	for _, id := range ids {
		state, err := af.config.Cluster.State(id)
		if err != nil {
			return false, "", err
		}
		if state != want {
			return false, fmt.Sprintf("%s is %s", id, state), nil
		}
	}
	return true, strings.Join(ids, ", ") + " " + string(want), nil
}

// restartExited starts the given members that do not run.
func (af *activeFault) restartExited(ids []string) error {
	var failures []error
	for _, id := range ids {
		state, err := af.config.Cluster.State(id)
		if err == nil && state == Ended {
			err = af.config.Cluster.Start(id)
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

func startTargets(_ context.Context, s *activeFault) error { return s.restartExited(s.targets) }

func (af *activeFault) kill(ids ...string) ([]string, error) {
	return ids, forEachConcurrently(af.config.Cluster.Kill, ids)
}

// forEachConcurrently calls do for all members at the same time.
func forEachConcurrently(do func(id string) error, ids []string) error {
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

// hotKeyPrimary returns the primary of the fault's hot key.
func (af *activeFault) hotKeyPrimary(ctx context.Context) (string, error) {
	return af.config.Cluster.Primary(ctx, af.hotKeys[af.plan.HotKey%len(af.hotKeys)])
}

// sleep pauses within a fault.
func (af *activeFault) sleep(ctx context.Context, d time.Duration) error {
	if !backoff.Sleep(ctx, d) {
		return ctx.Err()
	}
	return nil
}

func (af *activeFault) coordinatorsAndNodes() []string {
	return slices.Concat(af.config.Cluster.Coordinators(), af.config.Cluster.Nodes())
}

// withoutDegradedNode returns the given members without the one that has a lasting condition.
func (af *activeFault) withoutDegradedNode(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == af.config.Plan.Ill })
}
