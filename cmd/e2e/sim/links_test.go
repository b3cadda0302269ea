//go:build sim

package sim

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// TestThinLinks gives the links of every seed a bandwidth.
func TestThinLinks(t *testing.T) { search(t, "sim-links", 1, (*world).fillLinks) }

// thinLinks is a healthy cluster whose links are the bottleneck.
type thinLinks struct {
	*cluster
	rate    int // bytes a second, of each link
	value   []byte
	callers int
	client  *client.Client
}

const largeKeys = 12

// fillLinks runs large requests and long jobs on equal links. There is no fault, so no copy may leave.
func (w *world) fillLinks() {
	c := w.newCluster("", shape{
		Coordinators: pick(w, 1, 3), Nodes: pick(w, 3, 4, 7), Gateways: 1, Partitions: 32, Replicas: 3, MinInSync: 2,
	})
	l := &thinLinks{cluster: c, rate: pick(w, 1<<20, 2<<20, 4<<20), callers: pick(w, 2, 6, largeKeys)}
	l.value = make([]byte, pick(w, l.rate/4, l.rate/2, min(l.rate, 2<<20)))
	for i := range l.value {
		l.value[i] = byte(w.random.Uint32())
	}
	w.say("links of %d bytes a second, values of %d bytes, %d callers", l.rate, len(l.value), l.callers)
	w.outcome.Counts["fault thin-links"]++
	config := c.clientConfig()
	config.Timeout = time.Minute
	p := c.newProcess("bulk", &machine{ip: c.newAddress()})
	c.as(p, func() { l.client = need(client.Open(context.Background(), config)) })
	c.network.Limit(p.machine.ip, int64(l.rate))
	for _, s := range c.servers {
		c.network.Limit(s.ip, int64(l.rate))
	}
	ctx := context.Background()
	write := func(key []byte) error { _, err := l.client.Put(ctx, key, l.value); return err }
	l.step("writes", 3, func() { l.eachKey(p, write) })
	l.step("reads", 1, func() {
		l.eachKey(p, func(key []byte) error { _, err := l.client.Get(ctx, key); return err })
	})
	l.step("an export", 1+4./3, func() { l.job("export large --file %s", filepath.Join(w.dir, "export")) })
	l.step("a backup", 2, func() { l.job("backup %s", filepath.Join(w.dir, "backup")) })
	l.step("a restore", 4, func() { l.job("restore %s --prefix large --overwrite", filepath.Join(w.dir, "backup")) })
	l.step("a transaction", 6./largeKeys, func() { // a participant logs the value twice
		ops := []client.Op{{Key: []byte("large/0"), Kind: client.OpPut}, {Key: []byte("large/1"), Kind: client.OpPut, Value: l.value}}
		var err error
		c.as(p, func() { _, err = l.client.Atomic(ctx, ops) })
		c.check(progress, err == nil, "a transaction with a large value fails: %v", err)
	})
	l.step("writes during a join", 6, func() {
		s := c.add(identity.Node)
		c.network.Limit(s.ip, int64(l.rate))
		s.start()
		l.eachKey(p, write)
		c.await(s.id+" has copies", c.ofNode(s, func(n *api.Node) bool { return n.Copies == 0 }).err)
		c.awaitRest()
	})
	c.checkNoAlarm()
}

func (c *cluster) checkNoAlarm() {
	for _, e := range need(get[api.Events](c, api.EventsPath)).Events {
		alarm := e.Type == "node_down" || e.Type == "sidelined" || strings.Contains(e.Text, "does not answer") ||
			strings.Contains(e.Text, "syncs nothing")
		c.check(truth, !alarm, "all hosts and links are healthy, but: %s", e.Text)
	}
}

// A link retains its window through a pause. If it has lost most of its bandwidth meanwhile, no copy may leave.
func TestLinksThatSlowDownWhileIdleCostNoCopy(t *testing.T) {
	for name, link := range map[string]struct {
		roundTrip time.Duration
		copies    int
	}{"near": {0, 5}, "distant": {70 * time.Millisecond, 3}} {
		t.Run(name, func(t *testing.T) {
			o, err := simulate(t, 1, func(w *world) {
				w.network.SetLatency(100*time.Microsecond + link.roundTrip/2)
				c := w.newCluster("", shape{
					Coordinators: 1, Nodes: link.copies, Gateways: 1, Partitions: 8, Replicas: uint32(link.copies), MinInSync: 2,
				})
				config := c.clientConfig()
				config.Timeout = time.Minute
				var writer *client.Client
				c.outside(func() { writer = need(client.Open(context.Background(), config)) })
				write := func() (r client.Result) {
					c.outside(func() { r = need(writer.Put(context.Background(), []byte("large"), make([]byte, 1<<20))) })
					return r
				}
				write()
				before := write()
				for _, s := range c.of(identity.Node) {
					c.network.Limit(s.ip, 5e6/8)
				}
				c.sleep(10 * time.Second)
				write()
				c.check(safety, write().Epoch == before.Epoch, "the partition has changed")
				c.checkNoAlarm()
			})
			require.NoError(t, err)
			require.Empty(t, o.Violations, o.dir)
		})
	}
}

func (l *thinLinks) job(format string, args ...any) {
	err := l.kring(words(format, args...)...).err()
	l.check(progress, err == nil, "a job does not end on thin links: %v", err)
}

// eachKey makes a call for each large key.
func (l *thinLinks) eachKey(p *process, call func(key []byte) error) {
	var callers []func()
	for first := range l.callers {
		callers = append(callers, l.beside(func() {
			for i := first; i < largeKeys; i += l.callers {
				var err error
				l.as(p, func() { err = call(fmt.Append(nil, "large/", i)) })
				l.check(progress, err == nil, "a large request fails on thin links: %v", err)
			}
		}))
	}
	for _, wait := range callers {
		wait()
	}
}

// step runs work while an application sends small requests. The values of all large keys must cross hops links.
func (l *thinLinks) step(name string, hops float64, work func()) {
	began, before, ended := time.Now(), l.network.Traffic().Bytes, false
	var latencies []time.Duration
	application := l.beside(func() {
		for i := 0; i == 0 || !ended; i++ {
			sent := time.Now()
			l.write(fmt.Sprint(l.quietTag(), i), "small")
			latencies = append(latencies, time.Since(sent))
			status, err := ask(l.world, l.rest.Cluster)
			l.check(safety, err == nil && *cmp.Or(status.Partitions.UnderReplicated, new(int)) == 0, "during %s, a copy has left (%v)", name, err)
			l.sleep(300 * time.Millisecond)
		}
	})
	work()
	took := time.Since(began)
	ended = true
	application()
	const idle = 200 << 10 // bytes a second, with the application
	bytes, needed := float64(l.network.Traffic().Bytes-before), hops*float64(largeKeys*len(l.value))
	l.say("%s: %v, %.2f times the bytes needed, small writes within %v", name, took, bytes/needed, slices.Max(latencies))
	l.check(cost, bytes < 1.2*needed+idle*took.Seconds(), "%s: %.0f bytes have crossed, and %.0f must", name, bytes, needed)
	l.check(cost, slices.Max(latencies) < time.Second, "during %s, a small write takes %v", name, slices.Max(latencies))
}

// quietTag returns a hash tag whose partition has no large key, because each partition keeps its order.
func (l *thinLinks) quietTag() string {
	busy := map[ring.PartitionID]bool{}
	for i := range largeKeys {
		busy[ring.PartitionOf(fmt.Append(nil, "large/", i), l.shape.Partitions)] = true
	}
	for i := 0; ; i++ {
		if tag := fmt.Sprintf("{%d}", i); !busy[ring.PartitionOf([]byte(tag), l.shape.Partitions)] {
			return tag
		}
	}
}
