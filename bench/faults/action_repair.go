package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
)

// Repairs damages values on running nodes, and watches their repair. It is optional.
type Repairs interface {
	// FlipValue flips one bit of a value in the node's files. If none has the value, the error is ErrNothingThere.
	FlipValue(id string, value []byte, random func(n int) int) (where string, err error)
	// Check runs a check on all nodes to its end. It returns an error if damage or a difference is left, or if the check
	// makes no progress.
	Check(ctx context.Context) error
	// Repaired returns how many values and files the node has repaired since its start.
	Repaired(ctx context.Context, id string) (uint64, error)
}

const (
	flippedValueBytes = 4 << 10 // large enough to be stored apart from its key
	flipAttempts      = 64      // keys that are written until the node has a copy of one
)

// flipBitsOnAllNodes flips a bit in a value on every running node, each in another key, and one in a table of the
// first node. Clients must read the right values, and every node must repair itself with the store that it has. A node
// drops its history with a damaged log file. Here all replicas do so at once, so a watch that resumes may get a reset.
func flipBitsOnAllNodes(ctx context.Context, s *activeFault) ([]string, error) {
	s.allowWatchResets()
	nodes, repairs := s.withoutDegradedNode(s.config.Cluster.Nodes()), s.config.Repairs
	written, before := make(map[string][]byte), make(map[string]uint64)
	for _, id := range nodes {
		var err error
		if before[id], err = repairs.Repaired(ctx, id); err == nil {
			err = s.flipNewValue(ctx, id, written)
		}
		if err != nil {
			return nodes, err
		}
	}
	if where, err := s.config.Disks.FlipTable(s.plan.Nodes[0], s.random.IntN); err == nil {
		s.evidence = append(s.evidence, where)
	} else if !errors.Is(err, ErrNothingThere) {
		return nodes, err
	}
	if err := errors.Join(s.verifyFlippedKeys(ctx, written), repairs.Check(ctx)); err != nil {
		return nodes, err
	}
	for _, id := range nodes {
		if after, err := repairs.Repaired(ctx, id); err != nil || after <= before[id] {
			return nodes, errors.Join(fmt.Errorf("%s has repaired nothing", id), err)
		}
	}
	s.markEffectProven("all %d nodes have repaired themselves", len(nodes))
	return nodes, nil
}

// flipNewValue writes new keys until the node has a copy of one, and damages that copy.
func (af *activeFault) flipNewValue(ctx context.Context, id string, written map[string][]byte) error {
	for range flipAttempts {
		key, value := fmt.Sprintf("flipped/%016x", rand.Uint64()), make([]byte, flippedValueBytes)
		for i := range value {
			value[i] = byte(rand.Uint32())
		}
		if _, err := af.config.Store.Put(ctx, key, value, PutOptions{}); err != nil {
			return err
		}
		written[key] = value
		if where, err := af.config.Repairs.FlipValue(id, value, af.random.IntN); !errors.Is(err, ErrNothingThere) {
			af.evidence = append(af.evidence, where)
			return err
		}
	}
	return fmt.Errorf("%s has a copy of none of %d new keys", id, flipAttempts)
}

func (af *activeFault) verifyFlippedKeys(ctx context.Context, written map[string][]byte) error {
	for key, value := range written {
		got, err := af.config.Store.Get(ctx, key)
		if err != nil {
			return fmt.Errorf("read %s: %w", key, err)
		}
		if !bytes.Equal(got.Value, value) {
			return fmt.Errorf("%s has other bytes than were written", key)
		}
	}
	return nil
}

// checkRepairedOrReplaced proves that the target has repaired damage since its start, or has returned with a new store.
func checkRepairedOrReplaced(ctx context.Context, s *activeFault) (bool, string, error) {
	if s.config.Repairs != nil {
		if count, err := s.config.Repairs.Repaired(ctx, s.targets[0]); err == nil && count > 0 {
			return true, s.targets[0] + " has repaired the damage", nil
		}
	}
	return checkStoreReplaced(ctx, s)
}
