package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/concern"
)

const readTakes = 4 * time.Millisecond

// slowFS has a page cache without a limit, and a disk that serves any number of reads at once.
type slowFS struct {
	vfs.FS
	latency atomic.Int64
	bytes   atomic.Int64 // bytes that were read
	mu      sync.Mutex
	ready   map[page]time.Time

	serial atomic.Bool // the disk serves one read at a time instead
	freeAt time.Time
}

type page struct {
	file   string
	number int64
}

type slowFile struct {
	vfs.File
	fs   *slowFS
	name string
}

func (s *slowFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return slowFile{f, s, name}, nil
}

// request returns how long it takes until the bytes are cached.
func (f slowFile) request(offset, length int64) (wait time.Duration) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	latency := time.Duration(f.fs.latency.Load())
	readyAt := time.Now().Add(latency)
	if f.fs.serial.Load() && time.Until(f.fs.freeAt) > 0 {
		readyAt = f.fs.freeAt.Add(latency)
	}
	for p := (page{f.name, offset >> 12}); latency > 0 && p.number<<12 < offset+length; p.number++ {
		if f.fs.ready[p].IsZero() {
			f.fs.ready[p], f.fs.freeAt = readyAt, readyAt
		}
		wait = max(wait, time.Until(f.fs.ready[p]))
	}
	return wait
}

func (f slowFile) ReadAt(b []byte, offset int64) (int, error) {
	f.fs.bytes.Add(int64(len(b)))
	<-time.After(f.request(offset, int64(len(b))))
	return f.File.ReadAt(b, offset)
}

// coldNode is one node whose keys are only on its disk, except for hotKey.
type coldNode struct {
	*member
	cluster *virtual
	cl      *client.Client
	disk    *slowFS
}

const coldKeys = 1500

var hotKey = []byte("hot")

func coldKey(i int) []byte { return fmt.Appendf(nil, "cold/%04d", i*7%coldKeys) }

func withColdNode(t *testing.T, partitions uint32, valueBytes int, test func(*testing.T, *coldNode)) {
	bubble.Run(t, func(t *testing.T) {
		v, disk := unstartedVirtual(t), &slowFS{FS: vfs.NewMem(), ready: map[page]time.Time{}}
		v.disk = func(m *member) (store.Store, error) {
			return store.New("n", store.Options{FS: disk, Node: m.id, SegmentBytes: 256 << 10, MemTableBytes: 8 << 20})
		}
		v.startAll(1, ring.Settings{Partitions: partitions, Replicas: 1, MinInSync: 1})
		c := &coldNode{member: v.members[0], cluster: v, cl: v.client(), disk: disk}
		ops, random := make([]client.Op, coldKeys), rand.NewChaCha8([32]byte{})
		for i := range ops {
			ops[i] = client.Op{Key: coldKey(i), Value: make([]byte, valueBytes)}
			_, err := random.Read(ops[i].Value)
			require.NoError(t, err)
		}
		results := c.cl.Batch(t.Context(), ops)
		for i := range results {
			require.NoError(t, results[i].Err)
		}
		v.stop(c.member)
		v.start(c.member)
		_, err := c.cl.Put(t.Context(), hotKey, nil)
		require.NoError(t, err)
		<-time.After(time.Second) // the first search for expired keys ends
		require.False(t, c.node.diskReads.disk.Cold())
		disk.latency.Store(int64(readTakes))
		defer disk.latency.Store(0)
		for i := coldKeys - 1; !c.node.diskReads.likelyToWait(); i-- {
			require.Greater(t, i, coldKeys-30, "a few misses make the disk cold")
			_, err := c.cl.Get(t.Context(), coldKey(i))
			require.NoError(t, err)
		}
		test(t, c)
	})
}

// inReads returns the time that f takes, in reads of the disk.
func inReads(f func()) float64 {
	began := time.Now()
	f()
	return float64(time.Since(began)) / float64(readTakes)
}

func TestVirtualNoRequestWaitsForAnothersRead(t *testing.T) {
	slowtest.Mark(t)
	for name, op := range map[string]client.Op{
		"get":         {Kind: client.OpGet},
		"condition":   {Options: []client.Option{client.IfVersion(1 << 40)}},
		"delete":      {Kind: client.OpDelete},
		"increment":   {Kind: client.OpIncr},
		"touch":       {Kind: client.OpTouch},
		"large value": {Kind: client.OpGet, Delta: 4000},
	} {
		t.Run(name, func(t *testing.T) {
			withColdNode(t, 4, max(1500, int(op.Delta)), func(t *testing.T, c *coldNode) {
				ops := make([]client.Op, 64)
				for i := range ops {
					ops[i] = op
					ops[i].Key = coldKey(i)
				}
				var hot sync.WaitGroup
				hot.Go(func() {
					<-time.After(readTakes / 4)
					assert.Greater(t, c.node.diskReads.waitingReads(), len(ops)/2)
					assert.Zero(t, inReads(func() {
						_, err := c.cl.Get(t.Context(), hotKey)
						assert.NoError(t, err)
					}))
				})
				var results []client.OpResult
				assert.Less(t, inReads(func() { results = c.cl.Batch(t.Context(), ops) }), 5.)
				hot.Wait()
				for i := range results {
					require.Contains(t, []kringv1.ErrorCode{0, kverr.PreconditionFailed, kverr.NotANumber}, kverr.CodeOf(results[i].Err))
				}
			})
		})
	}
}

func TestVirtualKeysOfATransactionAreReadTogether(t *testing.T) {
	withColdNode(t, 2, 1500, func(t *testing.T, c *coldNode) {
		ops := make([]client.Op, 50)
		for i := range ops {
			ops[i] = client.Op{Kind: client.OpGet, Key: coldKey(i)}
		}
		misses := c.store.Stats().CacheMisses
		require.Less(t, inReads(func() {
			_, err := c.cl.Atomic(t.Context(), ops)
			require.NoError(t, err)
		}), 8.)
		require.EqualValues(t, len(ops), c.store.Stats().CacheMisses-misses, "each key is read once")
	})
}

func TestVirtualLongJobsReadAhead(t *testing.T) {
	slowtest.Mark(t)
	export := func(t *testing.T, c *coldNode) (keys int) {
		for item, err := range c.cl.Scan(t.Context(), client.Range{Prefix: []byte("cold/"), Values: true}) {
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("cold/%04d", keys), string(item.Key))
			require.Len(t, item.Value, int(item.Size))
			keys++
		}
		return keys
	}
	count := func(t *testing.T, c *coldNode) int {
		keys, err := c.cl.CountKeys(t.Context(), client.Range{Prefix: []byte("cold/")})
		require.NoError(t, err)
		return int(keys)
	}
	snapshot := func(t *testing.T, c *coldNode) int {
		s, err := c.store.Snapshot(0)
		require.NoError(t, err)
		items, err := s.Next(nil, 1<<30)
		require.NoError(t, err)
		require.NoError(t, s.Close())
		return len(items) - 1
	}
	for name, job := range map[string]struct {
		partitions uint32
		valueBytes int
		run        func(*testing.T, *coldNode) int
	}{
		"export": {160, 1500, export}, "export of large values": {4, 5000, export},
		"count": {160, 1500, count}, "snapshot of large values": {1, 5000, snapshot},
	} {
		t.Run(name, func(t *testing.T) {
			withColdNode(t, job.partitions, job.valueBytes, func(t *testing.T, c *coldNode) {
				require.Less(t, inReads(func() { require.Equal(t, coldKeys, job.run(t, c)) }), coldKeys/12.)
			})
		})
	}
}

// TestVirtualStreamOfASlowDiskBeginsAtOnce has values that are read with their keys, and larger ones that are read
// later.
func TestVirtualStreamOfASlowDiskBeginsAtOnce(t *testing.T) {
	for _, valueBytes := range []int{3000, 5000} {
		withColdNode(t, 8, valueBytes, func(t *testing.T, c *coldNode) {
			c.cluster.clientTimeout = 5 * time.Second // that of a gateway
			c.cl = c.cluster.client()
			c.disk.serial.Store(true)
			c.disk.latency.Store(int64(time.Second / 100))
			began, keys := time.Now(), 0
			for item, err := range c.cl.Scan(t.Context(), client.Range{Prefix: []byte("cold/"), Values: true}) {
				require.NoError(t, err)
				require.True(t, keys > 0 || time.Since(began) < 2500*time.Millisecond, time.Since(began))
				require.Equal(t, fmt.Sprintf("cold/%04d", keys), string(item.Key))
				require.Len(t, item.Value, valueBytes)
				keys++
			}
			require.Equal(t, coldKeys, keys)
			require.Less(t, time.Since(began), 2*coldKeys*time.Second/100, "the stream has the pace of the disk")
		})
	}
}

func TestVirtualOverloadedDiskRefusesEarly(t *testing.T) {
	withColdNode(t, 1, 1500, func(t *testing.T, c *coldNode) {
		get := func(key []byte) kringv1.ErrorCode {
			epoch := uint64(c.node.table.Load().Partitions[0].Epoch)
			resp, err := c.node.Single(context.Background(), &kringv1.Request{Op: kringv1.Op_OP_GET, Key: key, Epoch: epoch})
			assert.NoError(t, err)
			return resp.GetCode()
		}
		concerns := func() []*kringv1.Concern {
			reads, req := c.node.diskReads, new(kringv1.HeartbeatRequest)
			own := &diskReads{disk: reads.disk, requestPool: reads.requestPool}
			for range diskBoundSamples {
				req.Concerns = nil
				own.addToHeartbeat(req)
			}
			return req.Concerns
		}
		c.disk.latency.Store(int64(time.Second))
		var callers sync.WaitGroup
		for i := range 400 {
			callers.Go(func() { get(coldKey(i)) })
		}
		<-time.After(maxDiskQueueDelay + readTakes)
		assert.Zero(t, inReads(func() {
			assert.Equal(t, kverr.Busy, get(coldKey(500)))
			assert.Zero(t, get(hotKey))
		}))
		found := concerns()
		c.disk.latency.Store(int64(readTakes))
		callers.Wait()
		require.Len(t, found, 1)
		require.EqualValues(t, concern.DiskBound, found[0].GetKind())
		require.Zero(t, get(coldKey(500)))
		require.Empty(t, concerns())
	})
}

func TestVirtualTooManyColdListingsAreBusy(t *testing.T) {
	withColdNode(t, 160, 1500, func(t *testing.T, c *coldNode) {
		list := func() (err error) {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			for _, failure := range c.cl.Scan(ctx, client.Range{Start: []byte("cold/1"), Limit: 1}) {
				err = failure
			}
			return err
		}
		began := time.Now()
		behindAnother := c.node.diskReads.disk.Listings.Do(nil, began.Add(time.Minute), list)
		require.Equal(t, kverr.Busy, kverr.CodeOf(behindAnother))
		require.Less(t, time.Since(began), 3*time.Second)
		require.NoError(t, list())
	})
}

func TestVirtualWatchWaitsForABusyDisk(t *testing.T) {
	withColdNode(t, 160, 1500, func(t *testing.T, c *coldNode) {
		var other sync.WaitGroup
		defer other.Wait()
		other.Go(func() {
			listing := func() error { <-time.After(4 * time.Second); return nil }
			assert.NoError(t, c.node.diskReads.disk.Listings.Do(nil, time.Now().Add(time.Minute), listing))
		})
		keys := client.Range{Prefix: []byte("cold/000")}
		for change, err := range c.cl.Watch(t.Context(), keys, client.WatchOptions{Initial: true}) {
			require.NoError(t, err)
			if change.Kind == client.ChangeSynced {
				return
			}
		}
	})
}

func TestVirtualColdReadStopsAtItsLimit(t *testing.T) {
	slowtest.Mark(t)
	withColdNode(t, 1, 1500, func(t *testing.T, c *coldNode) {
		const fitting = 4
		value, ops := make([]byte, replica.MaxReadBytes/fitting), make([]client.Op, 2*fitting)
		for i := range ops {
			ops[i] = client.Op{Kind: client.OpGet, Key: fmt.Append(nil, "large/", i)}
			_, err := c.cl.Put(t.Context(), ops[i].Key, value)
			require.NoError(t, err)
		}
		before := c.disk.bytes.Load()
		_, err := c.cl.Atomic(t.Context(), ops)
		require.Equal(t, kverr.ValueTooLarge, kverr.CodeOf(err))
		const attempts = 2 // the client asks again on its stream for large values
		require.Less(t, int(c.disk.bytes.Load()-before), (attempts*fitting+1)*len(value))
		_, err = c.cl.Atomic(t.Context(), ops[:fitting])
		require.NoError(t, err)
	})
}
