package api

import "time"

// SidelinedPath has the nodes that are sidelined. A node's own path is SidelinedPath/NODE.
const SidelinedPath = "/v1/cluster/sidelined"

// Sidelined is the answer of every call of SidelinedPath.
type Sidelined struct {
	Automatic bool       `json:"automatic"` // the coordinators sideline slow nodes
	Nodes     []Sideline `json:"nodes"`     // sorted by node
}

// Sideline says why a node is sidelined.
type Sideline struct {
	Node   string    `json:"node"`
	Cause  string    `json:"cause"` // operator, disk, cpu, network or failures
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
	// HoldMillis is how long the node must be well before it returns. 0: only an operator takes it back.
	HoldMillis uint64 `json:"hold_ms"`
}
