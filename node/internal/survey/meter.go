package survey

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/phase"
	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The rates of Busiest begin at the oldest of the kept readings, so they cover the last 5 to 6 s.
const readingInterval, maxReadings = time.Second, 6

// Count is the work for one partition.
type Count struct {
	Reads, Writes, Bytes uint64
	// The same work in small requests: the part that a handover moves, and the near reads, which stay with their copy.
	PrimaryLoad, NearLoad uint64
}

// Counts has the work by partition.
type Counts []Count

// Since returns the work after an earlier reading.
func (c Counts) Since(earlier Counts) Counts {
	since := slices.Clone(c)
	for id, e := range earlier[:min(len(earlier), len(c))] {
		n := c[id]
		since[id] = Count{n.Reads - e.Reads, n.Writes - e.Writes, n.Bytes - e.Bytes, n.PrimaryLoad - e.PrimaryLoad, n.NearLoad - e.NearLoad}
	}
	return since
}

// Meter is a node's only measure of the load of its partitions. The surveys and "kring busy" both read it. Its counters only rise. Each
// reader subtracts its own earlier reading, so no reader changes what another one sees. The methods may run concurrently.
type Meter struct {
	partitionCount func() uint32
	counters       [ring.MaxPartitions]struct{ reads, writes, bytes, primary, near atomic.Uint64 }
	keyMeter       traffic.Meter // only names the busiest keys

	mu       sync.Mutex
	readings []timedCounts // the oldest first; never empty
}

type timedCounts struct {
	at     time.Time
	counts Counts
}

// NewMeter returns a Meter. partitions returns the cluster's number of partitions; 0: it is not known yet.
func NewMeter(partitions func() uint32) *Meter {
	return &Meter{partitionCount: partitions, readings: []timedCounts{{at: time.Now()}}}
}

func (m *Meter) add(partition uint32, work Count) {
	if partition >= ring.MaxPartitions {
		return
	}
	c := &m.counters[partition]
	addIfNonZero(&c.reads, work.Reads)
	addIfNonZero(&c.writes, work.Writes)
	addIfNonZero(&c.bytes, work.Bytes)
	addIfNonZero(&c.primary, work.PrimaryLoad)
	addIfNonZero(&c.near, work.NearLoad)
}

// addIfNonZero skips a zero, because each request pays for the atomic instruction.
func addIfNonZero(counter *atomic.Uint64, by uint64) {
	if by > 0 {
		counter.Add(by)
	}
}

// Read returns all work since the start of the node.
func (m *Meter) Read() Counts {
	counts := make(Counts, m.partitionCount())
	for id := range counts {
		c := &m.counters[id]
		counts[id] = Count{c.reads.Load(), c.writes.Load(), c.bytes.Load(), c.primary.Load(), c.near.Load()}
	}
	return counts
}

// Load returns the work of all partitions since the start of the node, in small requests.
func (m *Meter) Load() (load uint64) {
	for id := range m.partitionCount() {
		load += m.counters[id].primary.Load() + m.counters[id].near.Load()
	}
	return load
}

// Run keeps the readings for Busiest until ctx ends.
func (m *Meter) Run(ctx context.Context, p phase.Phase) {
	ticker := time.NewTimer(p.Until(readingInterval))
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			ticker.Reset(p.Until(readingInterval))
			m.addReading(timedCounts{time.Now(), m.Read()})
		}
	}
}

// addReading adds a reading. On an idle node, it replaces all others. A new load then shows its full rate soon, as it does for its keys.
func (m *Meter) addReading(r timedCounts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.ContainsFunc(r.counts.Since(m.readings[0].counts), func(c Count) bool { return c != Count{} }) {
		m.readings = nil
	}
	m.readings = append(m.readings[max(len(m.readings)-maxReadings+1, 0):], r)
}

// Busiest returns the recent rates of at most limit partitions that stand out, the busiest first.
func (m *Meter) Busiest(limit int) []*traffic.Row {
	m.mu.Lock()
	oldest := m.readings[0]
	m.mu.Unlock()
	seconds := max(time.Since(oldest.at), readingInterval).Seconds()
	var rows []*traffic.Row
	for id, c := range m.Read().Since(oldest.counts) {
		if c != (Count{}) {
			rows = append(rows, &traffic.Row{
				Partition: uint32(id), BytesPerSecond: float64(c.Bytes) / seconds,
				ReadsPerSecond: float64(c.Reads) / seconds, WritesPerSecond: float64(c.Writes) / seconds,
			})
		}
	}
	return traffic.Busiest(traffic.FilterHot(rows), limit)
}

// BusiestKeys returns the keys of recent requests, the busiest first.
func (m *Meter) BusiestKeys() (keys []*kringv1.HeavyKey) {
	for _, row := range m.keyMeter.Keys(time.Now()) {
		keys = append(keys, &kringv1.HeavyKey{Partition: m.partitionOf(row.GetKey()), Key: row.GetKey()})
	}
	return keys
}

func (m *Meter) partitionOf(key []byte) uint32 {
	return uint32(ring.PartitionOf(key, max(m.partitionCount(), 1)))
}
