package api

// UsagePath shows which keys take the space.
const UsagePath = "/v1/usage"

// Usage is the answer of UsagePath. Its bytes are the lengths of keys and values in one copy, before compression. A Redis
// collection is one key, with all its elements.
type Usage struct {
	Total    Amount      `json:"total"`
	KeysRead uint64      `json:"keys_read"` // the keys of Total that were read; the others are estimated
	Parts    []UsagePart `json:"parts"`     // the largest first
	Other    Amount      `json:"other"`     // what Total has besides Parts
	Largest  []LargeKey  `json:"largest"`   // the largest of the keys that were read, in descending order
	Limited  bool        `json:"limited"`   // the token may read only some keys of the prefix, and only those count
	Missing  []UsageGap  `json:"missing"`   // partitions that are not counted
}

// Amount is a number of keys with their bytes.
type Amount struct {
	Keys     uint64 `json:"keys"`
	Bytes    uint64 `json:"bytes"`
	Estimate bool   `json:"estimate"`
}

// UsagePart has the keys that share the next part of their names, which ends with / or :. Its prefix is that of the request
// with this part. A prefix that is not UTF-8 is in PrefixBase64 (base64url).
type UsagePart struct {
	Prefix       string `json:"prefix,omitempty"`
	PrefixBase64 string `json:"prefix_base64,omitempty"`
	Direct       bool   `json:"direct,omitempty"` // the keys have no further / or :, and the prefix is that of the request
	Amount
}

// LargeKey is a key with its size. A key that is not UTF-8 is in KeyBase64 (base64url).
type LargeKey struct {
	Key       string `json:"key,omitempty"`
	KeyBase64 string `json:"key_base64,omitempty"`
	Bytes     uint64 `json:"bytes"`
}

// UsageGap counts the partitions of one primary for which no replica has answered.
type UsageGap struct {
	Node       string `json:"node"`
	Partitions int    `json:"partitions"`
	Error      string `json:"error"`
}
