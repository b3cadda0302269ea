package api

// BusyPath lists what causes the most load.
const BusyPath = "/v1/cluster/busy"

// Busy is the answer of BusyPath. Each list begins with the busiest. Partitions and Keys have only those that get many more
// requests than others. The rates are estimates for the last 5 to 10 seconds.
type Busy struct {
	Clients    []BusyClient    `json:"clients"`
	Prefixes   []BusyPrefix    `json:"prefixes"`
	Partitions []BusyPartition `json:"partitions"`
	Keys       []BusyKey       `json:"keys"`
	Silent     []Silent        `json:"silent_nodes"` // nodes that did not answer, or do not report this
}

// Rates counts requests, including refused ones. The bytes are those of requests and answers.
type Rates struct {
	ReadsPerSecond  float64 `json:"reads_per_second"`
	WritesPerSecond float64 `json:"writes_per_second"`
	BytesPerSecond  float64 `json:"bytes_per_second"`
}

// BusyClient is a client. Its name is "token NAME", or without a token, its host.
type BusyClient struct {
	Client string `json:"client"`
	Rates
}

// BusyPrefix is the beginning of keys, up to their first or second "/" or ":". A prefix that is not UTF-8 is in PrefixBase64.
type BusyPrefix struct {
	Prefix       string `json:"prefix,omitempty"`
	PrefixBase64 string `json:"prefix_base64,omitempty"`
	Rates
}

// BusyPartition is a partition with many requests. Node is the one that serves them. For a key, it is the one that serves most
// requests of the partition; empty: that is not known.
type BusyPartition struct {
	Partition       uint32  `json:"partition"`
	Node            string  `json:"node"`
	ReadsPerSecond  float64 `json:"reads_per_second"`
	WritesPerSecond float64 `json:"writes_per_second"`
	BytesPerSecond  float64 `json:"bytes_per_second"`
}

// Rates returns the rates of the partition, or of the key that embeds it.
func (p *BusyPartition) Rates() Rates {
	return Rates{p.ReadsPerSecond, p.WritesPerSecond, p.BytesPerSecond}
}

// BusyKey is a key with many requests. A key that is not UTF-8 is in KeyBase64 (base64url).
type BusyKey struct {
	Key       string `json:"key,omitempty"`
	KeyBase64 string `json:"key_base64,omitempty"`
	BusyPartition
}
