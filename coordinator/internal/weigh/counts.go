package weigh

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Counts turns the requests that one node reports into rates. Each answer to a survey has the requests since the last one, and operations
// and previews start surveys at any time. So only the first answer during a sample ends a period. The others wait for the next one.
// The zero value is ready.
type Counts struct {
	since time.Time // zero: no period has ended yet
	load  map[uint32]uint64
	near  uint64
}

// Add takes an answer of the node id, during the sample s that has begun at began.
func (c *Counts) Add(id ring.NodeID, told *kringv1.CopySizes, s *Sample, began, now time.Time) {
	if c.load == nil {
		c.load = map[uint32]uint64{}
	}
	for i, partition := range told.GetLoadedPartitions() {
		if i < len(told.GetLoads()) && int(partition) < len(s.Load) {
			c.load[partition] += told.GetLoads()[i]
		}
	}
	for _, load := range told.GetNearLoads() {
		c.near += load
	}
	s.noteKeys(told)
	if !c.since.Before(began) {
		return
	}
	period := now.Sub(c.since)
	if c.since.IsZero() {
		period = SampleEvery
	}
	for partition, load := range c.load {
		s.Load[partition] += float64(load) / period.Seconds()
	}
	s.Near[id] = float64(c.near) / period.Seconds()
	*c = Counts{since: now}
}
