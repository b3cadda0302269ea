package api

import "time"

// KeysPath lists keys.
const KeysPath = "/v1/kv"

// Keys is a page of a listing, in byte order. A stream (application/x-ndjson) has one Key on each line instead.
type Keys struct {
	Keys []Key `json:"keys"`
	// Prefixes has the folders of a listing with separator=. Those that are not UTF-8 are in PrefixesBase64
	// (base64url).
	Prefixes       []string `json:"prefixes,omitempty"`
	PrefixesBase64 []string `json:"prefixes_base64,omitempty"`

	Next string `json:"next,omitempty"` // cursor= of the next page; empty: this is the last
}

// Folder is the line of a folder in a stream with separator=.
type Folder struct {
	Prefix       string `json:"prefix,omitempty"`
	PrefixBase64 string `json:"prefix_base64,omitempty"`
}

// KeyCount is the answer to count=true.
type KeyCount struct {
	Count uint64 `json:"count"`
}

// KeyTotal is the last line of a stream of keys with summary=true.
type KeyTotal struct {
	Complete bool   `json:"complete"` // always true: a stream that is not complete has no such line
	Keys     uint64 `json:"keys"`
}

// Deleted is the answer to a DELETE of KeysPath. A stream has one on each line, and its last line has Complete or Error.
type Deleted struct {
	Deleted   uint64 `json:"deleted"` // keys so far
	Complete  bool   `json:"complete,omitempty"`
	Error     string `json:"error,omitempty"`
	Code      string `json:"code,omitempty"`
	Retryable bool   `json:"retryable,omitempty"`
}

// Key is one key of a listing. Keys and values that are not UTF-8 are in the fields with _base64 (base64url).
type Key struct {
	Key       string `json:"key,omitempty"`
	KeyBase64 string `json:"key_base64,omitempty"`
	Version   uint64 `json:"version"`
	Bytes     uint64 `json:"bytes"` // size of the value

	// These fields are set with values=true.
	Value           *string           `json:"value,omitempty"`
	ValueBase64     string            `json:"value_base64,omitempty"`
	ContentType     string            `json:"content_type,omitempty"`
	ContentEncoding string            `json:"content_encoding,omitempty"`
	Meta            map[string]string `json:"meta,omitempty"`
	MetaBase64      map[string]string `json:"meta_base64,omitempty"` // values that are not UTF-8

	Expires *time.Time `json:"expires,omitempty"`
}
