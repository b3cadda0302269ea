//go:build sim

package sim

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	slowRate   = 300 // writes a second that a slow node logs
	slowValue  = "a write that takes the time of a slow node"
	offerFor   = 10 * time.Second
	giveUpTime = time.Second
)

// slowLog makes each slowValue that is written to a node's log take the disk's writeTakes.
type slowLog struct {
	vfs.FS
	disk *disk
}

func (fs slowLog) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return &slowLogFile{File: f, disk: fs.disk}, nil
}

type slowLogFile struct {
	vfs.File
	disk    *disk
	counted int64 // the log writes its last block again
}

func (f *slowLogFile) WriteAt(b []byte, offset int64) (int, error) {
	fresh := b[min(max(f.counted-offset, 0), int64(len(b))):]
	if values := bytes.Count(fresh, []byte(slowValue)); values > 0 {
		f.counted = offset + int64(bytes.LastIndex(b, []byte(slowValue))) + 1
		<-time.After(time.Duration(int64(values) * f.disk.writeTakes.Load()))
	}
	return f.File.WriteAt(b, offset)
}

// writeEffect is what a caller knows about its write.
type writeEffect int

const (
	effectApplied writeEffect = iota
	effectRefused
	effectUnknown
)

// writers open an interface. Its callers give up after giveUpTime, which only the Go client knows. Those of Redis's
// port wait, because a simulated connection does not show that its client has left.
var writers = map[string]func(*cluster) func(key string) writeEffect{
	"go": func(c *cluster) func(string) writeEffect {
		client := c.openClient()
		return func(key string) writeEffect {
			ctx, cancel := context.WithTimeout(context.Background(), giveUpTime)
			defer cancel()
			_, err := client.Put(ctx, []byte(key), []byte(slowValue))
			return effectOf(err == nil, kverr.OutcomeOf(kverr.CodeOf(err)) == kverr.OutcomeNone)
		}
	},
	"rest": func(c *cluster) func(string) writeEffect {
		transport := &http.Transport{DialContext: system.Dialer(&plainDialer), MaxIdleConnsPerHost: 10_000}
		client, base := http.Client{Transport: transport, Timeout: giveUpTime}, c.gateways()[0]+"/v1/kv/"
		return func(key string) writeEffect {
			answer, err := client.Do(need(http.NewRequestWithContext(context.Background(), http.MethodPut, base+key,
				strings.NewReader(slowValue))))
			if err != nil {
				return effectUnknown
			}
			defer answer.Body.Close()
			body, err := io.ReadAll(answer.Body)
			return effectOf(answer.StatusCode < 300, err == nil && bytes.Contains(body, []byte(`"outcome":"none"`)))
		}
	},
	"redis": func(c *cluster) func(string) writeEffect {
		redis.SetLogger(quietRedis{})
		client := redis.NewClient(&redis.Options{
			Addr: c.of(identity.Gateway)[0].address(redisPort), Dialer: system.Dialer(&plainDialer), MaxRetries: -1,
			PoolSize: 10_000, ReadTimeout: time.Minute, DisableIdentity: true, ReadBufferSize: 512,
			WriteBufferSize: 512,
		})
		return func(key string) writeEffect {
			err := client.Set(context.Background(), key, slowValue, 0).Err()
			return effectOf(err == nil, err != nil && strings.HasPrefix(err.Error(), "UNAVAILABLE"))
		}
	},
}

func effectOf(applied, refused bool) writeEffect {
	switch {
	case applied:
		return effectApplied
	case refused:
		return effectRefused
	}
	return effectUnknown
}

// offered has the results of an open loop.
type offered struct {
	mu        sync.Mutex
	effects   [effectUnknown + 1]int
	latencies []time.Duration // of the applied writes
	within    int             // the writes that were applied while the loop ran
}

func (o *offered) p99() time.Duration {
	slices.Sort(o.latencies)
	return o.latencies[len(o.latencies)*99/100]
}

func (o *offered) String() string {
	return fmt.Sprintf("applied, refused and unknown: %v; %d in time; p99 %v", o.effects, o.within, o.p99())
}

// offer writes the keys in turn, at a fixed rate.
func (c *cluster) offer(write func(string) writeEffect, keys []string, rate int) *offered {
	o, end := &offered{}, time.Now().Add(offerFor)
	c.outside(func() {
		var callers sync.WaitGroup
		for i := range rate * int(offerFor/time.Second) {
			began := <-time.After(time.Second / time.Duration(rate))
			callers.Go(func() {
				f := write(keys[i%len(keys)])
				o.mu.Lock()
				defer o.mu.Unlock()
				o.effects[f]++
				if f == effectApplied {
					o.latencies = append(o.latencies, time.Since(began))
				}
				if f == effectApplied && time.Now().Before(end) {
					o.within++
				}
			})
		}
		callers.Wait()
	})
	c.say("%d writes a second: %v", rate, o)
	return o
}

// checkOverload checks a load above the capacity, which is in writes a second. One in so many outcomes may be unknown.
func (c *cluster) checkOverload(o *offered, capacity, unknownIn int) {
	sent := o.effects[effectApplied] + o.effects[effectRefused] + o.effects[effectUnknown]
	c.check(progress, o.within >= capacity*int(offerFor/time.Second)*85/100, "too few writes succeed: %v", o)
	c.check(progress, o.effects[effectUnknown] <= sent/unknownIn, "too many outcomes are unknown: %v", o)
}

// slowCluster returns a cluster with so many slow nodes, and keys with and without a copy on the first node.
func (w *world) slowCluster(nodes, slow int) (c *cluster, onFirst, others []string) {
	c = w.newCluster("", shape{
		Coordinators: 1, Nodes: nodes, Gateways: 1, Partitions: 64, Replicas: 3, MinInSync: 2,
		Measured: true, DefaultSizes: true, GatewayMemory: 4 << 30,
	})
	c.awaitRest()
	for _, s := range c.of(identity.Node)[:slow] {
		s.disk.writeTakes.Store(int64(time.Second / slowRate))
	}
	table := need(get[api.Ring](c, api.RingPath))
	for i := range 20_000 {
		if key := fmt.Sprint("k", i); table.Partitions[ring.PartitionOf([]byte(key), 64)].Holds("n1") {
			onFirst = append(onFirst, key)
		} else {
			others = append(others, key)
		}
	}
	return c, onFirst, others
}

var overloads = map[string]func(*world, func(*cluster) func(string) writeEffect){
	"one-slow-node": func(w *world, open func(*cluster) func(string) writeEffect) {
		c, slowKeys, fastKeys := w.slowCluster(4, 1)
		write := open(c)
		wait := c.beside(func() {
			o := c.offer(write, fastKeys, slowRate)
			c.check(progress, o.effects[effectRefused]+o.effects[effectUnknown] == 0,
				"writes of other keys fail: %v", o)
			c.check(progress, o.p99() < 50*time.Millisecond, "the slow node delays other keys: %v", o)
		})
		c.checkOverload(c.offer(write, slowKeys, 3*slowRate), slowRate, 500)
		wait()
	},
	"all-slow": func(w *world, open func(*cluster) func(string) writeEffect) {
		c, keys, _ := w.slowCluster(3, 3)
		write := open(c)
		c.checkOverload(c.offer(write, keys, 3*slowRate), slowRate, 500)
		c.sleep(time.Second)
		after := c.offer(write, keys, slowRate/2)
		c.check(progress, after.effects[effectRefused]+after.effects[effectUnknown] == 0,
			"it does not recover: %v", after)
	},
	// Two disks become slow without being saturated. Only one of them can be sidelined.
	"slow-syncs": func(w *world, open func(*cluster) func(string) writeEffect) {
		c, keys, others := w.slowCluster(5, 0)
		keys = append(keys, others...)
		c.random.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
		write := open(c)
		c.beside(func() {
			c.sleep(time.Second)
			for _, s := range c.of(identity.Node)[3:] {
				s.disk.slowBy.Store(int64(150 * time.Millisecond))
			}
		})
		c.offer(write, keys, slowRate)
		o := c.offer(write, keys, slowRate)
		c.check(progress, o.effects[effectRefused]+o.effects[effectUnknown] == 0,
			"slow lanes have stayed narrow: %v", o)
	},
	// Six nodes serve twice the rate of three.
	"drain": func(w *world, open func(*cluster) func(string) writeEffect) {
		c, keys, others := w.slowCluster(6, 6)
		keys = append(keys, others...)
		c.random.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
		write := open(c)
		wait := c.beside(func() {
			c.sleep(time.Second)
			must(c.kring(words("drain n4 n5 n6 --force --wait")...).err())
		})
		// Each of the many short queues gives up a few callers to learn their timeout.
		c.checkOverload(c.offer(write, keys, slowRate*3/2), slowRate, 20)
		wait()
	},
}

// TestOverload offers more writes than slow nodes can log. The excess must be refused, and not time out.
func TestOverload(t *testing.T) {
	for name, scenario := range overloads {
		for through, open := range writers {
			t.Run(name+","+through, func(t *testing.T) {
				o, err := simulate(t, 1, func(w *world) { scenario(w, open) })
				require.NoError(t, err)
				t.Logf("%.0f simulated s, %.1f s of CPU time", o.Simulated.Seconds(), o.cpu.Seconds())
				require.Empty(t, o.Violations, o.dir)
			})
		}
	}
}
