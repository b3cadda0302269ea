package store_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

// pass lets virtual time pass, and waits until the store is idle.
func pass(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // virtual time
	synctest.Wait()
}

// meteredFS counts the bytes that are written to tables, and can delay their reads.
type meteredFS struct {
	vfs.FS
	written, readTime atomic.Int64
}

func (m *meteredFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40}, nil
}

func (m *meteredFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := m.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return file, err
	}
	return meteredFile{file, m}, nil
}

func (m *meteredFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := m.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return file, err
	}
	return meteredFile{file, m}, nil
}

type meteredFile struct {
	vfs.File
	fs *meteredFS
}

func (f meteredFile) Write(b []byte) (int, error) {
	f.fs.written.Add(int64(len(b)))
	return f.File.Write(b)
}

func (f meteredFile) ReadAt(b []byte, offset int64) (int, error) {
	time.Sleep(time.Duration(f.fs.readTime.Load())) //nolint:forbidigo // virtual time
	return f.File.ReadAt(b, offset)
}

var costPartitions = []ring.PartitionID{0, 1, 2, 3, 4, 5, 6, 7}

// metered is a store on virtual time. Each flush drops its old log.
type metered struct {
	*storetest.Handle
	t      *testing.T
	fs     *meteredFS
	seqs   map[ring.PartitionID]uint64
	logged int64 // bytes
}

func newMetered(t *testing.T) *metered {
	m := &metered{t: t, fs: &meteredFS{FS: vfs.NewMem()}, seqs: map[ring.PartitionID]uint64{}}
	m.open()
	t.Cleanup(func() { require.NoError(t, m.Close()) })
	require.NoError(t, m.SetSettings(withValueFiles))
	return m
}

func (m *metered) open() {
	s, err := store.New("node", store.Options{
		FS: m.fs, SegmentBytes: 256 << 10, RetainBytes: 1, RetainFor: 24 * time.Hour, ValueCacheBytes: -1,
	})
	require.NoError(m.t, err)
	m.Handle = storetest.NewHandle(m.t, s)
}

func (m *metered) restart() {
	require.NoError(m.t, m.Close())
	m.open()
}

// write applies an entry for each of count numbers. The changes get a put of the key that has this format.
func (m *metered) write(format string, from, count int, changes ...func(int, *entry.Entry)) {
	entries := map[ring.PartitionID][]*entry.Entry{}
	for i := from; i < from+count; i++ {
		p := costPartitions[i%len(costPartitions)]
		m.seqs[p]++
		e := storetest.Put(m.seqs[p], 1, fmt.Sprintf(format, i), "v")
		e.HybridTime = nowMillis() << 16
		for _, change := range changes {
			change(i, e)
		}
		entries[p], m.logged = append(entries[p], e), m.logged+int64(e.EncodedBytes())
	}
	for p, its := range entries {
		m.Write(p, its...)
	}
}

func nowMillis() uint64 { return uint64(time.Now().UnixMilli()) }

func sized(bytes int) func(int, *entry.Entry) {
	return func(i int, e *entry.Entry) { e.Value = []byte(storetest.Noise(e.Seq<<20+uint64(i), bytes)) }
}

// padded adds bytes that compress. So a small store has an index of two levels, as a large one has.
func padded(_ int, e *entry.Entry) { e.Value = append(e.Value, make([]byte, 1400)...) }

func withAnswer(i int, e *entry.Entry) {
	e.Idempotency = &entry.Idempotency{Key: fmt.Append(nil, i), Hash: []byte("12345678")}
}

// compact puts all data into the lowest level, and returns its size.
func (m *metered) compact() int64 {
	m.settle()
	require.NoError(m.t, store.CompactAll(m.Store))
	return m.settle()
}

// settle gives the cleanups time, and returns the size of the data.
func (m *metered) settle() int64 {
	pass(30 * time.Minute)
	return int64(m.Stats().DataBytes)
}

// list lists some keys of a prefix that ends with a slash. It returns the pieces of work that this has taken.
func (m *metered) list(prefix string, keys int, reverse bool) (pieces int) {
	found, err := m.Store.Scan(costPartitions, store.ScanRange{
		From: []byte(prefix + "/"), To: []byte(prefix + "0"), Keys: keys, Bytes: 1 << 20, Reverse: reverse,
		Pause: func() error { pieces++; return nil },
	})
	require.NoError(m.t, err)
	require.Len(m.t, found.Keys, keys)
	return pieces
}

// expire does what a node does with expired keys, and returns their number.
func (m *metered) expire() (count int) {
	for _, p := range costPartitions {
		for next := uint64(1); next != 0 && next <= nowMillis(); {
			due, then, err := m.Expired(p, nowMillis(), 128)
			require.NoError(m.t, err)
			entries := make([]*entry.Entry, len(due))
			for i, e := range due {
				m.seqs[p]++
				entries[i] = &entry.Entry{Op: entry.OpDelete, Seq: m.seqs[p], Epoch: 1, Key: e.Key}
			}
			m.Write(p, entries...)
			count, next = count+len(due), then
		}
	}
	return count
}

func (m *metered) answers(count int) (found int) {
	for i := range count {
		_, ok, err := m.Answer(costPartitions[i%len(costPartitions)], fmt.Append(nil, i))
		require.NoError(m.t, err)
		if ok {
			found++
		}
	}
	return found
}

var costPatterns = map[string]func(m *metered){
	"sessions": func(m *metered) {
		for range 4 {
			m.write("sessions/%08d", 0, 3000, sized(500), expiringAt(nowMillis()+15_000))
			pass(10 * time.Second)
			require.Zero(m.t, m.expire())
		}
		require.NoError(m.t, m.Flush())
		pass(10 * time.Second)
		require.Equal(m.t, 3000, m.expire())
	},
	"counters": func(m *metered) {
		for range 200 {
			m.write("counters/%08d", 0, 100)
			m.list("counters", 100, false)
			synctest.Wait()
		}
	},
	"time-ordered keys": func(m *metered) {
		m.write("events/%08d", 0, 1000, sized(300))
		for oldest := 0; oldest < 15_000; oldest += 500 {
			m.write("events/%08d", oldest+1000, 500, sized(300))
			m.write("events/%08d", oldest, 500, asDelete)
			m.list("events", 10, true)
			m.list("events", 10, false)
		}
	},
	"idempotency keys": func(m *metered) {
		m.write("orders/%08d", 0, 5000, sized(1800), withAnswer)
		m.write("orders/%08d", 0, 5000, asDelete)
		m.settle()
		assert.Zero(m.t, m.answers(5000))
	},
	"large values": func(m *metered) {
		m.write("files/%08d", 0, 1000, sized(8000))
		m.write("files/%08d", 0, 1000, asDelete)
	},
}

// TestCostOfPatterns runs each pattern beside keys that never change, and beside ten times as many. After every
// second flush, Pebble itself rewrites its first level, which is all of so small a store. A pattern with several flushes
// therefore writes some megabytes, as it would between real flushes.
func TestCostOfPatterns(t *testing.T) {
	slowtest.Mark(t)
	for name, pattern := range costPatterns {
		t.Run(name, func(t *testing.T) { compareCosts(t, pattern) })
	}
}

func compareCosts(t *testing.T, pattern func(*metered)) {
	var written, blocks [2]int64
	for i, keys := range []int{600, 6000} {
		synctest.Test(t, func(t *testing.T) {
			m := newMetered(t)
			m.write("users/%08d", 0, keys, sized(500), padded)
			m.compact()
			written[i], blocks[i] = -m.fs.written.Load()-m.logged, -store.BlockReads(m.Store)
			pattern(m)
			blocks[i] += store.BlockReads(m.Store)
			size := m.settle()
			written[i] += m.fs.written.Load() + m.logged
			live := m.compact()
			t.Logf("%d keys: %d bytes written, %d blocks read, %d bytes for %d", keys, written[i], blocks[i], size, live)
			assert.Less(t, size, live*2, "garbage remains")
			assert.Less(t, live, int64(keys*750+512<<10), "records remain")
		})
	}
	assert.LessOrEqual(t, written[1], 2*written[0], "bytes written")
	assert.LessOrEqual(t, blocks[1], 2*blocks[0], "blocks read")
}

func TestSpaceOfLargeValuesAmongTinyKeysReturns(t *testing.T) {
	for name, change := range map[string]func(int, *entry.Entry){"deleted": asDelete, "shrunk": asPut} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMetered(t)
				m.write("%08d", 0, 20_000)
				tiny := m.compact()
				m.write("%07d0/large", 0, 2000, sized(1800))
				m.compact()
				m.write("%07d0/large", 0, 2000, change)
				require.Less(t, m.settle(), tiny*5/4)
			})
		})
	}
}

func TestTinyKeysAmongLargeValuesAreWorthNoRewrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMetered(t)
		m.write("%08d", 0, 3000, sized(1800))
		m.write("%08d/tiny", 0, 3000)
		size, before := m.compact(), m.fs.written.Load()
		m.write("%08d/tiny", 0, 3000, asDelete)
		m.settle()
		require.Less(t, m.fs.written.Load()-before, size/10)
	})
}

// A reverse listing steps over all versions of a key.
func TestWastedStepsPayForOneCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMetered(t)
		m.write("users/%08d", 0, 1000, sized(1000))
		size, before := m.compact(), m.fs.written.Load()
		for round := range 170 {
			m.write("counters/%08d", 0, 100)
			m.list("counters", 100, true)
			synctest.Wait()
			require.True(t, round > 100 || m.fs.written.Load() == before, "a compaction in round %d", round)
		}
		require.InEpsilon(t, size, m.fs.written.Load()-before, 0.5)
	})
}

func TestAnswersOfALastBurstGo(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := newMetered(t)
			m.write("%08d", 0, 3000, withAnswer)
			if restarts {
				m.restart()
			}
			pass(entry.AnswersKeptMillis * time.Millisecond)
			require.Equal(t, 3000, m.answers(3000))
			pass(3 * time.Minute)
			require.Zero(t, m.answers(3000))
		})
	}
}

const coldRead = 4 * time.Millisecond

// cool empties the caches, and makes each read of a table take coldRead.
func (m *metered) cool() {
	require.NoError(m.t, m.Flush())
	require.NoError(m.t, store.CompactAll(m.Store))
	m.restart()
	m.fs.readTime.Store(int64(coldRead))
	m.t.Cleanup(func() { m.fs.readTime.Store(0); pass(time.Minute) })
}

// The requests return one by one while the sweeper reads their old answers.
func TestSweepSparesReplacedAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 2000
		m := newMetered(t)
		m.write("%08d", 0, count, withAnswer)
		pass(9 * time.Minute)
		m.cool()
		pass(2 * time.Minute)
		for i := 0; i < count/2; i += 10 {
			began := time.Now()
			m.write("%08d", i, 10, withAnswer)
			require.Less(t, time.Since(began), coldRead, "an apply has waited for the disk")
			pass(coldRead / 2)
		}
		pass(2 * time.Minute)
		require.Equal(t, count/2, m.answers(count/2))
		require.Equal(t, count/2, m.answers(count))
		m.settle()
		require.Zero(t, m.answers(count))
	})
}

func TestExpiryReadsColdKeysConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 1024
		m := newMetered(t)
		m.write("%08d", 0, keys, expiringAt(1))
		for _, neighbour := range "abc" { // so each key has a block of its own
			m.write("%08d"+string(neighbour), 0, keys, sized(1800))
		}
		m.cool()
		began := time.Now()
		require.Equal(t, keys, m.expire())
		require.Less(t, time.Since(began), keys*coldRead/3)
	})
}
