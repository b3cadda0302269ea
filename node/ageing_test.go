package node

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// The constant live data of TestVirtualAgeing.
const (
	agedPartitions = 4
	agedDocuments  = 600 // every tenth has a large value
	agedSessions   = 500
	agedQueue      = 50 // jobs
	agedAccounts   = 8
	agedJobs       = 600 // pass through the queue in an age
	agedRequests   = 200 // idempotent ones, in an age
	agedReads      = 50  // reads of each kind, in a measurement
)

// stepsOfTable is what one more table adds to a read of one partition. Flushes come at random times, so at any age the last one of each
// node may have left a table that no compaction has taken yet.
const stepsOfTable = 2

// countingFS counts the reads of tables. Without a block cache, each is a step of a request to another block.
type countingFS struct {
	vfs.FS
	reads *atomic.Int64
}

func (f countingFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return file, err
	}
	return countingFile{file, f.reads}, nil
}

type countingFile struct {
	vfs.File
	reads *atomic.Int64
}

func (f countingFile) ReadAt(b []byte, offset int64) (int, error) {
	f.reads.Add(1)
	return f.File.ReadAt(b, offset)
}

// agedStore dates the answers of each age so that the next age finds them too old. The heartbeats of ten real minutes would take most of
// the test's time.
type agedStore struct {
	store.Store
	age *atomic.Int64
}

func (s agedStore) Apply(batch []store.Applied) error {
	batch = slices.Clone(batch)
	for i := range batch {
		batch[i].Millis = uint64(s.age.Load()+1) * (entry.AnswersKeptMillis + 1)
	}
	return s.Store.Apply(batch)
}

// ageing is a cluster whose live data stays the same while its history grows.
type ageing struct {
	*virtual
	t     *testing.T
	cl    *client.Client
	reads atomic.Int64
	age   atomic.Int64
}

// TestVirtualAgeing compares a cluster after one age of writes with the same cluster after ten. Costs must follow the live data.
func TestVirtualAgeing(t *testing.T) {
	slowtest.Mark(t)
	bubble.Run(t, func(t *testing.T) {
		a := &ageing{virtual: unstartedVirtual(t), t: t}
		a.disk = func(m *member) (store.Store, error) {
			if a.disks[m.id] == nil {
				a.disks[m.id] = vfs.NewMem()
			}
			s, err := store.New(string(m.id), store.Options{
				FS: countingFS{a.disks[m.id], &a.reads}, Node: m.id, SegmentBytes: 64 << 10, MemTableBytes: 256 << 10, FlushBytes: 256 << 10,
				CacheBytes: 1, ValueCacheBytes: -1, FlushEvery: 4 * time.Second, RetainFor: time.Second, ReclaimAfter: 2 * time.Second,
			})
			if err != nil {
				return nil, err
			}
			return agedStore{s, &a.age}, nil
		}
		a.startAll(3, ring.Settings{Partitions: agedPartitions, Replicas: 3, MinInSync: 2})
		a.healthy()
		a.cl = a.client()
		a.each(agedQueue, func(i int) error { return a.put(jobKey(i), noise(100)) })
		a.live()
		first := a.measure()
		for a.age.Load() < 10 {
			a.live()
		}
		for name, figure := range a.measure() {
			t.Logf("%s: %d, then %d", name, first[name], figure)
			most := 1.2 * float64(first[name])
			if strings.HasPrefix(name, "steps") {
				partitions := int64(1)
				if strings.HasSuffix(name, "listing") {
					partitions = agedPartitions
				}
				most = max(most, float64(first[name]+stepsOfTable*partitions*agedReads))
			}
			assert.LessOrEqual(t, float64(figure), most, name)
		}
	})
}

func noise(length int) []byte {
	b := make([]byte, length)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return b
}

func jobKey(i int) []byte      { return fmt.Appendf(nil, "{jobs}%08d", i) }
func documentKey(i int) []byte { return fmt.Appendf(nil, "document/%04d", i) }

// sessionKey is long and does not compress, as real session IDs.
func sessionKey(i int) []byte {
	r := rand.New(rand.NewPCG(uint64(i), 1))
	return fmt.Appendf(nil, "session/%016x%016x%016x%016x", r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64())
}

func (a *ageing) put(key, value []byte, options ...client.Option) error {
	_, err := a.cl.Put(a.t.Context(), key, value, options...)
	return err
}

// each calls f for some numbers, many at a time.
func (a *ageing) each(count int, f func(i int) error) {
	const workers = 50
	var group sync.WaitGroup
	for w := range workers {
		group.Go(func() {
			for i := w; i < count; i += workers {
				assert.NoError(a.t, f(i))
			}
		})
	}
	group.Wait()
	require.False(a.t, a.t.Failed())
}

// live runs one age of writes.
func (a *ageing) live() {
	ctx, age := a.t.Context(), int(a.age.Load())
	a.each(agedDocuments, func(i int) error {
		if i%3 == 0 {
			if _, err := a.cl.Delete(ctx, documentKey(i)); err != nil {
				return err
			}
		}
		if i%10 == 0 {
			return a.put(documentKey(i), noise(4000))
		}
		return a.put(documentKey(i), noise(1000))
	})
	for range 3 {
		a.each(agedSessions, func(i int) error { return a.put(sessionKey(i), []byte("cart"), client.TTL(30*24*time.Hour)) })
		a.pass(time.Millisecond)
	}
	a.each(agedJobs, func(i int) error {
		next := age*agedJobs + i
		if err := a.put(jobKey(next+agedQueue), noise(100)); err != nil {
			return err
		}
		_, err := a.cl.Delete(ctx, jobKey(next))
		return err
	})
	a.each(agedRequests, func(i int) error {
		if err := a.put(fmt.Appendf(nil, "cache/%d/%d", age, i), noise(100), client.TTL(time.Second)); err != nil {
			return err
		}
		return a.put([]byte("{orders}last"), noise(10), client.Once(fmt.Sprint(age, "/", i)))
	})
	for i := range 20 {
		_, err := a.cl.Atomic(ctx, puts("balance", fmt.Append(nil, "account/", i%agedAccounts), fmt.Append(nil, "account/", (i+1)%agedAccounts)))
		require.NoError(a.t, err)
	}
	a.rejoin(a.members[1])
	a.pass(20 * time.Second) // the stores clean up
	a.age.Add(1)
}

// rejoin makes a node miss some writes and join its partitions again. The node keeps its disk, and so its age.
func (a *ageing) rejoin(m *member) {
	a.stop(m)
	a.each(100, func(i int) error { return a.put(sessionKey(i), []byte("cart"), client.TTL(30*24*time.Hour)) })
	a.start(m)
	a.healthy()
}

// measure returns the figures that must not grow.
func (a *ageing) measure() map[string]int64 {
	ctx := a.t.Context()
	await.Until(a.t, "all copies agree", func() bool { return copiesAgreeOn(a.t, a.cl, agedPartitions) })
	figures := map[string]int64{}
	for id, disk := range a.disks {
		figures["bytes on disk"] += bytesBelow(a.t, disk, string(id)+"/data") + bytesBelow(a.t, disk, string(id)+"/log")
	}
	list := func(r client.Range) func(int) error {
		return func(int) error {
			for _, err := range a.cl.Scan(ctx, r) {
				if err != nil {
					return err
				}
			}
			return nil
		}
	}
	for name, read := range map[string]func(i int) error{
		"get":                func(i int) error { _, err := a.cl.Get(ctx, documentKey(i*7)); return err },
		"get of absent keys": func(i int) error { _, err := a.cl.Get(ctx, jobKey(i)); return unless(kverr.NotFound, err) },
		"head of the queue":  list(client.Range{Prefix: []byte("{jobs}"), Limit: 1}),
		"listing":            list(client.Range{Prefix: []byte("account/")}),
		"reverse listing":    list(client.Range{Prefix: []byte("document/"), Reverse: true, Limit: 5}),
		"count":              func(int) error { _, err := a.cl.CountKeys(ctx, client.Range{}); return err },
	} {
		before := a.reads.Load()
		for i := range agedReads {
			require.NoError(a.t, read(i))
		}
		figures["steps of "+name] = a.reads.Load() - before
	}
	runtime.GC()
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	figures["heap"] = int64(memory.HeapAlloc)
	return figures
}

func unless(code kverr.Code, err error) error {
	if kverr.CodeOf(err) == code {
		return nil
	}
	return err
}

func bytesBelow(t *testing.T, fs vfs.FS, path string) (size int64) {
	info, err := fs.Stat(path)
	require.NoError(t, err)
	if !info.IsDir() {
		return info.Size()
	}
	names, err := fs.List(path)
	require.NoError(t, err)
	for _, name := range names {
		size += bytesBelow(t, fs, fs.PathJoin(path, name))
	}
	return size
}
