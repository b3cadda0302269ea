// Package history finds out whether the coordinators' state was set back. The state records its newest decisions.
// Each node keeps the newest one that it has heard of, and shows it to every leader.
package history

import (
	"cmp"
	"sync"

	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/ring"
)

// RollbackRemedy says what ends a rollback.
const RollbackRemedy = "stop all coordinators, and run 'kring coordinator rebuild' or 'kring coordinator restore'"

// Result is what the nodes have shown to one leader.
type Result struct {
	AnyNodeReported bool        // at least one node has shown its history
	NodeAhead       ring.NodeID // the first node that knew a decision which the coordinators lack; empty: none did
	Fence           ring.Fence  // the latest one that a node obeys
}

// RolledBack reports whether the coordinators have lost decisions.
func (f Result) RolledBack() bool { return f.NodeAhead != "" }

// RollbackDetector collects a Result. The zero value has heard no node. It is safe for concurrent use.
type RollbackDetector struct {
	mu     sync.Mutex
	result Result
}

// Observe adds the report of a node. ahead says that it knows a decision which the coordinators lack.
func (w *RollbackDetector) Observe(id ring.NodeID, ahead bool, obeyed ring.Fence) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := &w.result
	f.AnyNodeReported, f.Fence = true, role.NewerFence(f.Fence, obeyed)
	if ahead {
		f.NodeAhead = cmp.Or(f.NodeAhead, id)
	}
}

// Result returns what the nodes have shown since the last call of Reset.
func (w *RollbackDetector) Result() Result {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.result
}

// Reset ends a term of leadership.
func (w *RollbackDetector) Reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.result = Result{}
}
