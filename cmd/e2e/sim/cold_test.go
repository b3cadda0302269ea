//go:build sim

package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/testkit/volume"
	"github.com/kringdb/kring/node/store"
)

// storeSizes makes the caches far smaller than the data if reads take time.
func (s shape) storeSizes(o *store.Options) {
	smallFiles(o)
	if s.ReadTakes > 0 {
		o.CacheBytes, o.ValueCacheBytes, o.MemTableBytes = 32<<10, 32<<10, 128<<10
	}
}

// withLimits gives a cold disk limits that follow from its latency. The slower kind serves 2,000 operations and 25 MB a
// second. It has no page cache, so a real volume would need far less.
func (d *disk) withLimits(fs vfs.FS) vfs.FS {
	latency := time.Duration(d.readsSlowBy.Load())
	if latency == 0 {
		return fs
	}
	serial := int(time.Second / latency)
	d.volume.Limit(volume.Limits{Operations: 4 * serial, Bytes: 50_000 * serial})
	return d.volume.Files(fs)
}

// checkLatencies times single requests while the cluster is whole. Many callers read and rewrite cold keys, and one
// reads a key that is in memory. A request may wait for its own reads of the disk, and for no others.
func (c *cluster) checkLatencies(kept *ledger) {
	if c.shape.ReadTakes == 0 {
		return
	}
	const (
		readTakes = 30 * time.Millisecond // far above the time of a sync or a message
		ownReads  = 40                    // the filter, index and data of each table that may have the key
		callers   = 48
		hot       = "latency/hot"
	)
	c.awaitRest()
	c.write(hot, "in memory")
	var ends []func()
	for _, s := range c.of(identity.Node) {
		ends = append(ends, raise(&s.disk.readsSlowBy, int64(readTakes-c.shape.ReadTakes)))
	}
	// Nodes need a few reads to notice that their disk is cold.
	measured := time.Now().Add(time.Second)
	until := measured.Add(time.Second)
	timed := func(key string, writes bool) time.Duration {
		began := time.Now()
		_, err := ask(c.world, func(ctx context.Context) (rest.KeyResult, error) {
			if writes {
				return c.rest.Put(ctx, []byte(key), []byte(kept.values[key]), rest.PutOptions{})
			}
			return c.rest.Get(ctx, []byte(key))
		})
		took := time.Since(began)
		c.check(progress, err == nil, "without a fault, a request for %s fails: %v", key, err)
		c.check(cost, began.Before(measured) || took <= ownReads*readTakes, "a request for %s has taken %v", key, took)
		return took
	}
	for i := range callers {
		ends = append(ends, c.beside(func() {
			for ; time.Now().Before(until); c.sleep(c.between(0, 8*readTakes)) {
				timed(fmt.Sprint(ledgerPrefix, c.random.IntN(len(kept.values))), i%8 == 0)
			}
		}))
	}
	var times []time.Duration
	for ; time.Now().Before(until) || len(times) == 0; c.sleep(readTakes) {
		if took := timed(hot, false); time.Now().After(measured) {
			times = append(times, took)
		}
	}
	for _, end := range slices.Backward(ends) {
		end()
	}
	slices.Sort(times) // the small cache may lose the key now and then
	c.check(cost, times[len(times)*3/4] < readTakes/2, "reads of a key in memory have waited for the disk: %v", times)
}

func TestColdReadsDelayNoOtherRequest(t *testing.T) {
	cold := shape{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 8, Replicas: 3, MinInSync: 2, ReadTakes: time.Millisecond}
	playIn(t, cold, (*cluster).checkLatencies)
}
