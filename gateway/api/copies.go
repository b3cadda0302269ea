package api

import "time"

// Copies is the answer of CopiesPath. It is Complete if every node answered and every partition has the right number of
// equal copies. Nodes that are down and hold no copies by the partition map need not answer. Nodes count at different
// moments. So copies may differ during writes, but not on an idle cluster.
type Copies struct {
	Complete     bool              `json:"complete"`
	TableVersion uint64            `json:"table_version"`
	Replicas     uint32            `json:"replicas"`
	Keys         uint64            `json:"keys"`       // counted by the primaries
	KeyCopies    uint64            `json:"key_copies"` // sum over all copies
	Incomplete   int               `json:"incomplete_partitions"`
	Silent       []Silent          `json:"silent_nodes"`
	Nodes        []NodeCopies      `json:"nodes"`
	Partitions   []PartitionCopies `json:"partitions"`
	Next         uint32            `json:"next,omitempty"` // the value of from for the next page; 0: there is none
}

// Silent is a node that did not answer.
type Silent struct {
	Node  string `json:"node"`
	Error string `json:"error"`
}

// NodeCopies counts what one node holds.
type NodeCopies struct {
	Node   string `json:"node"`
	Copies int    `json:"copies"`
	Keys   uint64 `json:"keys"`
}

// PartitionCopies are the copies of one partition.
type PartitionCopies struct {
	Partition uint32 `json:"partition"`
	Complete  bool   `json:"complete"`
	Copies    []Copy `json:"copies"`
}

// Copy is one copy, as it was counted.
type Copy struct {
	Node    string `json:"node"`
	Role    string `json:"role"` // primary, in_sync, joining, or stray: held, though the partition map does not list it
	Keys    uint64 `json:"keys"`
	Applied uint64 `json:"applied"` // sequence number up to which the copy was counted
	Digest  string `json:"digest"`  // hash of all records: equal on equal copies
}

// Offline is the answer to a GET of RecoverPath: every partition without a reachable in-sync copy, and the copies that
// are left.
type Offline struct {
	TableVersion uint64             `json:"table_version"`
	Partitions   []OfflinePartition `json:"partitions"`
	Silent       []Silent           `json:"silent_nodes"` // nodes that did not report their copies
}

// OfflinePartition has no reachable in-sync copy.
type OfflinePartition struct {
	Partition uint32    `json:"partition"`
	Epoch     string    `json:"epoch"`
	Since     time.Time `json:"since"`
	InSync    []Replica `json:"in_sync"` // they have every acknowledged write
	// Copies are the copies of nodes that answered, the best first: by the epoch of the last entry, then by its number.
	Copies []LeftCopy `json:"copies"`
}

// LeftCopy is a copy of an offline partition on a node that answers.
type LeftCopy struct {
	Node      string     `json:"node"`
	Store     string     `json:"store"`
	Applied   uint64     `json:"applied"`
	Last      uint64     `json:"last"`       // last entry of its log; entries above Applied may be unacknowledged
	LastEpoch string     `json:"last_epoch"` // the epoch in which the last entry was written
	Keys      uint64     `json:"keys"`
	Newest    *time.Time `json:"newest,omitempty"` // about when its newest entry was written
}

// Overrides is the body of a POST to RecoverPath.
type Overrides struct {
	Partitions []Override `json:"partitions"`
}

// Override makes one copy the only one of a partition. Epoch is the epoch in the listing. If the partition has changed
// since then, the override is refused.
type Override struct {
	Partition uint32 `json:"partition"`
	Epoch     string `json:"epoch"`
	Node      string `json:"node"`
	Store     string `json:"store"`
}

// Overridden is the answer to Overrides.
type Overridden struct {
	Partitions []OverriddenPartition `json:"partitions"`
}

// OverriddenPartition is either Decided or has an Error.
type OverriddenPartition struct {
	Partition     uint32     `json:"partition"`
	Decided       *Partition `json:"decided,omitempty"`
	VersionsAbove uint64     `json:"versions_above,omitempty"` // all new versions are higher
	Error         string     `json:"error,omitempty"`
}
