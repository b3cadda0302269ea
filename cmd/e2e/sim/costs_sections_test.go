//go:build sim

package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

func costSections() []costSection {
	listings := []string{"listing of 10 keys", "page of 100 keys", "page of 1,000 values", "count of 1,000 keys"}
	writes := []string{"PUT", "PUT of 256 KiB", "transaction that writes two keys", "Redis pipeline of 20 SETs"}
	return []costSection{
		{name: "requests", title: "one caller", measure: func(m *costMeter) { m.requests() }},
		{name: "jobs", title: "values of 1 KB", measure: func(m *costMeter) {
			m.idleMinute()
			m.jobs()
			m.failover()
		}},
		{name: "larger-values", title: "3,000 values of 6 KB", keys: 3000, valueBytes: 6000, measure: (*costMeter).jobs},
		{name: "join", title: "20,000 values of 6 KB", keys: 20_000, valueBytes: 6000, measure: (*costMeter).join},
		{
			name: "small-copies", title: "default settings; 20,000 values of 1 KB", keys: 20_000, defaultSizes: true,
			measure: (*costMeter).changes,
		},
		{
			name: "large-copies", title: "the same with 40,000 values in 16 partitions", keys: 40_000, partitions: 16,
			defaultSizes: true, measure: (*costMeter).changes,
		},
		{
			name: "fresh", title: "six nodes, whose caches hold the keys that they serve; the costs of three nodes",
			nodes: 6, keys: growthKeys, partitions: growthPartitions, smallCache: true, measure: (*costMeter).fresh,
		},
		{
			name: "grown", title: "the same after n4 to n6 have joined",
			keys: growthKeys, partitions: growthPartitions, smallCache: true, measure: (*costMeter).grown,
		},
		{name: "more-data", title: "ten times the keys", keys: 60_000, measure: func(m *costMeter) {
			m.requests(append([]string{"GET of 1 KB, not cached"}, listings...)...)
			m.readingJobs()
			m.join()
		}},
		{name: "small-gateway", title: "the gateway has 256 MiB", gatewayMemory: 256 << 20, measure: func(m *costMeter) {
			m.export()
			m.requests("page of 1,000 values", "GET of 256 KiB", "PUT of 256 KiB")
			m.command("import", "import %s/export", m.dir)
		}},
		{name: "nine-nodes", title: "nine nodes", nodes: 9, measure: func(m *costMeter) {
			m.idleMinute()
			m.readingJobs()
			m.requests(slices.Concat(listings, writes)...)
			m.failover()
		}},
		{name: "distant-copy", title: "n3 is 70 ms away", keys: 1000, distance: 70 * time.Millisecond, measure: func(m *costMeter) {
			m.requests("GET", "listing of 10 keys", "PUT", "PUT of 256 KiB", "transaction that writes two keys")
			m.afterIdleMinute("GET", "listing of 10 keys", "PUT", "PUT of 256 KiB", "transaction that writes two keys")
		}},
		{name: "many-callers", title: "200 callers in loops; the time and the costs of each request",
			measure: func(m *costMeter) {
				m.concurrently(200, "GET", "GET of 256 KiB", "page of 100 keys", "PUT", "increment", "Redis HSET",
					"transaction that writes two keys", "Go Get", "Go Put")
			}},
		{name: "saturated-link", title: "64 writers of one hash tag fill n1's link of 20 Mbit/s", keys: 1000, measure: func(m *costMeter) {
			m.network.Limit(m.server("n1").ip, 20e6/8)
			m.besideWriters(6000)
			m.besideWriters(20_000)
		}},
	}
}

func (m *costMeter) export() { m.command("export", "export %s --file %s/export", dataPrefix, m.dir) }

func (m *costMeter) readingJobs() {
	m.export()
	m.command("backup", "backup %s/backup", m.dir)
	m.command("check", "check --wait")
}

func (m *costMeter) jobs() {
	m.readingJobs()
	m.command("import", "import %s/export", m.dir)
	m.compact()
	m.command("restore", "restore %s/backup --prefix %s --overwrite", m.dir, dataPrefix)
}

// join adds a node after the log has been trimmed, so that it gets snapshots.
func (m *costMeter) join() {
	m.sleep(2 * store.DefaultRetainFor)
	m.job("join", m.dataBytes/2, func() { // the new node takes half of the copies of its zone
		s := m.add(identity.Node)
		s.start()
		m.awaitMap(func(t *ring.Table) bool { return t.Member(ring.NodeID(s.id)) != nil })
		m.await("the join ends", m.notWhole)
		m.awaitRest()
	})
}

// awaitMap waits for the cached ring of the caller, which costs the cluster nothing.
func (m *costMeter) awaitMap(done func(*ring.Table) bool) {
	for !done(m.client.Table()) {
		m.sleep(10 * time.Millisecond)
	}
}

func (m *costMeter) idleMinute() {
	m.sleep(time.Minute) // the work that follows a start and a load ends
	before := m.counters()
	m.sleep(time.Minute)
	m.record("idle minute", m.since(before))
}

// failover records the time until a write succeeds, and the costs of a fixed period that includes it.
func (m *costMeter) failover() {
	m.compact()
	put := m.costRequests("PUT")[0].open()()
	before := m.counters()
	m.server(string(m.client.Locate([]byte(m.tags[0])).Partition.Primary.Node)).kill()
	took := m.call("a write after a kill", put)
	m.sleep(3*time.Second - took)
	c := m.since(before)
	c[costMillis] = float64(took.Milliseconds())
	m.record("failover, with the 3 s after the kill", c)
}

func (m *costMeter) afterIdleMinute(names ...string) {
	for _, r := range m.costRequests(names...) {
		m.sleep(time.Minute)
		m.recordTime("after 60 s: "+r.name, m.call(r.name, r.open()()))
	}
}

// concurrently lets callers repeat a request. They begin at different moments, so only the client can make their
// requests share frames.
func (m *costMeter) concurrently(callers int, names ...string) {
	const rounds = 6
	for _, r := range m.costRequests(names...) {
		var connections []func() func() error
		for range callers {
			connections = append(connections, r.open())
		}
		c := m.typical(3, r.name, func() func() error {
			var loops []func() error
			for _, prepare := range connections {
				loops = append(loops, m.prepareLoop(rounds, prepare))
			}
			return func() error {
				var all errgroup.Group
				for _, loop := range loops {
					all.Go(loop)
				}
				return all.Wait()
			}
		})
		c[costMillis] /= rounds
		for column := costMessages; column <= costAllocated; column++ {
			c[column] /= float64(callers * rounds)
		}
		m.record(r.name, c)
	}
}

func (m *costMeter) prepareLoop(rounds int, prepare func() func() error) func() error {
	delay, requests := m.between(0, 2*time.Millisecond), make([]func() error, rounds)
	for i := range requests {
		requests[i] = prepare()
	}
	return func() (err error) {
		<-time.After(delay)
		for i := 0; i < rounds && err == nil; i++ {
			err = requests[i]()
		}
		return err
	}
}

// besideWriters records the mean time of requests to another partition of the same primary. A request that fails counts
// with the full timeout.
func (m *costMeter) besideWriters(valueBytes int) {
	value, stopped := []byte(m.value(valueBytes)), false
	var writers []func()
	for i := range 64 {
		key := fmt.Append(nil, m.tags[2], i)
		writers = append(writers, m.beside(func() {
			for !stopped {
				m.call("a write of the load", func() error { return onlyError(m.client.Put(context.Background(), key, value)) })
			}
		}))
	}
	m.sleep(2 * time.Second)
	for _, r := range m.costRequests("GET", "PUT", "PUT of 16 KiB") {
		const samples = 80
		prepare, total := r.open(), time.Duration(0)
		for range samples {
			m.sleep(m.between(0, 100*time.Millisecond))
			request, began := prepare(), time.Now()
			var err error
			m.outside(func() { err = request() })
			total += time.Since(began)
			if err != nil {
				m.say("%s fails: %v", r.name, err)
				total = samples * askTimeout
				break
			}
		}
		m.recordTime(fmt.Sprintf("%s, beside values of %d KB", r.name, valueBytes/1000), total/samples)
	}
	stopped = true
	for _, wait := range writers {
		wait()
	}
}
