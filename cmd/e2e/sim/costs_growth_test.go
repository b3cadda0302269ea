//go:build sim

package sim

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

const growthKeys, growthPartitions, growthReclaimAfter = 6000, 192, 15 * time.Second

// growthSizes has a cache that holds a sixth of the keys with room to spare, but not a third.
func growthSizes(o *store.Options) {
	measuredSizes(o)
	o.ValueCacheBytes, o.ReclaimAfter = 1700<<10, growthReclaimAfter
}

var peerFrames = regexp.MustCompile(`\nkring_node_peer_frames_total (\S+)`)

// fillCaches reads all keys several times. From now on, the client has no zone, so that only primaries serve its reads.
func (m *costMeter) fillCaches() {
	config := m.clientConfig()
	config.Zone = ""
	m.as(m.caller, func() { m.client = need(client.Open(context.Background(), config)) })
	for range 4 {
		m.readAll()
	}
}

func (m *costMeter) fresh() {
	m.fillCaches()
	m.halves()
}

// grown adds three nodes to three whose caches are full of keys that were read often.
func (m *costMeter) grown() {
	m.fillCaches()
	for range 3 {
		s := m.add(identity.Node)
		s.start()
		m.awaitMap(func(t *ring.Table) bool { return t.Member(ring.NodeID(s.id)) != nil })
	}
	m.await("the join ends", m.notWhole)
	m.awaitRest()
	m.halves()
}

// halves records what a request costs the first three nodes, and the last three. The measured writes begin when the
// copies that have moved away are deleted, and last until the reclaimer has come to them.
func (m *costMeter) halves() {
	const rate, untilDeleted, untilReclaimed = 50, 45, 40
	write := func(seconds int) {
		for range seconds {
			ops := make([]client.Op, rate)
			for i := range ops {
				key := dataKey(m.random.IntN(growthKeys))
				ops[i] = client.Op{Kind: client.OpPut, Key: key, Value: []byte(m.value(1000))}
			}
			m.sleep(time.Second - m.call("writing", func() error { return m.batch(ops) }))
		}
	}
	m.readAll()
	m.recordHalves("read", growthKeys, m.readAll, costSeeks, costRead)
	write(untilDeleted)
	m.recordHalves("write", untilReclaimed*rate, func() { write(untilReclaimed) }, costMessages, costWritten)
}

func dataKey(i int) []byte { return fmt.Appendf(nil, "%s%06d", dataPrefix, i) }

// readAll reads each key once, in a random order.
func (m *costMeter) readAll() {
	for part := range slices.Chunk(m.random.Perm(growthKeys), 200) {
		ops := make([]client.Op, len(part))
		for i, key := range part {
			ops[i] = client.Op{Kind: client.OpGet, Key: dataKey(key)}
		}
		m.call("reading", func() error { return m.batch(ops) })
	}
}

// recordHalves records some columns for each request of the work. Messages are the frames that the nodes send to peers.
func (m *costMeter) recordHalves(request string, count int, work func(), shown ...int) {
	nodes := m.of(identity.Node)
	counters := func() (halves [2]costs) {
		for i, s := range nodes {
			text := need(ask(m.world, func(ctx context.Context) ([]byte, error) {
				answer, err := fetch(ctx, s.address(metricsPort), "/metrics")
				if err != nil {
					return nil, err
				}
				defer answer.Body.Close()
				return io.ReadAll(answer.Body)
			}))
			halves[i/3][costMessages] += need(strconv.ParseFloat(string(peerFrames.FindSubmatch(text)[1]), 64))
			m.addNodeCounters(&halves[i/3], s)
		}
		return halves
	}
	before := counters()
	work()
	for i, after := range counters() {
		c := unmeasuredCosts()
		for _, column := range shown {
			c[column] = (after[column] - before[i][column]) / float64(count)
		}
		m.record(fmt.Sprintf("%s, on %s to %s", request, nodes[3*i].id, nodes[3*i+2].id), c)
	}
}
