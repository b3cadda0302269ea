package scenarios

import (
	"context"

	"github.com/kringdb/kring/bench"
)

// Cluster is the cluster that a scenario changes. Ids name its members. Methods may be called at the same time.
type Cluster interface {
	// Nodes and Coordinators return the ids of the members that were started.
	Nodes() []string
	Coordinators() []string

	Kill(id string) error
	Stop(id string) error
	Start(id string) error
	Pause(id string) error
	Resume(id string) error
	// AddNode starts a new node.
	AddNode() (id string, err error)
	// Operate begins a cluster operation on a node: drain or remove.
	Operate(ctx context.Context, kind, node string) error

	// Look returns the current state of the cluster, as the cluster reports it. It fails if no member can report the
	// state.
	Look(ctx context.Context) (Look, error)
	// Copies returns the nodes that have a complete copy of each partition.
	Copies(ctx context.Context) (map[uint32][]string, error)
	// Processes returns the running processes.
	Processes() map[string]bench.ProcessRef
}

// Look is the state of a cluster at one moment.
type Look struct {
	// Healthy is true if every partition serves requests and has all its copies, and no node is missing. Also, no copy is
	// in transfer or planned to move, and the coordinators have a leader. Missing names a condition that does not hold.
	Healthy        bool
	Missing        string
	MovesLeft      uint64
	BytesLeft      uint64
	BytesPerSecond float64
	// Received is the number of bytes that each node received to bring its copies up to date, since its process
	// started.
	Received map[string]uint64
}
