// Package history finds out whether the coordinators' state was set back. The state records its newest decisions.
// Each node keeps the newest one that it has heard of, and shows it to every leader.
package history

import (
	"cmp"
	"sync"

	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/ring"
)

// Remedy says what ends a set-back.
const Remedy = "stop all coordinators, and run 'kring coordinator rebuild' or 'kring coordinator restore'"

// Finding is what the nodes have shown to one leader.
type Finding struct {
	Heard   bool        // at least one node has shown its history
	Witness ring.NodeID // the first node that knew a decision which the coordinators lack; empty: none did
	Fence   ring.Fence  // the latest one that a node obeys
}

// SetBack reports whether the coordinators have lost decisions.
func (f Finding) SetBack() bool { return f.Witness != "" }

// Witnesses collects a Finding. The zero value has heard no node. It is safe for concurrent use.
type Witnesses struct {
	mu      sync.Mutex
	finding Finding
}

// Hear adds the report of a node. ahead says that it knows a decision which the coordinators lack.
func (w *Witnesses) Hear(id ring.NodeID, ahead bool, obeyed ring.Fence) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := &w.finding
	f.Heard, f.Fence = true, role.Newer(f.Fence, obeyed)
	if ahead {
		f.Witness = cmp.Or(f.Witness, id)
	}
}

// Finding returns what the nodes have shown since the last call of Forget.
func (w *Witnesses) Finding() Finding {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.finding
}

// Forget ends a term of leadership.
func (w *Witnesses) Forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.finding = Finding{}
}
