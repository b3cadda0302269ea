//go:build sim

package sim

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring/client"
)

// costSection is a cluster, and the rows that are measured in it. Zero fields take the defaults that costsFile names.
type costSection struct {
	name, title      string
	nodes            int
	partitions       uint32
	defaultSizes     bool // without measuredSizes
	keys, valueBytes int
	gatewayMemory    int64
	smallCache       bool
	distance         time.Duration // the round trip between n3 and all others
	measure          func(*costMeter)
}

// costMeter measures the rows of a section.
type costMeter struct {
	*cluster
	caller         *process // runs on the gateway's machine
	client         *client.Client
	tags           [3]string // hash tags whose primaries are n1, n2 and n1
	dataBytes      int       // the keys and values below dataPrefix
	serial         int       // makes keys unique
	stores         map[*server]*nodeStore
	ownAllocations uint64 // bytes that reading the counters has allocated
}

const (
	dataPrefix    = "data/"
	flushInterval = 4 * time.Second
)

// measuredSizes keeps a store's defaults, except that a job of a few megabytes fills several files of the log, and is
// flushed soon.
func measuredSizes(o *store.Options) { o.SegmentBytes, o.FlushEvery = 1<<20, flushInterval }

func (s costSection) run(w *world) {
	w.network.SetLatency(100 * time.Microsecond)
	c := w.newCluster("", shape{
		Coordinators: 1, Nodes: cmp.Or(s.nodes, 3), Gateways: 1, Zones: 3, Partitions: cmp.Or(s.partitions, 1024),
		Replicas: 3, MinInSync: 2, Measured: true, DefaultSizes: s.defaultSizes,
		GatewayMemory: cmp.Or(s.gatewayMemory, 8<<30), Distance: s.distance, SmallCache: s.smallCache,
	})
	m := &costMeter{cluster: c, stores: map[*server]*nodeStore{}}
	m.caller = c.newProcess("caller", c.of(identity.Gateway)[0].machine)
	c.as(m.caller, func() { m.client = need(client.Open(context.Background(), c.clientConfig())) })
	for i, primary := range []string{"n1", "n2", "n1"} {
		for m.tags[i] == "" || string(m.client.Locate([]byte(m.tags[i])).Partition.Primary.Node) != primary {
			m.serial++
			m.tags[i] = fmt.Sprintf("{%d}", m.serial)
		}
	}
	m.storeFixtures()
	m.dataBytes = m.load(dataPrefix, cmp.Or(s.keys, 6000), cmp.Or(s.valueBytes, 1000))
	m.compact()
	s.measure(m)
}

// value returns text that does not compress.
func (m *costMeter) value(size int) string {
	text := make([]byte, size)
	for i := range text {
		text[i] = byte('A' + m.random.IntN(26) + m.random.IntN(2)*('a'-'A'))
	}
	return string(text)
}

// load stores keys, and returns their bytes with those of the values.
func (m *costMeter) load(prefix string, keys, valueBytes int) (bytes int) {
	ops := make([]client.Op, keys)
	for i := range ops {
		ops[i] = client.Op{Kind: client.OpPut, Key: fmt.Appendf(nil, "%s%06d", prefix, i), Value: []byte(m.value(valueBytes))}
		bytes += len(ops[i].Key) + valueBytes
	}
	for batch := range slices.Chunk(ops, 500) {
		m.call("loading", func() error { return m.batch(batch) })
	}
	return bytes
}

func (m *costMeter) batch(ops []client.Op) (err error) {
	results := m.client.Batch(context.Background(), ops)
	for i := range results {
		err = cmp.Or(err, results[i].Err)
	}
	return err
}

// compact moves all data into one level, so that the cost of a read does not depend on the moments of the flushes.
func (m *costMeter) compact() {
	m.sleep(flushInterval + time.Second)
	m.counters()
	for s, store := range m.stores {
		m.as(s.run.process, func() { must(store.db.Compact(context.Background(), nil, []byte{0xff}, false)) })
	}
}

// call runs a request on the caller's machine, and returns its time.
func (m *costMeter) call(name string, request func() error) time.Duration {
	began := time.Now()
	var err error
	m.as(m.caller, func() { err = request() })
	m.check(progress, err == nil, "%s fails: %v", name, err)
	return time.Since(began)
}

func (m *costMeter) record(name string, c costs) {
	m.outcome.Costs = append(m.outcome.Costs, costRow{name, c})
}

func unmeasuredCosts() (c costs) {
	for i := range c {
		c[i] = notMeasured
	}
	return c
}

func (m *costMeter) recordTime(name string, took time.Duration) {
	c := unmeasuredCosts()
	c[costMillis] = float64(took) / float64(time.Millisecond)
	m.record(name, c)
}

// since returns what the counters have gained.
func (m *costMeter) since(before costs) costs {
	c := m.counters()
	for i := range c {
		c[i] -= before[i]
	}
	c[costRoundTrips], c[costSyncs], c[costCopies] = notMeasured, notMeasured, notMeasured
	c[costFiles], c[costDecisions] = notMeasured, notMeasured
	return c
}

// typical repeats a request, and returns the lower quartile of each column. Heartbeats and other periodic work only add
// to a sample, so this leaves them out.
func (m *costMeter) typical(samples int, name string, prepare func() (request func() error)) (c costs) {
	const trailing = 3 * time.Millisecond // covers the work that follows an answer
	all := make([]costs, samples)
	for i := range all {
		request := prepare()
		m.sleep(10 * time.Millisecond) // a client lets a request linger if it closely follows another one
		before := m.counters()
		took := m.call(name, request)
		m.sleep(trailing)
		all[i] = m.since(before)
		all[i][costMillis] = float64(took) / float64(time.Millisecond)
	}
	for column := range c {
		slices.SortFunc(all, func(a, b costs) int { return cmp.Compare(a[column], b[column]) })
		c[column] = all[samples/4][column]
	}
	return c
}

// requests records the named rows of costRequests, or all of them. It counts round trips and syncs by the time that a
// request gains if each of them takes longer.
func (m *costMeter) requests(names ...string) {
	const extraRoundTrip, extraSync = 8 * time.Millisecond, 8 * time.Millisecond
	for _, r := range m.costRequests(names...) {
		prepare := r.open()
		c := m.typical(17, r.name, prepare)
		waits := func(extra time.Duration, slow func(*server) (undo func())) float64 {
			var undos []func()
			for _, s := range m.servers {
				undos = append(undos, slow(s))
			}
			gained := m.typical(5, r.name, prepare)[costMillis] - c[costMillis]
			for _, undo := range undos {
				undo()
			}
			return max(math.Round(2*gained/float64(extra.Milliseconds()))/2, 0)
		}
		c[costRoundTrips] = waits(extraRoundTrip, func(s *server) func() { return m.network.Slow(s.ip, extraRoundTrip/4) })
		c[costSyncs] = waits(extraSync, func(s *server) func() { return raise(&s.disk.slowBy, int64(extraSync)) })
		m.record(r.name, c)
	}
}

// job records the costs of work on so many bytes. The flush after it counts only for the disks.
func (m *costMeter) job(name string, bytes int, work func()) {
	before := m.counters()
	work()
	c := m.since(before)
	if c[costWritten] > float64(bytes)/10 {
		m.sleep(flushInterval + time.Second)
		c[costWritten] = m.since(before)[costWritten]
	}
	for _, column := range []int{costMessages, costSeeks} {
		c[column] *= 1e6
	}
	for column := costMessages; column <= costAllocated; column++ {
		c[column] /= float64(bytes)
	}
	m.record(name+", per byte", c)
}

// command records a command of kring as a job on all the data.
func (m *costMeter) command(name, format string, args ...any) {
	m.job(name, m.dataBytes, func() {
		err := m.kring(words(format, args...)...).err()
		m.check(progress, err == nil, "%s fails: %v", name, err)
	})
}
