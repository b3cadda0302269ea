package api

import "time"

// CheckPath is where GET returns the state of the background check, and POST starts a check on every node.
const CheckPath = "/v1/cluster/check"

// Check is the state of the background check, in which each node reads all its data and compares it with other replicas.
type Check struct {
	Nodes  []NodeCheck `json:"nodes"`
	Silent []Silent    `json:"silent_nodes"` // omits nodes that are down and hold no copies
}

// Checked summarizes the background check of the nodes that are up and hold copies.
type Checked struct {
	Oldest  time.Time `json:"oldest,omitzero"` // end of the oldest of their last complete checks; zero: none has one
	Never   int       `json:"never"`           // nodes without a complete check
	Running int       `json:"running"`         // nodes that are checking now
}

// NodeCheck is the state of one node's check. The counts belong to the running check, or to the last one.
type NodeCheck struct {
	Node           string       `json:"node"`
	Store          string       `json:"store"`     // changes when the node replaces a damaged data directory
	Completed      uint64       `json:"completed"` // number of complete checks of this store
	CompletedAt    time.Time    `json:"completed_at,omitzero"`
	Running        bool         `json:"running"`
	Bytes          uint64       `json:"bytes"`
	Partitions     uint32       `json:"partitions"`
	PartitionsLeft uint32       `json:"partitions_left"`
	NotCompared    uint32       `json:"not_compared"` // partitions that were read while no other replica answered
	Differences    []Difference `json:"differences"`
	Damage         string       `json:"damage,omitempty"` // damage that the node cannot repair yet

	Repaired    uint64   `json:"repaired,omitempty"`     // damaged values and files, since the node's start
	RepairBytes uint64   `json:"repair_bytes,omitempty"` // bytes fetched from other nodes for these repairs
	LostValues  uint32   `json:"lost_values,omitempty"`  // values that are damaged on all in-sync replicas
	LostKeys    []string `json:"lost_keys,omitempty"`    // the keys of at most 100 lost values, percent-encoded as in a URL
}

// Difference says that a node's copy of a partition differs from those on other nodes, at the same position.
type Difference struct {
	Partition uint32   `json:"partition"`
	From      []string `json:"from"`
}
