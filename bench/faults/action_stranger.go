package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// strangerActions start processes beside the cluster that look like its members. No client may notice them.
var strangerActions = map[Kind]action{
	CopiedMember:  besideMember(false),
	RepeatedID:    besideMember(true),
	SecondCluster: {begin: beginSecond, proof: secondApart, end: endSecond, must: true, unnoticed: true},
}

// besideMember starts a second process as a running member, with a copy of its directory or with an empty one.
func besideMember(empty bool) action {
	return action{
		begin: func(_ context.Context, s *strike) ([]string, error) {
			all := s.everybody()
			s.targets = []string{all[s.random.IntN(len(all))]}
			return s.targets, s.config.Strangers.StartCopy(s.targets[0], empty)
		},
		proof: notDisplaced, must: true, unnoticed: true,
		end: func(_ context.Context, s *strike) error { return s.config.Strangers.EndCopy(s.targets[0]) },
	}
}

// notDisplaced proves that the cluster has noticed the copy, and that the member still works.
func notDisplaced(ctx context.Context, s *strike) (bool, string, error) {
	id := s.targets[0]
	c, err := s.config.Strangers.Copy(ctx, id)
	// On a slow machine, the copy can take longer to open its store than the fault was planned to last.
	for until := s.clock.Now() + confirmWithin; err == nil && !c.Noticed && !c.Serves && !c.Displaces && s.clock.Now() < until && pause(ctx, askPause); {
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
	return apart && node.Up && node.Store == s.before[id], fmt.Sprintf("%s, up: %t, store: %s", what, node.Up, node.Store), nil
}

// beginSecond starts the second cluster, and restarts a node of the first one while members of both reach each other.
func beginSecond(ctx context.Context, s *strike) ([]string, error) {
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

// secondApart proves that the second cluster has all its own keys and no others.
func secondApart(ctx context.Context, s *strike) (bool, string, error) {
	keys, wrong, err := s.config.Strangers.CheckSecond(ctx)
	if err != nil {
		return false, "", err
	}
	return keys > 0 && len(wrong) == 0, fmt.Sprintf("the second cluster has %d keys; wrong: %q", keys, wrong), nil
}

func endSecond(_ context.Context, s *strike) error {
	return errors.Join(s.config.Strangers.EndSecond(), s.startEnded(s.targets))
}
