package api

import "time"

// Paths that kring readonly and the applier of a standby send POST requests to. The bodies are messages of fence.proto and
// backup.proto.
const (
	RestoreFencePath    = "/v1/restore/fence"
	RestoreBarrierPath  = "/v1/restore/barrier"
	RestoreProgressPath = "/v1/restore/progress"
	RestoreChangesPath  = "/v1/restore/changes"
)

// RestoreRangePath takes a CheckRangeRequest of fence.proto, with which a restore checks that its range is empty.
const RestoreRangePath = "/v1/restore/range"

// Standby describes a cluster that follows the continuous backup of another one.
type Standby struct {
	Source string `json:"source,omitempty"` // ID of that cluster
	Target string `json:"target,omitempty"`
	// Time of the source's newest state that the standby has; zero: it has none yet.
	Moment         time.Time `json:"moment,omitzero"`
	Reported       time.Time `json:"reported"`                   // a running applier reports every few seconds
	Loaded         *float64  `json:"loaded,omitempty"`           // 0 to 1; nil: no backup is being loaded
	SourceReadOnly bool      `json:"source_read_only,omitempty"` // proven by a recent Moment
}
