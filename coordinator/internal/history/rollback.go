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
func (r Result) RolledBack() bool { return r.NodeAhead != "" }

// RollbackDetector collects a Result. The zero value has heard no node. It is safe for concurrent use.
type RollbackDetector struct {
	mu     sync.Mutex
	result Result
}

// Observe adds the report of a node. ahead says that it knows a decision which the coordinators lack.
func (d *RollbackDetector) Observe(id ring.NodeID, ahead bool, obeyed ring.Fence) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := &d.result
	f.AnyNodeReported, f.Fence = true, role.NewerFence(f.Fence, obeyed)
	if ahead {
		f.NodeAhead = cmp.Or(f.NodeAhead, id)
	}
}

// Result returns what the nodes have shown since the last call of Reset.
func (d *RollbackDetector) Result() Result {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.result
}

// Reset ends a term of leadership.
func (d *RollbackDetector) Reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.result = Result{}
}
