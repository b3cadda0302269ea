package api

// WatchKeysPath streams the changes of keys.
const WatchKeysPath = "/v1/watch"

// The events of a watch.
const (
	ChangePut      = "put"
	ChangeDelete   = "delete"
	ChangeSynced   = "synced"
	ChangeReset    = "reset"
	ChangePosition = "position"
	ChangeStalled  = "stalled" // replaces a position, while some of the watched partitions are offline
	ChangeError    = "error"   // the last line
)

// NoPosition is the position of a watch whose present state has not begun. It resumes with ChangeReset.
const NoPosition = "none"

// Change is one line of a watch in NDJSON. Readers skip empty lines, and events that they do not know.
type Change struct {
	Event   string `json:"event"`
	*Key           // set for a put or a delete
	Expired bool   `json:"expired,omitempty"`

	Position string `json:"position,omitempty"` // since= of a watch that continues after this line

	Partitions int    `json:"partitions,omitempty"` // number of offline partitions, for ChangeStalled
	Reason     string `json:"reason,omitempty"`

	Error     string `json:"error,omitempty"`
	Code      string `json:"code,omitempty"`
	Retryable bool   `json:"retryable,omitempty"`
}
