package weigh

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// RequestCounts turns the requests that one node reports into rates. Each answer to a survey has the requests since the last one, and operations
// and previews start surveys at any time. So only the first answer during a sample ends a period. The others wait for the next one.
// The zero value is ready.
type RequestCounts struct {
	periodStart time.Time // zero: no period has ended yet
	load        map[uint32]uint64
	nearReads   uint64
}

// Add takes an answer of the node id, during the sample s that has begun at began.
func (c *RequestCounts) Add(id ring.NodeID, reported *kringv1.CopySizes, s *Sample, began, now time.Time) {
	if c.load == nil {
		c.load = map[uint32]uint64{}
	}
	for i, partition := range reported.GetLoadedPartitions() {
		if i < len(reported.GetLoads()) && int(partition) < len(s.Load) {
			c.load[partition] += reported.GetLoads()[i]
		}
	}
	for _, load := range reported.GetNearLoads() {
		c.nearReads += load
	}
	s.addReportedKeys(reported)
	if !c.periodStart.Before(began) {
		return
	}
	period := now.Sub(c.periodStart)
	if c.periodStart.IsZero() {
		period = SampleInterval
	}
	for partition, load := range c.load {
		s.Load[partition] += float64(load) / period.Seconds()
	}
	s.NearReads[id] = float64(c.nearReads) / period.Seconds()
	*c = RequestCounts{periodStart: now}
}
