package admission

import "time"

const latencyStep = 5 * time.Millisecond

// latencies is a histogram. Its last bar has all latencies from 5 s on.
type latencies struct {
	count int
	bars  [1024]int32
}

func (l *latencies) add(d time.Duration) {
	l.bars[min(max(int(d/latencyStep), 0), len(l.bars)-1)]++
	l.count++
}

// standing returns the latency that the fastest tenth stays below. Only a queue that all requests pass raises it. A stuck
// partition or a contended key does not.
func (l *latencies) standing() time.Duration {
	bar := 0
	for seen := int(l.bars[0]); seen*10 < l.count; seen += int(l.bars[bar]) {
		bar++
	}
	return time.Duration(bar+1) * latencyStep
}
