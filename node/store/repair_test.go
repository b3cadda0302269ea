package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

func repairs(s store.Store) repair.Store {
	if h, ok := s.(*storetest.Handle); ok {
		s = h.Store
	}
	return s.(interface{ Repairs() repair.Store }).Repairs()
}

// twins are a store on the operating system's disk, and an intact one with the same entries. The latter is the source of
// the former's repairs.
type twins struct {
	t             *testing.T
	dir           string
	options       store.Options
	local, intact *storetest.Handle
	seq           uint64
	fetched       func() // called after a page was read from the intact store; nil: none
}

const twinKeys = 400

func twinKey(i uint64) string { return fmt.Sprintf("key-%03d", i) }

// newTwins returns stores that have applied and flushed twinKeys keys in partition 5.
func newTwins(t *testing.T) *twins {
	w := &twins{t: t, dir: filepath.Join(t.TempDir(), "node"), options: storetest.Small()}
	w.options.FlushEvery, w.options.FlushBytes, w.options.MemTableBytes, w.options.CacheBytes = time.Hour, 8<<20, 4<<20, 1
	w.options.ValueCacheBytes = -1
	w.intact = storetest.NewHandle(t, store.NewMemory(store.Options{}))
	w.open()
	var entries []*entry.Entry
	for w.seq < twinKeys {
		w.seq++
		entries = append(entries, storetest.Put(w.seq, 1, twinKey(w.seq), storetest.Noise(w.seq, 500)))
	}
	w.local.Write(5, entries...)
	w.intact.Write(5, entries...)
	require.NoError(t, w.local.Close())
	t.Cleanup(func() { require.NoError(t, errors.Join(w.local.Close(), w.intact.Close())) })
	return w
}

func (w *twins) open() {
	s, err := store.New(w.dir, w.options)
	require.NoError(w.t, err)
	w.local = storetest.NewHandle(w.t, s)
}

func (w *twins) write(e entry.Entry) {
	w.seq++
	e.Place(w.seq, 1, w.seq<<16)
	w.local.Write(5, &e)
	w.intact.Write(5, &e)
}

func (w *twins) Value(context.Context, repair.Value) ([]byte, error) { return nil, repair.ErrLost }

func (w *twins) Admit(ring.PartitionID) error { return nil }

func (w *twins) Range(_ context.Context, r repair.Range) (repair.Page, error) {
	page, err := repairs(w.intact).ReadRange(r)
	if w.fetched != nil {
		w.fetched()
	}
	return page, err
}

// flip flips a bit in the middle of the largest table, and returns the table's name.
func (w *twins) flip() string {
	tables, err := filepath.Glob(filepath.Join(w.dir, "data", "*.sst"))
	require.NoError(w.t, err)
	size := func(name string) int { return len(readFile(w.t, vfs.Default, name)) }
	largest := slices.MaxFunc(tables, func(a, b string) int { return size(a) - size(b) })
	flipInPlace(w.t, vfs.Default, largest, size(largest)/2)
	return largest
}

// unreadable returns the keys that the local store cannot read. All others must be right.
func (w *twins) unreadable() (keys []string) {
	for i := uint64(1); i <= twinKeys; i++ {
		want, _, err := w.intact.Get(5, []byte(twinKey(i)))
		require.NoError(w.t, err)
		if got, _, err := w.local.Get(5, []byte(twinKey(i))); err != nil {
			require.ErrorIs(w.t, err, repair.ErrAwaitingRepair)
			keys = append(keys, twinKey(i))
		} else {
			require.Equal(w.t, want, got)
		}
	}
	return keys
}

// requireRepaired repairs the local store. It must then equal the intact one and pass a check, also after a restart.
func (w *twins) requireRepaired() repair.Report {
	require.NoError(w.t, repairs(w.local).Repair(w.t.Context(), w))
	report := repairs(w.local).Damage()
	for range 2 {
		require.Empty(w.t, w.unreadable())
		require.Equal(w.t, sums(w.t, w.intact.Store, allKeys).Digest(), sums(w.t, w.local.Store, allKeys).Digest())
		checker := w.local.Store
		numbers, err := checker.Tables()
		require.NoError(w.t, err)
		for _, number := range numbers {
			require.NoError(w.t, checker.CheckTable(number, func(int) error { return nil }))
		}
		require.Zero(w.t, repairs(w.local).Damage().Pending)
		require.NoError(w.t, w.local.Close())
		w.open()
	}
	return report
}

func TestAFlippedBitCostsOneBlockOfATable(t *testing.T) {
	w := newTwins(t)
	w.flip()
	w.open()
	bad := w.unreadable()
	require.NotEmpty(t, bad)
	require.Less(t, len(bad), 16)
	report := w.requireRepaired()
	require.EqualValues(t, 1, report.Repaired)
	require.Less(t, report.FetchedBytes, uint64(16*500))
}

func TestATableIsCutWhileItIsOpen(t *testing.T) {
	w := newTwins(t)
	name := w.flip()
	w.open()
	_, _, err := w.local.Get(5, []byte(twinKey(1)))
	require.NoError(t, err)
	require.NoError(t, os.Truncate(name, 50_000))
	require.Greater(t, len(w.unreadable()), twinKeys/2)
	w.requireRepaired()
	require.NoFileExists(t, name)
}

// TestRepairKeepsLaterWrites changes damaged keys after their records were fetched.
func TestRepairKeepsLaterWrites(t *testing.T) {
	w := newTwins(t)
	w.flip()
	w.open()
	bad := w.unreadable()
	w.fetched = func() {
		w.write(entry.Entry{Op: entry.OpPut, Key: []byte(bad[0]), Value: []byte("new")})
		w.write(entry.Entry{Op: entry.OpTransaction, Parts: []entry.Entry{
			{Op: entry.OpDelete, Key: []byte(bad[1])}, {Op: entry.OpPut, Key: []byte(bad[1] + "+"), Value: []byte("between")},
		}})
	}
	w.requireRepaired()
}

// TestReadersDuringARepair: Pebble removes the old records before it shows the new ones, and removes them from snapshots.
func TestReadersDuringARepair(t *testing.T) {
	w := newTwins(t)
	w.flip()
	w.open()
	bad := w.unreadable()
	snapshot, err := w.local.Snapshot(5)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		for ctx.Err() == nil {
			_, found, err := w.local.Get(5, []byte(bad[0]))
			assert.True(t, found || err != nil, "the key was absent")
		}
	})
	err = repairs(w.local).Repair(t.Context(), w)
	stop()
	reader.Wait()
	require.NoError(t, err)
	_, err = snapshot.Next(nil, 1<<20)
	require.ErrorIs(t, err, repair.ErrAwaitingRepair, "the snapshot would lack the range")
	require.NoError(t, snapshot.Close())
}

// TestCompactionsSurviveADamagedTable writes until a compaction has read the damaged block.
func TestCompactionsSurviveADamagedTable(t *testing.T) {
	w := newTwins(t)
	w.flip()
	w.open()
	for i := 0; repairs(w.local).Damage().Pending == 0; i++ {
		require.Less(t, i, 1000, "no compaction has found the damage")
		w.write(entry.Entry{Op: entry.OpPut, Key: []byte(twinKey(1)), Value: []byte("new")})
		require.NoError(t, w.local.Flush())
	}
	w.requireRepaired()
}

// lateCompactionsFS lets compactions wait until release is closed.
type lateCompactionsFS struct {
	vfs.FS
	release chan struct{}
}

func (f lateCompactionsFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == "pebble-compaction" {
		<-f.release
	}
	return f.FS.Create(name, category)
}

// A damaged table in level 0 makes every compaction of that level fail. Neither flushes nor the repair may wait for one.
func TestFlushesPassADamagedTable(t *testing.T) {
	w := newTwins(t)
	fs := lateCompactionsFS{vfs.Default, make(chan struct{})}
	w.options.FS = fs
	w.open()
	for i := range uint64(twinKeys) {
		w.write(entry.Entry{Op: entry.OpPut, Key: []byte(twinKey(i + 1)), Value: []byte(storetest.Noise(i, 600))})
	}
	require.NoError(t, w.local.Flush())
	w.flip()
	close(fs.release)
	require.NotEmpty(t, w.unreadable())
	for range 20 {
		w.write(entry.Entry{Op: entry.OpPut, Key: []byte(twinKey(1)), Value: []byte("new")})
		require.NoError(t, w.local.Flush())
	}
	w.requireRepaired()
}

// TestDamageIsRememberedOverARestart lets a repair fail, because the source answers nothing.
func TestDamageIsRememberedOverARestart(t *testing.T) {
	l, fs, file := damagedValues(t)
	flip(t, fs, file, 10000)
	l.open(largeOptions(fs))
	sums(t, l.Store, allKeys)
	for range 2 {
		require.ErrorIs(t, repairs(l.Store).Repair(t.Context(), &twins{}), repair.ErrLost)
		report := repairs(l.Store).Damage()
		require.Len(t, report.LostKeys, 1)
		require.NoError(t, store.Collect(l.Store), "the collector leaves the file alone")
		require.NoError(t, l.Close())
		l.open(largeOptions(fs))
	}
}

// TestDamagedManifest flips each byte of a MANIFEST, and cuts it at each length. Its last record names a snapshot's table,
// whose records are not in the log.
func TestDamagedManifest(t *testing.T) {
	w := newTwins(t)
	fs, options := vfs.NewCrashableMem(), storetest.Small()
	options.FS, options.FlushEvery = fs, time.Hour
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	snapshot, err := w.intact.Snapshot(5)
	require.NoError(t, err)
	items, err := snapshot.Next(nil, 40_000)
	require.NoError(t, errors.Join(err, snapshot.Close()))
	install, err := h.Install(5)
	require.NoError(t, err)
	require.NoError(t, errors.Join(install.Add(items), install.Finish()))
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	require.NoError(t, h.Close())

	const name = "node/data/MANIFEST-000001"
	whole := readFile(t, crashed, name)
	for at := range whole {
		flipped := slices.Clone(whole)
		flipped[at] ^= 1 << (at % 8)
		for _, content := range [][]byte{flipped, whole[:at]} {
			clone := crashed.CrashClone(vfs.CrashCloneCfg{})
			writeFile(t, clone, name, content)
			_, err := reopen(clone)
			require.True(t, store.Damaged(err), "byte %d of %d: %v", at, len(whole), err)
			require.Equal(t, list(t, crashed, "node/data", ".sst"), list(t, clone, "node/data", ".sst"), "the tables stay for a salvage")
		}
	}

	require.NoError(t, crashed.Remove("node/data/SYNCED")) // as in the directory of an older release
	flip(t, crashed, name, len(whole)/2)
	_, err = reopen(crashed)
	require.True(t, store.Damaged(err), "%v", err)
	_, s, damage := salvaged(t, crashed)
	require.ErrorContains(t, damage, name)
	require.NoError(t, s.Close())
}

func TestCheckOfAGrowingLogEnds(t *testing.T) {
	options := largeOptions(vfs.NewMem())
	options.SegmentBytes = 8 << 10
	l, reads := newLarge(t, options), 0
	l.put("first", "v")
	require.NoError(t, repairs(l.Store).CheckFiles(func(int) error {
		reads++
		require.Less(t, reads, 10, "the check follows the log")
		for range 3 {
			l.put("more", string(bytes.Repeat([]byte{'v'}, 10<<10)))
		}
		return nil
	}))
	require.Positive(t, reads)
}

// TestDamagedSegmentWithWaitingEntries: entries of another partition are never applied, as in a copy that has moved away.
func TestDamagedSegmentWithWaitingEntries(t *testing.T) {
	fs := vfs.NewMem()
	options := largeOptions(fs)
	l := newLarge(t, options)
	l.put("applied", "a value to damage")
	l.Log(6, storetest.Puts(1, 3, 1)...)
	name := list(t, fs, "node/log", ".log")[0]
	flipInPlace(t, fs, name, bytes.Index(readFile(t, fs, name), []byte("a value to damage")))
	require.NoError(t, repairs(l.Store).CheckFiles(func(int) error { return nil }))
	require.NotZero(t, repairs(l.Store).Damage().Pending)

	require.NoError(t, repairs(l.Store).Repair(t.Context(), new(twins)))
	require.Zero(t, repairs(l.Store).Damage().Pending)
	require.NoError(t, l.Close())
	l.open(options)
	l.requireAll(l, 5)
	waiting, err := l.Entries(6, 1, 3, 1<<20)
	require.NoError(t, err)
	require.Len(t, waiting, 3)
}
