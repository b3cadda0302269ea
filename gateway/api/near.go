package api

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// NearReads counts a gateway's reads of single keys in the last 5 to 10 s.
type NearReads struct {
	Zone string `json:"zone"`
	// Outcomes has the reads by the names of client.ZoneReads.ByOutcome. It omits outcomes without reads.
	Outcomes map[string]uint64 `json:"outcomes,omitempty"`
}

// Reads returns the number of all reads.
func (r *NearReads) Reads() (sum uint64) {
	for _, count := range r.Outcomes {
		sum += count
	}
	return sum
}

// Share returns the share of the reads with one of these outcomes, from 0 to 1.
func (r *NearReads) Share(outcomes ...string) float64 {
	var sum uint64
	for _, outcome := range outcomes {
		sum += r.Outcomes[outcome]
	}
	return float64(sum) / float64(max(r.Reads(), 1))
}

// nearOutcomes are those of the reads that have stayed in the zone.
var nearOutcomes = []string{"follower", "primary"}

// Near returns the share of the reads that have stayed in the zone.
func (r *NearReads) Near() float64 { return r.Share(nearOutcomes...) }

// Reasons returns the outcomes of the reads that have left the zone, the most frequent first.
func (r *NearReads) Reasons() []string {
	reasons := slices.DeleteFunc(slices.Sorted(maps.Keys(r.Outcomes)), func(outcome string) bool {
		return r.Outcomes[outcome] == 0 || slices.Contains(nearOutcomes, outcome)
	})
	slices.SortStableFunc(reasons, func(a, b string) int { return cmp.Compare(r.Outcomes[b], r.Outcomes[a]) })
	return reasons
}

// nearReadsMaxAge is the age of a gateway's heartbeat from which its counts are not recent.
const nearReadsMaxAge = 3 * time.Second

// NearReads returns the sums of the gateways of each zone, sorted by zone. It omits gateways that do not respond.
func (m *Members) NearReads() (zones []NearReads) {
	for i := range m.Gateways {
		g := &m.Gateways[i]
		if g.NearReads == nil || g.HeartbeatMillisAgo > uint64(nearReadsMaxAge.Milliseconds()) {
			continue
		}
		at, known := slices.BinarySearchFunc(zones, g.NearReads.Zone, func(r NearReads, zone string) int { return cmp.Compare(r.Zone, zone) })
		if !known {
			zones = slices.Insert(zones, at, NearReads{Zone: g.NearReads.Zone, Outcomes: map[string]uint64{}})
		}
		for outcome, count := range g.NearReads.Outcomes {
			zones[at].Outcomes[outcome] += count
		}
	}
	return zones
}
