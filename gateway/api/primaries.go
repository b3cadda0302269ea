package api

// PrimariesPath has the zones in which primaries should be.
const PrimariesPath = "/v1/cluster/primaries"

// PrimariesRequest is the body of a PUT of PrimariesPath.
type PrimariesRequest struct {
	Zones []string `json:"zones"` // the best first; empty: primaries may be anywhere
}

// Primaries is the answer of every call of PrimariesPath.
type Primaries struct {
	Zones []string `json:"zones"` // the best first; empty: primaries may be anywhere
	// Outside counts the partitions whose primary is not in the first zone.
	Outside int `json:"outside"`
	// WithoutCopy counts those of them that have no copy in the first zone.
	WithoutCopy int `json:"without_copy"`
	// Moving counts the partitions that have an in-sync replica in a better zone than their primary's, and as fit.
	Moving int `json:"moving"`
}
