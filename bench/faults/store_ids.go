package faults

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// storeIDChecker checks that nodes keep their stores. A node replaces its store only if the data in it is damaged. So
// a new store without a fault that damages data means that the node discarded good data.
type storeIDChecker struct {
	check *checkRecorder

	mu            sync.Mutex
	storeIDByNode map[string]string
	damagedNodes  map[string]bool // nodes that may get a new store; a node may find damage much later
}

func newStoreIDChecker() *storeIDChecker {
	return &storeIDChecker{
		check:         newCheckRecorder("nodes keep their stores unless a fault damages them", "looks"),
		storeIDByNode: make(map[string]string), damagedNodes: make(map[string]bool),
	}
}

// allowNewStore allows each of the nodes one new store.
func (s *storeIDChecker) allowNewStore(ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		s.damagedNodes[id] = true
	}
}

func (s *storeIDChecker) observeStoreID(id, store, after string) {
	s.check.addChecked(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.storeIDByNode[id]
	s.storeIDByNode[id] = store
	if before == "" || before == store {
		return
	}
	if !s.damagedNodes[id] {
		s.check.addViolation("%s had the store %s and has %s, after %s", id, before, store, after)
	}
	delete(s.damagedNodes, id)
}

// checkStoreIDs checks the stores of all nodes. The parameter after names the preceding event.
func (r *runner) checkStoreIDs(ctx context.Context, after string) {
	for _, id := range r.config.Cluster.Nodes() {
		store := ""
		missing := r.pollUntil(ctx, "the store of "+id, func(ctx context.Context) (bool, string, error) {
			node, err := r.config.Cluster.Node(ctx, id)
			store = node.Store
			return err == nil && store != "", "it has none", err
		})
		if missing != "" {
			r.storeIDs.check.addViolation("the store of %s is unknown after %s: %s", id, after, missing)
			continue
		}
		r.storeIDs.observeStoreID(id, store, after)
	}
}

// pollUntil repeats ask until it returns yes. If that takes longer than RecoverWithin, pollUntil returns what is
// missing.
func (r *runner) pollUntil(ctx context.Context, goal string, ask func(ctx context.Context) (yes bool, missing string, err error)) (missing string) {
	ctx, cancel := context.WithTimeout(ctx, r.config.RecoverWithin)
	defer cancel()
	missing = "nobody was asked"
	remind := r.newWaitLogger(goal)
	for {
		yes, what, err := ask(ctx)
		switch {
		case err == nil && yes:
			return ""
		case err == nil:
			missing = what
		case ctx.Err() == nil:
			missing = err.Error()
		}
		remind(missing)
		if !backoff.Sleep(ctx, pollInterval) {
			return missing
		}
	}
}

// awaitCondition is pollUntil, but returns an error.
func (r *runner) awaitCondition(ctx context.Context, what string, ask func(ctx context.Context) (yes bool, missing string, err error)) error {
	if missing := r.pollUntil(ctx, what, ask); missing != "" {
		return fmt.Errorf("%s: %w", what, errors.New(missing))
	}
	return nil
}

// waitLogInterval is the time between two log lines of a long wait.
const waitLogInterval = 20 * time.Second

// newWaitLogger returns a function that a wait calls after each attempt. Once in waitLogInterval, it logs what is
// still missing.
func (r *runner) newWaitLogger(goal string) (remind func(missing string)) {
	began := r.clock.Now()
	last := began
	return func(missing string) {
		if now := r.clock.Now(); now-last >= waitLogInterval {
			last = now
			r.config.Logger.Warn("still waiting", "for", goal, "missing", missing, "waited", (now - began).Round(time.Second),
				"limit", r.config.RecoverWithin)
		}
	}
}
