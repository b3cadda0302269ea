package faults

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// stores checks that nodes keep their stores. A node replaces its store only if the data in it is damaged. So a new
// store without a fault that damages data means that the node discarded good data.
type stores struct {
	findings *findings

	mu      sync.Mutex
	known   map[string]string // store ID by node
	damaged map[string]bool   // nodes that may get a new store; a node may find damage much later
}

func newStores() *stores {
	return &stores{
		findings: newFindings("nodes keep their stores unless a fault damages them", "looks"),
		known:    make(map[string]string), damaged: make(map[string]bool),
	}
}

// mayChange allows each of the nodes one new store.
func (s *stores) mayChange(ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		s.damaged[id] = true
	}
}

func (s *stores) seen(id, store, after string) {
	s.findings.checked(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.known[id]
	s.known[id] = store
	if before == "" || before == store {
		return
	}
	if !s.damaged[id] {
		s.findings.violation("%s had the store %s and has %s, after %s", id, before, store, after)
	}
	delete(s.damaged, id)
}

// checkStores checks the stores of all nodes. The parameter after names the preceding event.
func (r *runner) checkStores(ctx context.Context, after string) {
	for _, id := range r.config.Cluster.Nodes() {
		store := ""
		missing := r.until(ctx, "the store of "+id, func(ctx context.Context) (bool, string, error) {
			node, err := r.config.Cluster.Node(ctx, id)
			store = node.Store
			return err == nil && store != "", "it has none", err
		})
		if missing != "" {
			r.stores.findings.violation("the store of %s is unknown after %s: %s", id, after, missing)
			continue
		}
		r.stores.seen(id, store, after)
	}
}

// until repeats ask until it returns yes. If that takes longer than RecoverWithin, until returns what is missing.
func (r *runner) until(ctx context.Context, goal string, ask func(ctx context.Context) (yes bool, missing string, err error)) (missing string) {
	ctx, cancel := context.WithTimeout(ctx, r.config.RecoverWithin)
	defer cancel()
	missing = "nobody was asked"
	remind := r.reminder(goal)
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
		if !pause(ctx, askPause) {
			return missing
		}
	}
}

// await is until, but returns an error.
func (r *runner) await(ctx context.Context, what string, ask func(ctx context.Context) (yes bool, missing string, err error)) error {
	if missing := r.until(ctx, what, ask); missing != "" {
		return fmt.Errorf("%s: %w", what, errors.New(missing))
	}
	return nil
}

// remindEvery is the time between two log lines of a long wait.
const remindEvery = 20 * time.Second

// reminder returns a function that a wait calls after each attempt. Once in remindEvery, it logs what is still missing.
func (r *runner) reminder(goal string) (remind func(missing string)) {
	began := r.clock.Now()
	last := began
	return func(missing string) {
		if now := r.clock.Now(); now-last >= remindEvery {
			last = now
			r.config.Logger.Warn("still waiting", "for", goal, "missing", missing, "waited", (now - began).Round(time.Second),
				"limit", r.config.RecoverWithin)
		}
	}
}
