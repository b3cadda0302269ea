package usage

import "github.com/kringdb/kring/ring"

// A measurement decides each step from the earlier ones, so it reads one partition at a time. On a cold disk, it first
// rehearses the next steps concurrently, and drops their results. The real steps then find their blocks in the caches.
const (
	rehearsed    = 16   // steps at a time; their blocks fit into a small block cache
	rehearseWork = 1024 // of a rest; the store reads ahead in a longer one
)

// ColdSource is a Source whose reads may wait for a disk. All its methods but Pause are safe for concurrent use.
type ColdSource interface {
	Cold() bool
	// Each calls read for 0 to count-1, concurrently.
	Each(count int, read func(i int) error) error
}

// rehearse is called before step next of count. Now and then, it runs the following steps on scratch measurements.
func (m *measurement) rehearse(next, count int, step func(scratch *measurement, i int) error) error {
	source, ok := m.source.(ColdSource)
	if !ok || next%rehearsed != 0 || !source.Cold() {
		return nil
	}
	return source.Each(min(count-next, rehearsed), func(i int) error {
		return step(newMeasurement(unpaused{m.source}, m.partitions, m.keys, m.tally.prefix), next+i)
	})
}

// step runs step next of count, after its rehearsal.
func (m *measurement) step(next, count int, step func(m *measurement, i int) error) error {
	if err := m.rehearse(next, count, step); err != nil {
		return err
	}
	return step(m, next)
}

type unpaused struct{ Source }

func (unpaused) Pause() float64 { return 0 }

// rehearseRests is called before s reads.
func (m *measurement) rehearseRests(s *stratum) error {
	if s.begun > s.done {
		return nil
	}
	s.begun++
	return m.rehearse(s.done, len(s.rests), func(scratch *measurement, i int) error {
		return scratch.readNext(&stratum{class: s.class, rests: []*rest{new(*s.rests[i])}}, rehearseWork)
	})
}

func newMeasurement(source Source, partitions uint32, keys spans, prefix []byte) *measurement {
	return &measurement{
		source: source, partitions: partitions, keys: keys, tally: NewTally(prefix),
		rests: map[class][]*rest{}, odd: map[ring.PartitionID]bool{},
	}
}
