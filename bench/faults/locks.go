package faults

import (
	"context"
	"fmt"
)

// Locks reports what transactions have left on the nodes. It is optional.
type Locks interface {
	// Locked returns the number of locked keys on a node, and the number of commit decisions that the node still keeps.
	Locked(ctx context.Context, id string) (keys, decisions int, err error)
}

// checkLocks checks that every node releases all locks and forgets all decisions. The load must be stopped.
func (r *runner) checkLocks(ctx context.Context) Verdict {
	released := newCheckRecorder("no lock remains", "nodes")
	for _, id := range r.config.Cluster.Nodes() {
		released.addChecked(1)
		missing := r.pollUntil(ctx, "the locks of "+id, func(ctx context.Context) (bool, string, error) {
			keys, decisions, err := r.config.Locks.Locked(ctx, id)
			return keys == 0 && decisions == 0, fmt.Sprintf("%d keys are locked, and %d decisions are kept", keys, decisions), err
		})
		if missing != "" {
			released.addViolation("%s: %s", id, missing)
		}
	}
	return released.result()
}
