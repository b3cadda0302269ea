package faults

import (
	"context"
	"fmt"
)

// Weights changes the weights of nodes, so that copies move. It is optional.
type Weights interface {
	// SetWeight overrides the weight of a node, and returns before the copies have moved. 0 removes the override.
	SetWeight(ctx context.Context, id string, weight uint32) error
	// Moving reports whether a change of a weight is incomplete.
	Moving(ctx context.Context) (bool, error)
}

// lowWeight makes a node with the default weight lose about a quarter of its copies.
const lowWeight = 70

var moveActions = map[Kind]faultAction{MovedCopies: {inject: injectLowWeight, heal: healLowWeight}}

// injectLowWeight lowers the weight of a node, and waits until the node has lost a copy.
func injectLowWeight(ctx context.Context, s *activeFault) ([]string, error) {
	id := s.plan.Nodes[0]
	before, err := s.config.Cluster.Node(ctx, id)
	if err != nil {
		return nil, err
	}
	if err := s.config.Weights.SetWeight(ctx, id, lowWeight); err != nil {
		return []string{id}, err
	}
	return []string{id}, s.awaitCondition(ctx, "move copies", func(ctx context.Context) (bool, string, error) {
		now, err := s.config.Cluster.Node(ctx, id)
		if err != nil || now.Copies >= before.Copies {
			return false, fmt.Sprintf("%s still has %d copies", id, now.Copies), err
		}
		s.markEffectProven("%s had %d copies and has %d", id, before.Copies, now.Copies)
		return true, "", nil
	})
}

// healLowWeight restores the weight, and waits until the copies have moved back.
func healLowWeight(ctx context.Context, s *activeFault) error {
	err := s.awaitCondition(ctx, "restore the weight", func(ctx context.Context) (bool, string, error) {
		return true, "", s.config.Weights.SetWeight(ctx, s.plan.Nodes[0], 0)
	})
	if err != nil {
		return err
	}
	return s.awaitCondition(ctx, "move copies back", func(ctx context.Context) (bool, string, error) {
		moving, err := s.config.Weights.Moving(ctx)
		return !moving, "they are still in transfer", err
	})
}
