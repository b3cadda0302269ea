package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Kind is a kind of fault.
type Kind string

// The kinds of faults.
const (
	KillNode         Kind = "kill-node"              // kill -9 of a node
	KillPrimary      Kind = "kill-primary"           // kill -9 of the primary of a hot key
	KillAll          Kind = "kill-all"               // kill -9 of all nodes and coordinators at once
	KillStaggered    Kind = "kill-staggered"         // kill -9 of each node in turn, before the previous one has recovered
	KillLeader       Kind = "kill-leader"            // kill -9 of the leader
	NoCoordinators   Kind = "no-coordinators"        // kill -9 of enough coordinators to break the quorum
	PauseShort       Kind = "pause-half-lease"       // SIGSTOP of the primary of a hot key, for half the lease
	PauseLease       Kind = "pause-two-leases"       // the same for twice the lease
	PauseLong        Kind = "pause-ten-leases"       // the same for ten times the lease
	CutBoth          Kind = "cut-both-ways"          // two nodes cannot reach each other
	CutOneWay        Kind = "cut-one-way"            // one node cannot reach another; the other direction works
	CutOff           Kind = "cut-off"                // a hot key's primary and all other members cannot reach each other
	CutCoordinators  Kind = "cut-coordinators"       // a node and the coordinators cannot reach each other
	CutGateway       Kind = "cut-gateway"            // a gateway and a hot key's primary cannot reach each other
	DiskFull         Kind = "disk-full"              // a node has no disk space left
	SyncError        Kind = "sync-error"             // a node's syncs fail
	SyncHang         Kind = "sync-hang"              // a node's syncs hang
	FlipLog          Kind = "flip-bit-in-log"        // one bit in the log of a killed node is flipped
	FlipTable        Kind = "flip-bit-in-table"      // one bit in the tables of a killed node is flipped
	FlipEverywhere   Kind = "flip-bits-on-all-nodes" // bits flip on all running nodes at once, in different keys
	EmptyDisk        Kind = "empty-disk"             // a node restarts without data
	SwapDirectories  Kind = "swap-directories"       // two nodes restart with each other's data, which must be refused
	CopiedDirectory  Kind = "copied-directory"       // a node restarts with an old copy of its data, which must be refused
	RollingRestart   Kind = "rolling-restart"        // SIGTERM and restart of each node; the cluster heals in between
	KillGateway      Kind = "kill-gateway"           // kill -9 of a gateway
	KillDuringRepair Kind = "kill-during-repair"     // kill -9 of a node, and of another soon after the first restarts

	DiskError            Kind = "disk-error"             // one operation on a node's disk fails with one error
	CoordinatorDiskError Kind = "coordinator-disk-error" // one operation on a coordinator's disk fails with one error
	LeaderDiskError      Kind = "leader-disk-error"      // every operation on the leader's disk fails with one error
	LeaderDiskHang       Kind = "leader-disk-hang"       // the leader's disk hangs
	ClockJump            Kind = "clock-jump"             // the wall clock of a node or coordinator is hours off
	RestoredDirectory    Kind = "restored-directory"     // all nodes are killed, and one restarts from an older copy
	StuckLog             Kind = "stuck-log"              // log output of nodes and leader blocks, and a node is killed
	NewAddresses         Kind = "new-addresses"          // members stop and restart at other ports

	CopiedMember  Kind = "copied-member"  // a process starts beside a member, with a copy of its directory
	RepeatedID    Kind = "repeated-id"    // a process starts beside a member, with its ID and an empty directory
	SecondCluster Kind = "second-cluster" // a cluster with the same name and IDs runs on the same network

	// RaisedVersions acts like a restore: for a while, only the primary of a partition is in sync.
	RaisedVersions Kind = "raised-versions"
	MovedCopies    Kind = "moved-copies" // a node gets a lower weight for a while, so that copies and primaries move
)

// Kinds returns all kinds.
func Kinds() []Kind {
	return []Kind{
		KillNode, KillPrimary, KillAll, KillStaggered, KillLeader, NoCoordinators, PauseShort, PauseLease, PauseLong,
		CutBoth, CutOneWay, CutOff, CutCoordinators, CutGateway, DiskFull, SyncError, SyncHang, FlipLog, FlipTable, EmptyDisk,
		SwapDirectories, CopiedDirectory, RollingRestart, KillGateway, KillDuringRepair,
		DiskError, CoordinatorDiskError, LeaderDiskError, LeaderDiskHang, ClockJump, RestoredDirectory, StuckLog, NewAddresses,
		CopiedMember, RepeatedID, SecondCluster, RaisedVersions, MovedCopies, FlipEverywhere,
		slowDisk, throttledCPU, shortPauses, longPauses, slowLink, lossyLink,
	}
}

// CutsLinks reports whether the kind needs a Network.
func (k Kind) CutsLinks() bool {
	return k == CutBoth || k == CutOneWay || k == CutOff || k == CutCoordinators || k == CutGateway || k == slowLink || k == lossyLink
}

// Planned is one fault of a schedule, as known before the run.
type Planned struct {
	Number int  `json:"number"`
	Kind   Kind `json:"kind"`
	// Nodes are in random order; a kind takes the nodes that it needs from the front.
	Nodes  []string      `json:"nodes"`
	HotKey int           `json:"hot_key"` // used by kinds that target the primary of a hot key
	Hold   time.Duration `json:"hold_ns"` // time from begin to end
	Pause  time.Duration `json:"pause_ns"`
	Seed   uint64        `json:"seed"` // determines the random choices of the fault itself
}

func (p Planned) String() string {
	return fmt.Sprintf("#%d %s (nodes %v, hot key %d, for %v)", p.Number, p.Kind, p.Nodes, p.HotKey, p.Hold)
}

// Plan configures a schedule. The zero value of a duration selects its default.
type Plan struct {
	Kinds   []Kind
	Nodes   []string
	HotKeys int
	// First are the kinds that begin each round, if they are among Kinds. So even a short run has them.
	First []Kind
	// Ill is a node with a lasting condition; empty: none. It comes last in Planned.Nodes, because it may have no copies.
	Ill string
	// Lease is the lease time of the cluster. Default 1 s.
	Lease time.Duration
	// HoldLeast and HoldMost bound the duration of faults without a duration of their own. Defaults 1 s and 8 s.
	HoldLeast, HoldMost time.Duration
	// NoCoordinators is how long the coordinators have no quorum. Default 60 s.
	NoCoordinators time.Duration
	// SyncHang is how long syncs hang. Default 6 s, which is longer than the detection takes.
	SyncHang time.Duration
	// Pause bounds the time between a fault's recovery and the next one. Default 2 s.
	Pause time.Duration
}

// Schedule is an endless sequence of faults.
type Schedule struct {
	plan           Plan
	random         *rand.Rand
	remainingKinds []Kind // remaining kinds of this round; each round contains every kind once
	faultCount     int
}

// maxFailureDetectionTime is the time after which the coordinators have always detected an unreachable node. It is
// longer than their longest wait.
const maxFailureDetectionTime = 5 * time.Second

// NewSchedule returns the schedule that seed and p determine.
func NewSchedule(seed uint64, p Plan) *Schedule {
	set := func(d *time.Duration, standard time.Duration) {
		if *d == 0 {
			*d = standard
		}
	}
	set(&p.Lease, time.Second)
	set(&p.HoldLeast, time.Second)
	set(&p.HoldMost, 8*time.Second)
	set(&p.NoCoordinators, time.Minute)
	set(&p.SyncHang, 6*time.Second)
	set(&p.Pause, 2*time.Second)
	return &Schedule{plan: p, random: rand.New(rand.NewPCG(seed, 3))}
}

// Next returns the next fault.
func (s *Schedule) Next() Planned {
	if len(s.remainingKinds) == 0 {
		s.remainingKinds = slices.Clone(s.plan.Kinds)
		s.random.Shuffle(len(s.remainingKinds), func(i, j int) { s.remainingKinds[i], s.remainingKinds[j] = s.remainingKinds[j], s.remainingKinds[i] })
		for _, k := range slices.Backward(s.plan.First) {
			if at := slices.Index(s.remainingKinds, k); at >= 0 {
				s.remainingKinds = slices.Insert(slices.Delete(s.remainingKinds, at, at+1), 0, k)
			}
		}
	}
	kind := s.remainingKinds[0]
	s.remainingKinds = s.remainingKinds[1:]
	s.faultCount++
	nodes := slices.Clone(s.plan.Nodes)
	s.random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	if at := slices.Index(nodes, s.plan.Ill); at >= 0 {
		nodes = append(slices.Delete(nodes, at, at+1), s.plan.Ill)
	}
	p := Planned{
		Number: s.faultCount, Kind: kind, Nodes: nodes, HotKey: s.random.IntN(max(s.plan.HotKeys, 1)),
		Hold:  s.randomDuration(s.plan.HoldLeast, s.plan.HoldMost),
		Pause: s.randomDuration(0, s.plan.Pause), Seed: s.random.Uint64(),
	}
	switch kind {
	case PauseShort:
		p.Hold = s.plan.Lease / 2
	case PauseLease:
		p.Hold = 2 * s.plan.Lease
	case PauseLong:
		p.Hold = 10 * s.plan.Lease
	case NoCoordinators:
		p.Hold = s.plan.NoCoordinators
	case SyncHang:
		p.Hold = s.plan.SyncHang
	case SwapDirectories, CopiedDirectory:
		p.Hold = max(p.Hold, maxFailureDetectionTime) // by then the coordinators have detected that the refused node is missing
	case CopiedMember, RepeatedID, SecondCluster:
		p.Hold = max(p.Hold, maxFailureDetectionTime) // by then a wrong process would have taken over
	case ClockJump:
		p.Hold = max(p.Hold, maxFailureDetectionTime) // longer than the longest TTL in the load
	}
	return p
}

func (s *Schedule) randomDuration(least, most time.Duration) time.Duration {
	return (least + time.Duration(s.random.Int64N(int64(max(most-least, 0))+1))).Round(time.Millisecond)
}
