// Package health explains a cluster to operators. Partitions says which partitions do not serve, why, and what helps.
// Concerns lists the conditions of members that make requests fail or the next restart unsafe. Journal turns the
// beginning and the end of a concern into events.
//
// The status, the dashboard, the events and the metrics all show these results, so they cannot disagree. The package
// is pure, and decides nothing: package plan does.
package health

import (
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Input is what the leader knows at one moment. Another coordinator knows only State.
type Input struct {
	Now          time.Time
	State        *state.State
	View         plan.View
	Nodes        map[ring.NodeID]Node
	Gateways     []Member // the gateways that were heard recently
	Coordinators []Coordinator
	Clashes      []*kringv1.GetClusterResponse_Clash
	Level        *kringv1.Level
	Slow         map[ring.NodeID]string // why each node that holds up the others is slow
	Balance      *kringv1.Balance       // nil: not measured
	// HeldPartitions is the number of partitions whose moves for balance would return a copy.
	HeldPartitions int
	// The busiest and the largest key of some heavy partitions.
	BusiestKeys, LargestKeys map[ring.PartitionID]string
}

// Member is what any member reports.
type Member struct {
	ID       string
	Concerns []*kringv1.Concern
	Ahead    time.Duration // how far its wall clock is ahead of the cluster's
}

// Node is what a node reports.
type Node struct {
	Member
	Load         *kringv1.Load
	Stalls       []*kringv1.Stall
	StalledSince time.Time     // when its stalls or its full disk began
	Unreachable  []ring.NodeID // nodes that have not answered it for long, sorted
	StaleMap     bool          // its partition map has been outdated for long
	Kernel       uint32        // see machine.KernelOf; 0: not known
	SetBack      int           // copies whose epoch has been above the partition map's for long
}

// Coordinator is a coordinator in raft's configuration.
type Coordinator struct {
	Member
	Alive    bool // gossip reports it alive
	Answered bool // its present process has answered the leader
	Voter    bool
	Behind   bool // it has lacked decisions for long
}
