package api

import (
	"encoding/json"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// BatchPath takes many operations in one request.
const BatchPath = "/v1/batch"

// DuplexHeader lets the answers of a batch begin before its last line has arrived. By "true", the client promises
// that it reads while it sends, and that no proxy on the way cuts an upload once its answer has begun.
const DuplexHeader = "Kring-Duplex"

// NoTTL is the TTL with which a touch makes a key permanent.
const NoTTL = "none"

// BatchLine is one line of a request to BatchPath. The lines of a listing with values are valid, too: each stores its
// key again.
type BatchLine struct {
	Op        string `json:"op,omitempty"` // put (the default), get, delete, incr, touch, delete_prefix, or in a transaction check
	Key       string `json:"key,omitempty"`
	KeyBase64 string `json:"key_base64,omitempty"`

	// Prefix replaces the key in delete_prefix.
	Prefix       string `json:"prefix,omitempty"`
	PrefixBase64 string `json:"prefix_base64,omitempty"`

	// Value is the value of a put. A value that is not a JSON string is stored as its JSON text.
	Value           json.RawMessage   `json:"value,omitempty"`
	ValueBase64     *string           `json:"value_base64,omitempty"`
	ContentType     string            `json:"content_type,omitempty"`
	ContentEncoding string            `json:"content_encoding,omitempty"`
	Meta            map[string]string `json:"meta,omitempty"`
	MetaBase64      map[string]string `json:"meta_base64,omitempty"` // values that are not UTF-8
	TTL             json.RawMessage   `json:"ttl,omitempty"`         // "30s", or seconds; applies also to incr and touch
	Expires         *time.Time        `json:"expires,omitempty"`     // an alternative to TTL

	By *int64 `json:"by,omitempty"` // the delta of incr; 1 unless given
	// ReturnValue makes a delete or a touch answer like a get. It takes no condition, and is not for transactions.
	ReturnValue bool `json:"return_value,omitempty"`

	// Conditions of all but get and delete_prefix.
	IfVersion *uint64 `json:"if_version,omitempty"` // 0: the key must not exist
	IfExists  bool    `json:"if_exists,omitempty"`
	IfAbsent  bool    `json:"if_absent,omitempty"`

	// Fields of a listing. For delete, incr, touch and check, Version is the default of IfVersion. Put and get ignore it.
	// A delete with Version also succeeds if the key is gone.
	Version uint64 `json:"version,omitempty"`
	Bytes   uint64 `json:"bytes,omitempty"`
	// The last line of a listing with summary=true is skipped. An operation on a key refuses Complete.
	Complete bool   `json:"complete,omitempty"`
	Keys     uint64 `json:"keys,omitempty"`
}

// BatchAnswer is one line of the answer. If Error is empty, the operation has succeeded. An answer to get, or
// with ReturnValue, also has the fields of Key.
type BatchAnswer struct {
	Line uint64 `json:"line"`
	*Key
	Version  uint64  `json:"version,omitempty"` // set also for a key that did not meet a condition
	Number   *int64  `json:"number,omitempty"`  // the result of incr
	Deleted  *uint64 `json:"deleted,omitempty"` // number of keys that delete_prefix has deleted
	Replayed bool    `json:"replayed,omitempty"`

	Error     string        `json:"error,omitempty"`
	Code      string        `json:"code,omitempty"`
	Outcome   kverr.Outcome `json:"outcome,omitempty"`
	Retryable bool          `json:"retryable,omitempty"`
}

// BatchTotal is the last line of an answer with quiet=true.
type BatchTotal struct {
	Lines  uint64 `json:"lines"` // number of answered lines
	Failed uint64 `json:"failed"`
}
