package usage

import (
	"bytes"
	"slices"

	"github.com/kringdb/kring/ring"
)

// A measurement decides each step from the earlier ones, so it reads one partition at a time. On a cold disk, it first
// runs the next steps concurrently, and records the keys that they read. The real steps then replay those.
const (
	prefetchSteps    = 96
	prefetchWork     = 1024     // applies to each range; the store reads ahead in a longer one
	maxRecordedBytes = 64 << 10 // applies to each step; the real step reads further keys again
	keyOverhead      = 32
)

// ColdSource is a Source whose reads may wait for a disk. All its methods but Pause are safe for concurrent use.
type ColdSource interface {
	Cold() bool
	// Each calls read for 0 to count-1, concurrently.
	Each(count int, read func(i int) error) error
}

// prefetch is called before step next of count. Now and then, it runs the following steps on scratch measurements.
func (m *measurement) prefetch(next, count int, step func(scratch *measurement, i int) error) error {
	source, ok := m.source.(ColdSource)
	due := next%prefetchSteps == 0 && count-next > 1 // a single step gains nothing, and would drop the other recordings
	if !ok || !due || !source.Cold() {
		return nil
	}
	recorders := make([]recorder, min(count-next, prefetchSteps))
	err := source.Each(len(recorders), func(i int) error {
		recorders[i].Source = m.source
		return step(newMeasurement(&recorders[i], m.partitions, m.keys, m.tally.prefix), next+i)
	})
	m.prefetched = map[ring.PartitionID][]recording{}
	for _, r := range recorders {
		for _, call := range r.calls {
			m.prefetched[call.partition] = append(m.prefetched[call.partition], call)
		}
	}
	return err
}

// runStep runs step next of count, after its prefetch.
func (m *measurement) runStep(next, count int, step func(m *measurement, i int) error) error {
	if err := m.prefetch(next, count, step); err != nil {
		return err
	}
	return step(m, next)
}

// prefetchRanges is called before s reads.
func (m *measurement) prefetchRanges(s *stratum) error {
	if s.rangesStarted > s.rangesDone {
		return nil
	}
	s.rangesStarted++
	return m.prefetch(s.rangesDone, len(s.ranges), func(scratch *measurement, i int) error {
		return scratch.readNext(&stratum{class: s.class, ranges: []*skippedRange{new(*s.ranges[i])}}, prefetchWork)
	})
}

// recording has all keys of a span.
type recording struct {
	partition ring.PartitionID
	span
	keys []sizedKey
}

type sizedKey struct {
	key        []byte
	valueBytes int
}

// recorder is the source of one prefetched step.
type recorder struct {
	Source
	calls []recording
	bytes int
}

func (*recorder) Pause() float64 { return 0 }

func (r *recorder) Sizes(p ring.PartitionID, from, to []byte, visit func([]byte, int) bool) error {
	call, records := recording{partition: p, span: span{string(from), string(to)}}, true
	err := r.Source.Sizes(p, from, to, func(key []byte, valueBytes int) bool {
		more := visit(key, valueBytes)
		if records {
			call.keys = append(call.keys, sizedKey{bytes.Clone(key), valueBytes})
			r.bytes += len(key) + keyOverhead
			if !more || r.bytes >= maxRecordedBytes {
				call.to, records = string(key)+"\x00", false
			}
		}
		return more
	})
	r.calls = append(r.calls, call)
	return err
}

// scanSizes is Source.Sizes. It replays the first keys of s if the last prefetch has recorded them.
func (m *measurement) scanSizes(p ring.PartitionID, s span, visit func([]byte, int) bool) error {
	i := slices.IndexFunc(m.prefetched[p], func(r recording) bool { return r.from <= s.from && s.from < r.to })
	if i < 0 {
		return m.source.Sizes(p, []byte(s.from), []byte(s.to), visit)
	}
	r := m.prefetched[p][i]
	for _, k := range r.keys {
		if wanted := s.from <= string(k.key) && string(k.key) < s.to; wanted && !visit(k.key, k.valueBytes) {
			return nil
		}
	}
	if r.to >= s.to {
		return nil
	}
	return m.scanSizes(p, span{r.to, s.to}, visit)
}
