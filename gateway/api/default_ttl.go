package api

// DefaultTTLsPath has the TTLs of writes that name none, by prefix.
const DefaultTTLsPath = "/v1/cluster/default-ttls"

// DefaultTTLs is the answer of every call of DefaultTTLsPath.
type DefaultTTLs struct {
	Rules []DefaultTTL `json:"rules"` // sorted by prefix
}

// DefaultTTL is the rule of one prefix.
type DefaultTTL struct {
	Prefix       string `json:"prefix,omitempty"`
	PrefixBase64 string `json:"prefix_base64,omitempty"` // replaces a Prefix that is not UTF-8
	TTL          string `json:"ttl"`                     // a duration such as "168h0m0s", or NoTTL
}
