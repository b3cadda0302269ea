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
	period
	previous period
}

type period struct {
	load      map[uint32]uint64
	nearReads uint64
	duration  time.Duration // set once it has ended
}

// minPeriod is the shortest time over which a rate is taken. After a late answer, the next one may follow within a
// heartbeat, and a single request would then count as five a second.
const minPeriod = SampleInterval / 2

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
	c.duration = now.Sub(c.periodStart)
	if c.periodStart.IsZero() {
		c.duration = SampleInterval
	}
	if c.duration >= minPeriod {
		c.previous = period{}
	}
	seconds := (c.previous.duration + c.duration).Seconds()
	for _, p := range []period{c.previous, c.period} {
		for partition, load := range p.load {
			s.Load[partition] += float64(load) / seconds
		}
	}
	s.NearReads[id] = float64(c.previous.nearReads+c.nearReads) / seconds
	*c = RequestCounts{periodStart: now, previous: c.period}
}
