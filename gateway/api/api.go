// Package api declares the JSON that gateways exchange with their clients. The gateway writes these types, and the
// command line reads them. gateway/internal/web/openapi.json describes the calls.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// Epochs and store IDs are strings, because they may need more than the 53 bits that JSON readers keep of a number.
package api

import (
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// Paths of the calls about the cluster.
const (
	ClusterPath    = "/v1/cluster"
	MembersPath    = "/v1/cluster/members"
	RingPath       = "/v1/cluster/ring"
	LocatePath     = "/v1/cluster/locate"
	CopiesPath     = "/v1/cluster/copies"
	RebalancePath  = "/v1/cluster/rebalance"
	EventsPath     = "/v1/cluster/events"
	LevelPath      = "/v1/cluster/level"
	RecoverPath    = "/v1/cluster/recover"
	OperationsPath = "/v1/operations"
)

// Problem is the body of an error (RFC 9457).
type Problem struct {
	Type      string        `json:"type"`
	Title     string        `json:"title"`
	Status    int           `json:"status"`
	Detail    string        `json:"detail,omitempty"`
	Code      string        `json:"code"`
	Retryable bool          `json:"retryable"`
	Outcome   kverr.Outcome `json:"outcome"`
	RequestID string        `json:"request_id,omitempty"`
	Keys      []CheckedKey  `json:"keys,omitempty"` // set in a 412 of a transaction, or with current=true
	Plan      *Preview      `json:"plan,omitempty"` // set for a dry run whose operation cannot finish
}

// CheckedKey is the current state of a key on which a transaction depends. A single write counts as line 1.
type CheckedKey struct {
	Line      uint64 `json:"line"`
	Key       string `json:"key,omitempty"`
	KeyBase64 string `json:"key_base64,omitempty"`
	Version   uint64 `json:"version"` // 0: the key does not exist
	Failed    bool   `json:"failed"`  // the condition does not hold

	// These fields are set with current=true, if the key exists. They are those of Key.
	Value           *string `json:"value,omitempty"`
	ValueBase64     string  `json:"value_base64,omitempty"`
	ContentType     string  `json:"content_type,omitempty"`
	ContentEncoding string  `json:"content_encoding,omitempty"`
	// The maps are behind pointers, so that a CheckedKey stays comparable.
	Meta       *map[string]string `json:"meta,omitempty"`
	MetaBase64 *map[string]string `json:"meta_base64,omitempty"`
	Expires    *time.Time         `json:"expires,omitempty"`
	TTL        int64              `json:"ttl,omitempty"` // the seconds until Expires, rounded up
}

// Event is something that happened in the cluster.
type Event struct {
	ID        uint64    `json:"id"`
	Time      time.Time `json:"time"`
	Type      string    `json:"type"`
	Node      string    `json:"node,omitempty"`
	Operation uint64    `json:"operation,omitempty"`
	Count     uint32    `json:"count,omitempty"` // number of partitions
	Text      string    `json:"text"`
}

// IsStep reports whether e tells of single moves or handovers. A change of the cluster has hundreds of those.
func (e *Event) IsStep() bool { return e.Type == "moves" || e.Type == "handover" }

// Events is the answer of EventsPath as JSON.
type Events struct {
	Events   []Event `json:"events"`
	NewestID uint64  `json:"newest_id"` // the next request continues after it
	Lost     bool    `json:"lost"`      // some events before the first are no longer stored
}
