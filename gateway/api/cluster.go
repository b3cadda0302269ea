package api

import "time"

// The values of Cluster.Health.
const (
	HealthHealthy  = "healthy"  // every key can be read and written, and all redundancy is there
	HealthDegraded = "degraded" // every partition serves; copies or members are missing, or a concern degrades the cluster
	HealthPartial  = "partial"  // some partitions do not serve
	HealthForming  = "forming"  // the cluster has no partitions yet
	HealthUnknown  = "unknown"  // no coordinator answers, or they have no leader
)

// Cluster is the answer of ClusterPath.
type Cluster struct {
	ClusterID             string          `json:"cluster_id"`
	ClusterName           string          `json:"cluster_name,omitempty"`
	Join                  []string        `json:"join,omitempty"`    // gossip addresses of coordinators
	Program               string          `json:"program,omitempty"` // path of kring, for clients on the same machine
	Dev                   bool            `json:"dev,omitempty"`     // kring dev runs the cluster
	Identity              *Identity       `json:"identity,omitempty"`
	Health                string          `json:"health"`
	Formed                bool            `json:"formed"`
	WaitingFor            string          `json:"waiting_for,omitempty"`
	CoordinatorsReachable bool            `json:"coordinators_reachable"`
	CoordinatorsError     string          `json:"coordinators_error,omitempty"`
	TableVersion          uint64          `json:"table_version"`
	Settings              Settings        `json:"settings"`
	MaxValueBytes         int64           `json:"max_value_bytes,omitempty"` // the limit of the gateway that answers
	Level                 *Level          `json:"level,omitempty"`           // nil: no leader answered
	Coordinators          *Count          `json:"coordinators,omitempty"`    // nil: none answered
	Nodes                 Count           `json:"nodes"`
	Gateways              *int            `json:"gateways,omitempty"`
	Partitions            PartitionCounts `json:"partitions"`
	Problems              []Problematic   `json:"problems"`
	NodeProblems          []NodeProblem   `json:"node_problems"`
	LostZones             []string        `json:"lost_zones,omitempty"` // all their nodes are down
	Waits                 []Wait          `json:"waits,omitempty"`
	Concerns              []Concern       `json:"concerns,omitempty"`
	Detours               []Detour        `json:"detours,omitempty"`
	Clashes               []Clash         `json:"clashes,omitempty"`
	Backups               *Backups        `json:"backups,omitempty"`
	Primaries             *Primaries      `json:"primaries,omitempty"` // nil: no zone is preferred
	Checked               *Checked        `json:"checked,omitempty"`   // nil: no node reports
	Balance               *Spread         `json:"balance,omitempty"`   // nil: the leader has not measured it
	Capacity              *Capacity       `json:"capacity,omitempty"`  // nil: not known
	ReadOnly              bool            `json:"read_only,omitempty"` // it refuses the writes of clients, also as a standby
	Standby               *Standby        `json:"standby,omitempty"`   // nil: it is none, or no leader answered
}

// Wait says why partitions do not serve, and what helps.
type Wait struct {
	Reason     string   `json:"reason"`
	Remedy     string   `json:"remedy"`
	Partitions []uint32 `json:"partitions"`
}

// Concern is a condition that makes requests fail or the next restart unsafe, or will do so unless an operator acts.
// Package ring/concern lists the kinds.
type Concern struct {
	Kind     string    `json:"kind"`
	Member   string    `json:"member,omitempty"` // such as "node n1"; empty: the whole cluster
	Reason   string    `json:"reason"`
	Remedy   string    `json:"remedy"`
	Degrades bool      `json:"degrades"` // false: a warning
	Since    time.Time `json:"since"`
}

// Detour is a node that the coordinators reach and the gateway that answers does not reach directly.
type Detour struct {
	Node  string    `json:"node"`
	Via   string    `json:"via,omitempty"` // the node that relays the requests; empty: none can
	Since time.Time `json:"since"`
}

// Clash is a member as which several processes ran in the last minute. Address is the gossip address of the process that
// remains the member, and Others those of the other processes.
type Clash struct {
	Member  string   `json:"member"` // such as "node n1"
	Address string   `json:"address"`
	Others  []string `json:"others"`
}

// Identity describes the identity files of a cluster that has them.
type Identity struct {
	Expires time.Time `json:"expires"` // the expiry of this gateway's identity
	Node    string    `json:"node"`    // the path at which a new node expects its file
}

// Settings of the cluster.
type Settings struct {
	Partitions uint32 `json:"partitions"`
	Replicas   uint32 `json:"replicas"`
	MinInSync  uint32 `json:"min_in_sync"`
	GroupSize  uint32 `json:"group_size,omitempty"` // each partition stays within a group of at least so many nodes; 0: no groups

	OutAfterMillis uint64 `json:"out_after_ms,omitempty"` // reported by the leader
}

// Level is the cluster level: which features of newer builds the members may use.
type Level struct {
	Level    uint32   `json:"level"`
	Newest   uint32   `json:"newest"`    // the highest level that the leader supports
	HeldBack []string `json:"held_back"` // why it cannot be raised to Newest now; empty: it can be, or already is
}

// Count is the number of members, and of those that work.
type Count struct {
	Total    int    `json:"total"`
	Up       int    `json:"up"`
	Expected uint32 `json:"expected,omitempty"` // set while the cluster forms
}

// PartitionCounts counts a partition under its worst problem. The counts are nil if no leader answered.
type PartitionCounts struct {
	Total           int  `json:"total"`
	UnderReplicated *int `json:"under_replicated,omitempty"`
	Blocked         *int `json:"blocked,omitempty"` // the primary is up, and refuses writes
	Leaderless      *int `json:"leaderless,omitempty"`
	Offline         *int `json:"offline,omitempty"`
	JoiningCopies   *int `json:"joining_copies,omitempty"` // copies, not partitions, that are catching up
}

// Problematic is a partition with a problem: under_replicated, blocked, leaderless or offline.
type Problematic struct {
	Partition uint32    `json:"partition"`
	Kind      string    `json:"kind"`
	Since     time.Time `json:"since"`
}

// NodeProblem is a node with a problem. Kind is the worst one that applies:
//
//   - "down"
//   - "leaving": the node is stopping
//   - "suspect": it sent no heartbeat for too long, and may be down
//   - "full": its disk is full, so its partitions continue without it
//   - "sidelined": it is slow, so no request waits for it
//   - "joining": some of its copies are catching up
type NodeProblem struct {
	Node               string    `json:"node"`
	Kind               string    `json:"kind"`
	StateSince         time.Time `json:"state_since"` // when the node went up or down
	HeartbeatMillisAgo uint64    `json:"heartbeat_ms_ago"`
	Copies             int       `json:"copies"` // in-sync copies, according to the partition map
	JoiningCopies      int       `json:"joining_copies"`
	StandbyCopies      int       `json:"standby_copies,omitempty"` // those of JoiningCopies that follow the log, and could serve at once
}

// Members is the answer of MembersPath. If no coordinator answers, it has only the nodes, without their reports.
type Members struct {
	CoordinatorsReachable bool          `json:"coordinators_reachable"`
	CoordinatorsError     string        `json:"coordinators_error,omitempty"`
	TableVersion          uint64        `json:"table_version"`
	Coordinators          []Coordinator `json:"coordinators"`
	Nodes                 []Node        `json:"nodes"`
	Gateways              []Gateway     `json:"gateways"`
}

// Coordinator is one coordinator.
type Coordinator struct {
	ID           string `json:"id"`
	Address      string `json:"address"`
	Leader       bool   `json:"leader"`
	Alive        bool   `json:"alive"`
	AppliedIndex uint64 `json:"applied_index"`

	Started time.Time `json:"started,omitzero"`  // start of the process
	Version string    `json:"version,omitempty"` // of the running program; empty: not known
}

// Gateway is one gateway.
type Gateway struct {
	ID                 string `json:"id"`
	Address            string `json:"address"`
	HeartbeatMillisAgo uint64 `json:"heartbeat_ms_ago"`
	Silent             bool   `json:"silent,omitempty"` // it does not respond: see Members.Describe

	Started time.Time `json:"started,omitzero"`  // start of the process
	Version string    `json:"version,omitempty"` // of the running program; empty: not known

	NearReads *NearReads `json:"near_reads,omitempty"` // nil: the gateway has no zone

	Utilization *Utilization `json:"utilization,omitempty"` // nil: not known
}

// Member is a node in the partition map.
type Member struct {
	Node    string `json:"node"`
	Store   string `json:"store"`
	Boot    uint64 `json:"boot"`
	Address string `json:"address"`
	Zone    string `json:"zone,omitempty"`
	Group   uint32 `json:"group,omitempty"` // 0: none
	Weight  uint32 `json:"weight"`
	State   string `json:"state"`
	// Sidelined: the node is primary and in sync only where no other replica can be.
	Sidelined bool `json:"sidelined,omitempty"`
	// Standing is fit, reluctant, aside, draining, full or failed: see ring.Standing.
	Standing string `json:"standing,omitempty"`
}

// Node is a storage node with its copies.
type Node struct {
	Member
	Primaries int `json:"primaries"` // counted in the partition map
	Copies    int `json:"copies"`    // counted in the partition map
	// Label is the state that every view shows: see Members.Describe. Note says why the node has few primaries or copies.
	Label string `json:"label,omitempty"`
	Note  string `json:"note,omitempty"`
	// Copies that are out of sync, until the node returns or has space again.
	WaitingCopies int `json:"waiting_copies,omitempty"`

	Report  *Report  `json:"report,omitempty"`
	Amounts *Amounts `json:"amounts,omitempty"` // nil: the leader has not measured them

	Utilization *Utilization `json:"utilization,omitempty"` // nil: not known
}

// Report is what the coordinators know of a node beyond the partition map.
type Report struct {
	StateSince         time.Time `json:"state_since"`
	Started            time.Time `json:"started,omitzero"`  // start of the process
	Version            string    `json:"version,omitempty"` // of the running program; empty: not known
	HeartbeatMillisAgo uint64    `json:"heartbeat_ms_ago"`
	GossipAlive        bool      `json:"gossip_alive"`
	Down               *bool     `json:"down,omitempty"` // use Node.IsDown
	Suspect            bool      `json:"suspect"`        // no heartbeat for too long: may be down
	Leaving            bool      `json:"leaving"`        // stopping
	JoiningCopies      int       `json:"joining_copies"`
	StandbyCopies      int       `json:"standby_copies,omitempty"` // those of JoiningCopies that follow the log, and could serve at once
	ClockSkewMillis    int64     `json:"clock_skew_ms"`
	TableVersion       uint64    `json:"table_version"`
	Load               *Load     `json:"load,omitempty"` // nil: not known, as for a node that is down
}

// Load is the load that a node reported.
type Load struct {
	ReadsPerSecond    float64 `json:"reads_per_second"`
	WritesPerSecond   float64 `json:"writes_per_second"`
	BytesOnDisk       uint64  `json:"bytes_on_disk"` // log included
	LogBytes          uint64  `json:"log_bytes"`
	DiskFreeBytes     uint64  `json:"disk_free_bytes"`
	InFlight          uint32  `json:"in_flight"`
	PartitionsPrimary int     `json:"partitions_primary"` // partitions that the node serves as primary
	PartitionsHeld    int     `json:"partitions_held"`
	SyncP99Millis     float64 `json:"sync_p99_ms"`
	ErrorsPerSecond   float64 `json:"errors_per_second"` // requests that failed because of the node
	P50Micros         uint64  `json:"p50_us,omitempty"`  // latency on the node; absent: no requests, or not reported
	P99Micros         uint64  `json:"p99_us,omitempty"`
}

// Replica is one copy of a partition.
type Replica struct {
	Node  string `json:"node"`
	Store string `json:"store"`
}

// Partition is the configuration of a partition.
type Partition struct {
	ID      uint32    `json:"id"`
	Epoch   string    `json:"epoch"`
	Primary Replica   `json:"primary"`
	InSync  []Replica `json:"in_sync"`
	Joining []Replica `json:"joining,omitempty"`
}

// Holds reports whether the node has a copy, in sync or not.
func (p *Partition) Holds(node string) bool {
	for _, replicas := range [][]Replica{p.InSync, p.Joining} {
		for _, r := range replicas {
			if r.Node == node {
				return true
			}
		}
	}
	return false
}

// Ring is the answer of RingPath: the partition map.
type Ring struct {
	ClusterID    string      `json:"cluster_id"`
	TableVersion uint64      `json:"table_version"`
	Settings     Settings    `json:"settings"`
	Members      []Member    `json:"members"`
	Partitions   []Partition `json:"partitions"`
}

// Location is the answer of LocatePath: where a key is. If the key is valid UTF-8, it is in Key, otherwise in
// KeyBase64.
type Location struct {
	Key           string    `json:"key,omitempty"`
	KeyBase64     string    `json:"key_base64,omitempty"`
	Partition     Partition `json:"partition"`
	PreferredNode string    `json:"preferred_node"`
	Members       []Member  `json:"members"`
	TableVersion  uint64    `json:"table_version"`
}

// Open returns how many partitions the primaries report as served. It ignores the last reports of nodes that are down.
func (m *Members) Open() int {
	open := 0
	for i := range m.Nodes {
		n := &m.Nodes[i]
		if !n.IsDown() && n.Report != nil && n.Report.Load != nil {
			open += n.Report.Load.PartitionsPrimary
		}
	}
	return open
}
