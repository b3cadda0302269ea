package store_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/internal/account"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

var withValueFiles = ring.Settings{ClusterID: "c", Partitions: 16, Replicas: 1, MinInSync: 1,
	Level: clusterlevel.ValueFiles}

const (
	largeBytes = 4 << 10
	valuesDir  = "node/data/values"
)

// large is a store with large values in partition 5, and what it must contain.
type large struct {
	*storetest.Handle
	t    *testing.T
	fs   vfs.FS
	seq  uint64
	want map[string]string
}

// largeOptions let each flush drop all old segments of the log.
func largeOptions(fs vfs.FS) store.Options {
	options := storetest.Small()
	options.FS, options.SegmentBytes, options.RetainFor, options.RetainBytes = fs, 64<<10, 1, 1
	return options
}

func newLarge(t *testing.T, options store.Options) *large {
	t.Helper()
	l := &large{t: t, fs: options.FS, want: make(map[string]string)}
	l.open(options)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	require.NoError(t, l.SetSettings(withValueFiles))
	return l
}

func (l *large) open(options store.Options) {
	s, err := store.New("node", options)
	require.NoError(l.t, err)
	l.Handle = storetest.NewHandle(l.t, s)
}

func largeKey(i int) string { return fmt.Sprintf("key-%04d", i) }

func (l *large) put(key, value string) {
	l.seq++
	l.Write(5, storetest.Put(l.seq, 1, key, value))
	l.want[key] = value
}

// fill writes every step-th of the first n keys, and flushes.
func (l *large) fill(n, step int) {
	for i := 0; i < n; i += step {
		l.put(largeKey(i), storetest.Noise(l.seq, largeBytes))
	}
	require.NoError(l.t, l.Flush())
}

// shrink replaces nine in ten of the first n values by a short one, and flushes.
func (l *large) shrink(n int) {
	for i := range n {
		if i%10 != 0 {
			l.put(largeKey(i), "")
		}
	}
	require.NoError(l.t, l.Flush())
}

func (l *large) requireAll(s store.Store, p ring.PartitionID) {
	l.t.Helper()
	for key, want := range l.want {
		v, ok, err := s.Get(p, []byte(key))
		require.NoError(l.t, err)
		require.True(l.t, ok && want == string(v.Value), key)
	}
}

// fileBytes returns the size of the files in dir. A file may be removed meanwhile.
func fileBytes(t *testing.T, fs vfs.FS, dir, suffix string) (bytes int64) {
	for _, name := range list(t, fs, dir, suffix) {
		if info, err := fs.Stat(name); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

func (l *large) valueBytes() int64 { return store.ValueFileBytes(l.Store) }

func TestValuesWaitForTheLevel(t *testing.T) {
	fs := vfs.NewMem()
	l := &large{t: t, fs: fs, want: make(map[string]string)}
	l.open(largeOptions(fs))
	below := withValueFiles
	below.Level--
	require.NoError(t, l.SetSettings(below))
	l.fill(50, 1)
	_, err := fs.Stat(valuesDir)
	require.Error(t, err, "older releases must be able to open the directory")
	// A compaction may replace the tables during one count.
	await.Until(t, "the tables hold the values", func() bool { return fileBytes(t, fs, "node/data", ".sst") > 50*largeBytes })

	require.NoError(t, l.SetSettings(withValueFiles))
	l.fill(100, 2)
	require.NotEmpty(t, list(t, fs, valuesDir, ".val"))
	require.Error(t, fs.Remove(list(t, fs, "node/data", "newer-release")[0]), "this is where older releases stop")
	require.NoError(t, l.Close())
	l.open(largeOptions(fs))
	l.requireAll(l, 5)
	require.NoError(t, l.Close())
}

// countingFS counts the bytes that are read from files with values, and all that are written.
type countingFS struct {
	vfs.FS
	read, written atomic.Int64
	spanned       atomic.Int64 // bytes of the reads that cover more than four large values
	created       atomic.Int64 // segments of the log
}

type countingFile struct {
	vfs.File
	fs *countingFS
}

func (c *countingFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := c.FS.Open(name, o...)
	if err != nil || strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return countingFile{f, c}, nil
}

func (c *countingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.Contains(name, "/log/") {
		c.created.Add(1)
	}
	f, err := c.FS.Create(name, category)
	return countingFile{f, c}, err
}

func (c *countingFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := c.FS.OpenReadWrite(name, category, o...)
	return countingFile{f, c}, err
}

func (f countingFile) ReadAt(b []byte, offset int64) (int, error) {
	f.fs.read.Add(int64(len(b)))
	if len(b) > 4*largeBytes {
		f.fs.spanned.Add(int64(len(b)))
	}
	return f.File.ReadAt(b, offset)
}

func (f countingFile) Write(b []byte) (int, error) {
	f.fs.written.Add(int64(len(b)))
	return f.File.Write(b)
}

func (f countingFile) WriteAt(b []byte, offset int64) (int, error) {
	f.fs.written.Add(int64(len(b)))
	return f.File.WriteAt(b, offset)
}

// TestLargeValuesAreWrittenOnce runs on virtual time, where the log is always busy. At a low rate it also writes zeros.
func TestLargeValuesAreWrittenOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count, size = 200, 30 << 10
		fs := &countingFS{FS: vfs.NewMem()}
		l := newLarge(t, largeOptions(fs))
		synctest.Wait()
		before := fs.written.Load()
		for i := range count {
			l.put(largeKey(i), storetest.Noise(l.seq, size))
		}
		require.NoError(t, l.Flush())
		require.NoError(t, store.Collect(l.Store))
		require.Less(t, float64(fs.written.Load()-before), count*(1.1*size+2048),
			"the log pads each write by half a page on average")
		l.requireAll(l, 5)
	})
}

func TestOnlyReadsOfValuesReadValueFiles(t *testing.T) {
	fs := &countingFS{FS: vfs.NewMem()}
	l := newLarge(t, largeOptions(fs))
	l.fill(50, 1)
	expiring := storetest.Put(l.seq+1, 1, "expiring", storetest.Noise(0, largeBytes))
	expiring.Attributes.ExpiresMillis = 5
	l.Write(5, expiring)
	require.NoError(t, l.Flush())
	require.NoError(t, store.Collect(l.Store)) // it samples each file once
	before := fs.read.Load()

	scanner := l.Store
	listed, err := scanner.Scan([]ring.PartitionID{5}, store.ScanRange{Keys: 100, Bytes: 1 << 20})
	require.NoError(t, err)
	require.Len(t, listed.Keys, 51)
	require.Equal(t, largeBytes, listed.Keys[7].Size)
	counted, err := scanner.Scan([]ring.PartitionID{5}, store.ScanRange{Count: true})
	require.NoError(t, err)
	require.EqualValues(t, 51, counted.Count)
	_, length, ok, err := l.Head(5, []byte(largeKey(3)))
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, largeBytes, length)
	due, _, err := l.Expired(5, 10, 10)
	require.NoError(t, err)
	require.Len(t, due, 1)
	require.Equal(t, before, fs.read.Load())

	listed, err = scanner.Scan([]ring.PartitionID{5}, store.ScanRange{From: []byte("key"), Keys: 100, Bytes: 1 << 20, Values: true})
	require.NoError(t, err)
	for _, k := range listed.Keys {
		require.Equal(t, l.want[string(k.Key)], string(k.Value.Value))
	}
	require.EqualValues(t, 50*largeBytes, fs.read.Load()-before)
	walked := 0
	require.NoError(t, l.Store.Walk(5, []byte("key"), func(key []byte, v *store.Value) bool {
		walked++
		return l.want[string(key)] == string(v.Value)
	}))
	require.Equal(t, 50, walked)
}

// TestCollectorFreesSpace lets the collector run automatically. The partition's size must follow, also over a restart.
func TestCollectorFreesSpace(t *testing.T) {
	const keys = 300
	for name, c := range map[string]struct {
		change func(*large)
		live   int64
	}{
		"overwritten": {func(l *large) { l.fill(keys, 2); l.fill(keys, 3) }, keys * largeBytes},
		"shrunk":      {func(l *large) { l.shrink(keys) }, keys / 10 * largeBytes},
	} {
		t.Run(name, func(t *testing.T) {
			options := largeOptions(vfs.NewMem())
			options.ReclaimAfter = time.Millisecond
			l := newLarge(t, options)
			l.fill(keys, 1)
			c.change(l)
			await.Until(t, "the garbage is gone", func() bool {
				return l.valueBytes() <= c.live*14/10 && int64(l.Size(5)) <= c.live*12/10
			})
			l.requireAll(l, 5)
			require.NoError(t, l.Close())
			l.open(options)
			require.GreaterOrEqual(t, int64(l.Size(5)), c.live)
			require.LessOrEqual(t, fileBytes(t, l.fs, valuesDir, ".val"), c.live*14/10+options.SegmentBytes)
			l.requireAll(l, 5)
		})
	}
}

// TestRewriteReadsManyValuesAtOnce matters for data that is not cached. It does not count the reads of single values, because each
// round in the background samples some.
func TestRewriteReadsManyValuesAtOnce(t *testing.T) {
	fs := &countingFS{FS: newQuotaFS(1 << 30)}
	l := newLarge(t, largeOptions(fs))
	l.fill(300, 1)
	before, held := fs.spanned.Load(), l.valueBytes()
	for i := 0; i < 300; i += 2 {
		l.put(largeKey(i), "")
	}
	require.NoError(t, l.Flush())
	require.NoError(t, store.Collect(l.Store))
	require.Less(t, l.valueBytes(), held*3/4)
	require.Greater(t, fs.spanned.Load()-before, held/2, "to free a quarter, it must read half of the files")
	l.requireAll(l, 5)
}

func TestCollectorCompresses(t *testing.T) {
	l := newLarge(t, largeOptions(vfs.NewMem()))
	for i := range 200 {
		l.put(largeKey(i), strings.Repeat(storetest.Noise(l.seq, largeBytes/8), 8))
	}
	require.NoError(t, l.Flush())
	before, err := l.Count(5)
	require.NoError(t, err)
	require.NoError(t, store.Collect(l.Store))
	require.Less(t, l.valueBytes(), int64(200*largeBytes/3))
	after, err := l.Count(5)
	require.NoError(t, err)
	require.Equal(t, before, after)
	l.requireAll(l, 5)
}

func installAll(t *testing.T, h *storetest.Handle, p ring.PartitionID, from store.Snapshot) {
	require.NoError(t, h.Await(h.Append([]entry.Record{storetest.Flip(p, storetest.Copy(t, h, p, from), from)})))
}

// TestSnapshotOutlivesItsFiles installs a snapshot whose values were replaced and collected after it was opened.
func TestSnapshotOutlivesItsFiles(t *testing.T) {
	l := newLarge(t, largeOptions(vfs.NewMem()))
	l.fill(100, 1)
	want, err := l.Count(5)
	require.NoError(t, err)
	snapshot, err := l.Snapshot(5)
	require.NoError(t, err)
	l.shrink(100)
	require.NoError(t, store.Collect(l.Store))

	inline := storetest.NewHandle(t, store.NewMemory(store.Options{Node: "n2"}))
	defer func() { require.NoError(t, inline.Close()) }()
	installAll(t, inline, 5, snapshot)
	held := l.valueBytes()
	require.NoError(t, snapshot.Close())
	require.NoError(t, store.Collect(l.Store))
	require.Less(t, l.valueBytes(), held/2)

	back, err := inline.Snapshot(5)
	require.NoError(t, err)
	installAll(t, l.Handle, 6, back)
	require.NoError(t, back.Close())
	require.InEpsilon(t, 100*largeBytes, l.Size(6), 0.1)
	for p, s := range map[ring.PartitionID]store.Store{5: inline, 6: l} {
		got, err := s.Count(p)
		require.NoError(t, err)
		require.Equal(t, want.Digest, got.Digest, "the digest does not depend on where values are")
	}
}

func TestDroppedPartitionFreesItsValues(t *testing.T) {
	l := newLarge(t, largeOptions(vfs.NewMem()))
	l.fill(100, 1)
	empty, err := l.Snapshot(9)
	require.NoError(t, err)
	installAll(t, l.Handle, 5, empty)
	require.NoError(t, empty.Close())
	require.NoError(t, l.Flush())
	require.NoError(t, store.Collect(l.Store))
	require.Zero(t, l.valueBytes())
	require.Less(t, l.Size(5), uint64(8<<10), "a block of Pebble")
}

// TestLogRecyclesValueFiles writes one large value to each segment. The log must not create a file for each.
func TestLogRecyclesValueFiles(t *testing.T) {
	const rounds, small = 20, 1 << 10
	fs := &countingFS{FS: newQuotaFS(1 << 30)}
	options := largeOptions(fs)
	l := newLarge(t, options)
	var before int64
	for round := range 2 * rounds {
		if round == rounds {
			before = fs.created.Load()
		}
		l.put("large", storetest.Noise(l.seq, largeBytes))
		for range options.SegmentBytes / small {
			l.put("small", storetest.Noise(0, small))
		}
		require.NoError(t, l.Flush())
		require.NoError(t, store.Collect(l.Store))
	}
	require.Less(t, fs.created.Load()-before, int64(rounds/2))
	require.NoError(t, l.Close())
	l.open(options)
	l.requireAll(l, 5)
}

// TestReadsDuringCollection reads keys whose values are moved again and again.
func TestReadsDuringCollection(t *testing.T) {
	options := largeOptions(vfs.NewMem())
	options.ValueCacheBytes = -1
	l := newLarge(t, options)
	var done atomic.Bool
	var others sync.WaitGroup
	defer others.Wait()
	defer done.Store(true)
	l.fill(60, 1)
	others.Go(func() {
		for i := 0; !done.Load(); i++ {
			v, ok, err := l.Get(5, []byte(largeKey(i%60)))
			if !assert.NoError(t, err) || !assert.True(t, ok && storetest.Noise(v.Version-1, largeBytes) == string(v.Value)) {
				return
			}
		}
	})
	others.Go(func() {
		for !done.Load() && assert.NoError(t, store.Collect(l.Store)) {
			continue
		}
	})
	for round := range 20 {
		l.fill(60, 2+round%3)
	}
	l.requireAll(l, 5)
}

// damagedValues returns the disk of a closed store with 100 large values, and one of its value files.
func damagedValues(t *testing.T) (*large, *vfs.MemFS, string) {
	fs := vfs.NewCrashableMem()
	l := newLarge(t, largeOptions(fs))
	l.fill(100, 1)
	require.NoError(t, l.Close())
	return l, fs, list(t, fs, valuesDir, ".val")[1]
}

func TestDamagedValueFile(t *testing.T) {
	for name, damage := range map[string]func(vfs.FS, string){
		"flipped":   func(fs vfs.FS, file string) { flip(t, fs, file, 10000) },
		"missing":   func(fs vfs.FS, file string) { require.NoError(t, fs.Remove(file)) },
		"cut short": func(fs vfs.FS, file string) { writeFile(t, fs, file, readFile(t, fs, file)[:10000]) },
	} {
		t.Run(name, func(t *testing.T) {
			l, fs, file := damagedValues(t)
			damage(fs, file)
			l.open(largeOptions(fs))
			_, err := l.Count(5)
			require.ErrorIs(t, err, store.ErrCorrupt)
			require.False(t, store.Damaged(err), "the store continues")
			require.ErrorContains(t, err, file)
			require.NoError(t, l.Close())
			found, s, _ := salvaged(t, fs)
			require.ErrorIs(t, found[0].Err, store.ErrCorrupt)
			require.NoError(t, s.Close())
		})
	}
}

func TestSalvageValueFiles(t *testing.T) {
	l, fs, _ := damagedValues(t)
	found, s, damage := salvaged(t, fs)
	require.NoError(t, damage)
	require.Equal(t, []store.Salvaged{{Partition: 5, Keys: 100, Last: 100}}, found)
	l.requireAll(s, 5)
	require.NoError(t, s.Close())
}

// TestCollectorOnFullDisk frees space on a disk that has room for only a few values.
func TestCollectorOnFullDisk(t *testing.T) {
	q := newQuotaFS(1 << 30)
	l := newLarge(t, largeOptions(q))
	l.fill(400, 1)
	q.leave(200 << 10)
	l.shrink(400)
	await.Until(t, "there is room again", func() bool { return l.Stats().FreeBytes > 1<<20 && !l.Full() })
	l.requireAll(l, 5)
}

// A snapshot keeps the value files that it can read, and the log from its partition's next entry on. It keeps nothing else.
func TestSnapshotKeepsOnlyWhatItNeeds(t *testing.T) {
	l := newLarge(t, largeOptions(vfs.NewMem()))
	l.Write(6, storetest.Put(1, 1, "cold", "value"))
	l.fill(100, 1)
	snapshot, err := l.Snapshot(6)
	require.NoError(t, err)
	overwrite := func() (logBytes uint64) {
		for range 5 {
			l.fill(100, 1)
			require.NoError(t, store.Collect(l.Store))
		}
		return l.Stats().LogBytes
	}
	const once = 100 * largeBytes
	require.Less(t, overwrite(), uint64(once))
	require.Less(t, l.valueBytes(), int64(3*once))
	require.InEpsilon(t, once, snapshot.(account.RetainingSnapshot).Kept(), 0.25)

	disk := l.Store
	require.Zero(t, disk.LogSince(6, 1))
	l.Write(6, storetest.Put(2, 1, "cold", "written"))
	disk.KeepLog(map[ring.PartitionID]uint64{6: 1})
	require.NoError(t, snapshot.Close())
	require.Greater(t, overwrite(), uint64(5*once))
	require.InEpsilon(t, 5*once, disk.LogSince(6, 1), 0.1)
	require.InEpsilon(t, 5*once, disk.EntryBytes(5, l.seq-500, l.seq), 0.1)
	disk.KeepLog(nil)
	require.Less(t, overwrite(), uint64(once))
}
