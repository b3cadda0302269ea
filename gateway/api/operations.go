package api

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"time"
)

// OperationPath is the path of one operation.
func OperationPath(id uint64) string { return OperationsPath + "/" + strconv.FormatUint(id, 10) }

// OperationRequest is the body of a POST to OperationsPath. Kind decides which other fields are allowed.
type OperationRequest struct {
	Kind      string `json:"kind"`
	Node      string `json:"node,omitempty"`
	By        string `json:"by,omitempty"`
	Weight    uint32 `json:"weight,omitempty"`
	Zone      string `json:"zone,omitempty"`
	None      bool   `json:"none,omitempty"` // no zone, or no groups
	Replicas  uint32 `json:"replicas,omitempty"`
	MinInSync uint32 `json:"min_in_sync,omitempty"`
	// Nodes are all nodes of a drain or a removal with several. It is a pointer, so that requests stay comparable.
	Nodes     *[]string `json:"nodes,omitempty"`
	Add       uint32    `json:"add,omitempty"`        // nodes that do not exist yet, for a dry run of the kind rebalance
	GroupSize uint32    `json:"group_size,omitempty"` // used for the kind set_groups
}

// Subjects returns the nodes of r: Nodes, or else Node, or none.
func (r *OperationRequest) Subjects() []string {
	switch {
	case r.Nodes != nil && len(*r.Nodes) > 0:
		return *r.Nodes
	case r.Node != "":
		return []string{r.Node}
	}
	return nil
}

// Operation is a change of the cluster, by an operator or by a node that joins.
type Operation struct {
	ID uint64 `json:"id,omitempty"`
	OperationRequest
	State   string     `json:"state,omitempty"` // running, paused, done, canceled or failed
	Message string     `json:"message,omitempty"`
	Started time.Time  `json:"started,omitzero"`
	Ended   *time.Time `json:"ended,omitempty"`

	CopiesTotal int           `json:"copies_total"`
	BytesTotal  uint64        `json:"bytes_total"`
	Progress    *Progress     `json:"progress,omitempty"` // set in answers to GET, until the operation ends
	Moved       *Work         `json:"moved,omitempty"`    // the copies that have arrived for it
	Minimum     *Work         `json:"minimum,omitempty"`  // the least that it had to move; set once it is done
	Clients     *ClientImpact `json:"clients,omitempty"`  // set in answers to GET, if anything was measured

	// Nodes that join together are one change. Each has an operation of its own, with its part of the figures.
	Together *Together `json:"together,omitempty"` // only the oldest of these operations in a list has it
	PartOf   uint64    `json:"part_of,omitempty"`  // ID of the oldest one, or of the replacement for which the node joins
}

// ClientImpact is what clients saw around an operation. A period is nil if it was not measured, or has not begun.
type ClientImpact struct {
	Before *ClientPeriod `json:"before,omitempty"`
	During *ClientPeriod `json:"during,omitempty"`
	After  *ClientPeriod `json:"after,omitempty"`
}

// ClientPeriod sums up the requests of all clients in a period, counted as in Clients.
type ClientPeriod struct {
	RequestsPerSecond float64 `json:"requests_per_second"`
	P99Micros         uint64  `json:"p99_us,omitempty"` // 0: no request had a latency
	Failed            uint64  `json:"failed"`
	MeasuredMillis    uint64  `json:"measured_ms"`
	// Partial says that some of the period was not measured, so more requests may have failed.
	Partial bool `json:"partial,omitempty"`
}

// Together is the sum of joins that run at the same time. Its other fields are those of Operation.
type Together struct {
	Nodes       []string   `json:"nodes"`
	Operations  []uint64   `json:"operations"` // IDs of the joins that have not ended, or else of all
	State       string     `json:"state"`
	Message     string     `json:"message,omitempty"`
	Ended       *time.Time `json:"ended,omitempty"`
	CopiesTotal int        `json:"copies_total"`
	BytesTotal  uint64     `json:"bytes_total"`
	Progress    *Progress  `json:"progress,omitempty"`
	Moved       *Work      `json:"moved,omitempty"`
	Minimum     *Work      `json:"minimum,omitempty"`
}

// Work is a number of copies with their estimated size.
type Work struct {
	Copies         int    `json:"copies"`
	Bytes          uint64 `json:"bytes"`
	DurationMillis uint64 `json:"duration_ms,omitempty"` // set once the operation has ended
}

// emptyCopyBytes is added to the size of each copy in Fraction, so that copies without keys count too.
const emptyCopyBytes = 4 << 10

// Fraction returns how much of o is done, from 0 to 1. It follows the bytes, because copies differ in size. It is 1 only if
// the coordinators have decided that o is done.
func (o *Operation) Fraction() float64 {
	p := o.Progress
	switch {
	case o.State == "done":
		return 1
	case p == nil || o.CopiesTotal == 0:
		return 0
	}
	left, total := float64(p.BytesLeft)+float64(p.CopiesLeft)*emptyCopyBytes, float64(o.BytesTotal)+float64(o.CopiesTotal)*emptyCopyBytes
	return min(max(1-left/total, 0), 0.99)
}

// Percent returns the figure of progress that every view shows, from 0 to 100.
func (o *Operation) Percent() int { return int(math.Round(100 * o.Fraction())) }

// Whole returns o with the nodes and the figures of the whole change.
func (o *Operation) Whole() *Operation {
	whole := *o
	if t := o.Together; t != nil {
		whole.Nodes, whole.State, whole.Message, whole.Ended = &t.Nodes, t.State, t.Message, t.Ended
		whole.CopiesTotal, whole.BytesTotal, whole.Progress, whole.Moved, whole.Minimum = t.CopiesTotal, t.BytesTotal, t.Progress, t.Moved, t.Minimum
	}
	return &whole
}

// Progress of an operation, from the leader.
type Progress struct {
	Percent        int    `json:"percent"` // see Operation.Fraction
	CopiesLeft     int    `json:"copies_left"`
	CopiesMoving   int    `json:"copies_moving"`
	BytesLeft      uint64 `json:"bytes_left"`
	BytesPerSecond uint64 `json:"bytes_per_second"`
	EtaMillis      uint64 `json:"eta_ms,omitempty"` // 0 unless the operation runs
	// Label is the state that every view shows: see Operation.Label.
	Label string `json:"label,omitempty"`
}

// The leader begins its message with these words if an operation makes no progress.
const (
	waitsPrefix  = "waits: "
	pausedPrefix = waitsPrefix + "moves are paused"
)

// Label returns State, with two exceptions for a running operation. It is "paused" if it waits because all moves are paused, and "waits"
// if it makes no progress for another reason. Message then has the reason.
func (o *Operation) Label() string {
	switch {
	case o.State != "running":
	case strings.HasPrefix(o.Message, pausedPrefix):
		return "paused"
	case strings.HasPrefix(o.Message, waitsPrefix):
		return "waits"
	}
	return o.State
}

// Operations is the answer of OperationsPath.
type Operations struct {
	Operations []Operation `json:"operations"` // newest first
}

// Changes returns the operations, with one entry for nodes that join together.
func (o *Operations) Changes() (all []Operation) {
	for i := range o.Operations {
		if op := &o.Operations[i]; op.PartOf == 0 || len(o.Operations) == 1 {
			all = append(all, *op.Whole())
		}
	}
	return all
}

// UnmarshalJSON also decodes the answer for a single operation.
func (o *Operations) UnmarshalJSON(b []byte) error {
	var list struct {
		Operations *[]Operation `json:"operations"`
	}
	if err := json.Unmarshal(b, &list); err != nil {
		return err
	}
	if list.Operations != nil {
		o.Operations = *list.Operations
		return nil
	}
	o.Operations = make([]Operation, 1)
	return json.Unmarshal(b, &o.Operations[0])
}

// Plan is the answer to a dry run: what an operation would do.
type Plan struct {
	Operation      Operation `json:"operation"`
	Copies         int       `json:"copies"`
	Bytes          uint64    `json:"bytes"`
	DurationMillis uint64    `json:"duration_ms,omitempty"`
	Notes          []string  `json:"notes"`
	Nodes          []Balance `json:"nodes"`
	Moves          []Move    `json:"moves"`
	Verdict        *Verdict  `json:"verdict,omitempty"`
}

// Verdict says whether an operation reaches its aim at the end of its plan.
type Verdict struct {
	Finishes bool     `json:"finishes"`
	Obstacle string   `json:"obstacle,omitempty"` // why it cannot finish, and the remedy
	Warnings []string `json:"warnings"`
}

// Balance is one node before and after a plan.
type Balance struct {
	Node            string  `json:"node"`
	CopiesBefore    int     `json:"copies_before"`
	CopiesAfter     int     `json:"copies_after"`
	PrimariesBefore int     `json:"primaries_before"`
	PrimariesAfter  int     `json:"primaries_after"`
	Share           float64 `json:"share"`
	// Only a dry run has the sizes. Those of a disk are nil if the node has not reported them.
	Bytes    *Sizes `json:"bytes,omitempty"`     // size of its copies
	DiskUsed *Sizes `json:"disk_used,omitempty"` // space used by its own files
	DiskFree *Sizes `json:"disk_free,omitempty"`
}

// Sizes is a number of bytes now, and an estimate of it after a plan.
type Sizes struct {
	Before uint64 `json:"before"`
	After  uint64 `json:"after"`
}

// Move is one copy that a plan moves.
type Move struct {
	Partition uint32 `json:"partition"`
	From      string `json:"from,omitempty"`
	To        string `json:"to,omitempty"`
	Reason    string `json:"reason"`
	Bytes     uint64 `json:"bytes"`
}

// Limits of transfers: the body of a PUT to RebalancePath, and part of its answer.
type Limits struct {
	Paused                    bool   `json:"paused"`
	TransfersPerNode          uint32 `json:"transfers_per_node"`
	Transfers                 uint32 `json:"transfers"`
	NodeBytesPerSecond        uint64 `json:"node_bytes_per_second"`
	RepairFloorBytesPerSecond uint64 `json:"repair_floor_bytes_per_second"`
	Guard                     Guard  `json:"guard"`
	// BalancePaused stops the automatic balance. Operations continue.
	BalancePaused bool `json:"balance_paused,omitempty"`
}

// Guard makes transfers give way to clients: they get a share of the CPU time, and may have a limit of client latency.
type Guard struct {
	Off       bool   `json:"off"`
	P99Micros uint64 `json:"p99_us"` // 0: no limit
}

// Rebalance is the answer of RebalancePath: what moves now.
type Rebalance struct {
	Settings       Limits     `json:"settings"`
	Chosen         *Limits    `json:"chosen,omitempty"` // the settings without defaults
	MovesLeft      int        `json:"moves_left"`
	BytesLeft      uint64     `json:"bytes_left"`
	BytesPerSecond uint64     `json:"bytes_per_second"`
	EtaMillis      uint64     `json:"eta_ms,omitempty"`
	GuardMicros    uint64     `json:"guard_p99_us,omitempty"` // transfers slow down above it; absent: none
	GuardShare     float64    `json:"guard_share"`
	LimitedBy      string     `json:"limited_by,omitempty"` // what limits the moves now, as a phrase; empty: nothing moves, or the leader does not tell
	WaitsFor       []string   `json:"waits_for,omitempty"`  // failed nodes without which no move can run
	Clients        Clients    `json:"clients"`
	Transfers      []Transfer `json:"transfers"`
	Nodes          []Balance  `json:"nodes"`
}

// Editable returns the limits to change and send back. Limits that follow their defaults are zero in it, so they keep following them.
func (r *Rebalance) Editable() Limits {
	if r.Chosen != nil {
		return *r.Chosen
	}
	return r.Settings
}

// Clients is the load and latency of all clients in the last 5 s. Gateways measure their clients, and each Go client
// measures itself. The percentiles are 0 without requests.
type Clients struct {
	RequestsPerSecond float64 `json:"requests_per_second"`
	P50Micros         uint64  `json:"p50_us"`
	P99Micros         uint64  `json:"p99_us"`
	ErrorsPerSecond   float64 `json:"errors_per_second"` // answers with a status of 500 or more, and their equivalents
	// Unknown says that the other fields mean nothing, because the leading coordinator is too new to know them.
	Unknown bool `json:"unknown,omitempty"`
}

// Transfer is a copy that a node is receiving.
type Transfer struct {
	Partition      uint32     `json:"partition"`
	From           string     `json:"from"`
	To             string     `json:"to"`
	Reason         string     `json:"reason,omitempty"`
	Phase          string     `json:"phase"`
	BytesDone      uint64     `json:"bytes_done"`
	BytesTotal     uint64     `json:"bytes_total,omitempty"`
	BytesPerSecond uint64     `json:"bytes_per_second"`
	Started        *time.Time `json:"started,omitempty"`
	Account        *Account   `json:"account,omitempty"` // absent: the sender has not reported one
}

// Account is what the sender of a copy knows of its move. Sizes are estimates, and rates cover the last seconds.
type Account struct {
	BytesLeft uint64 `json:"bytes_left"` // bytes that the joiner lacks
	// ShrinksPerSecond is by how many bytes a second BytesLeft falls. It is negative while clients write more than the joiner gets.
	ShrinksPerSecond int64  `json:"shrinks_per_second"`
	KeptBytes        uint64 `json:"kept_bytes"`          // bytes that the move keeps on the sender's disk
	Hurries          bool   `json:"hurries,omitempty"`   // it may exceed the limits, because it keeps much
	Abandoned        uint32 `json:"abandoned,omitempty"` // how often it had to start again, because it kept too much
}
