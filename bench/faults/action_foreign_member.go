package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kringdb/kring/internal/backoff"
)

// foreignMemberActions start processes beside the cluster that look like its members. No client may notice them.
var foreignMemberActions = map[Kind]faultAction{
	CopiedMember:  duplicateMemberAction(false),
	RepeatedID:    duplicateMemberAction(true),
	SecondCluster: {inject: startSecondCluster, checkEffect: checkSecondClusterIsolated, heal: stopSecondCluster, mustTakeEffect: true, forbidsFailedRequests: true},
}

// duplicateMemberAction starts a second process as a running member, with a copy of its directory or with an empty one.
func duplicateMemberAction(empty bool) faultAction {
	return faultAction{
		inject: func(_ context.Context, s *activeFault) ([]string, error) {
			all := s.coordinatorsAndNodes()
			s.targets = []string{all[s.random.IntN(len(all))]}
			return s.targets, s.config.Strangers.StartCopy(s.targets[0], empty)
		},
		checkEffect: checkMemberNotDisplaced, mustTakeEffect: true, forbidsFailedRequests: true,
		heal: func(_ context.Context, s *activeFault) error { return s.config.Strangers.EndCopy(s.targets[0]) },
	}
}

// checkMemberNotDisplaced proves that the cluster has noticed the copy, and that the member still works.
func checkMemberNotDisplaced(ctx context.Context, s *activeFault) (bool, string, error) {
	id := s.targets[0]
	c, err := s.config.Strangers.Copy(ctx, id)
	// On a slow machine, the copy can take longer to open its store than the fault was planned to last.
	for until := s.clock.Now() + confirmTimeout; err == nil && !c.Noticed && !c.Serves && !c.Displaces &&
		s.clock.Now() < until && backoff.Sleep(ctx, pollInterval); {
		c, err = s.config.Strangers.Copy(ctx, id)
	}
	if err != nil {
		return false, "", err
	}
	ready, err := s.config.Cluster.Ready(ctx, id)
	if err != nil {
		return false, "", err
	}
	what := fmt.Sprintf("the copy of %s was noticed: %t, serves: %t, has displaced it: %t (%s); %[1]s is ready: %[6]t",
		id, c.Noticed, c.Serves, c.Displaces, c.Detail, ready)
	apart := c.Noticed && !c.Serves && !c.Displaces && ready
	if !slices.Contains(s.config.Cluster.Nodes(), id) {
		return apart, what, nil
	}
	node, err := s.config.Cluster.Node(ctx, id)
	if err != nil {
		return false, "", err
	}
	return apart && node.Up && node.Store == s.storeIDsBefore[id], fmt.Sprintf("%s, up: %t, store: %s", what, node.Up, node.Store), nil
}

// startSecondCluster starts the second cluster, and restarts a node of the first one while members of both reach each
// other.
func startSecondCluster(ctx context.Context, s *activeFault) ([]string, error) {
	id := s.plan.Nodes[0]
	if err := s.config.Strangers.StartSecond(ctx); err != nil {
		return nil, err
	}
	s.targets = []string{id}
	err := s.config.Cluster.Stop(id)
	if err == nil {
		err = s.config.Cluster.Start(id)
	}
	return s.targets, err
}

// checkSecondClusterIsolated proves that the second cluster has all its own keys and no others.
func checkSecondClusterIsolated(ctx context.Context, s *activeFault) (bool, string, error) {
	keys, wrong, err := s.config.Strangers.CheckSecond(ctx)
	if err != nil {
		return false, "", err
	}
	return keys > 0 && len(wrong) == 0, fmt.Sprintf("the second cluster has %d keys; wrong: %q", keys, wrong), nil
}

func stopSecondCluster(_ context.Context, s *activeFault) error {
	return errors.Join(s.config.Strangers.EndSecond(), s.restartExited(s.targets))
}
