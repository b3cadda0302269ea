package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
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
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

func firstPartitions(count int) (ids []ring.PartitionID) {
	for id := range ring.PartitionID(count) {
		ids = append(ids, id)
	}
	return ids
}

func below(prefix string) store.ScanRange {
	r := store.ScanRange{From: []byte(prefix), Keys: 1000, Bytes: 1 << 20}
	end := []byte(prefix)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) > 0 {
		end[len(end)-1]++
		r.To = end
	}
	return r
}

// listed is a store, a replica of it, and a sorted map of what both should have.
type listed struct {
	t              *testing.T
	rand           *rand.Rand
	disk           *vfs.MemFS
	local, replica *storetest.Handle
	learn          func() error
	partitions     []ring.PartitionID
	seqs           []uint64
	model          map[string]string
}

func newListed(t *testing.T, seed uint64, partitions int) *listed {
	l := &listed{
		t: t, rand: rand.New(rand.NewPCG(seed, 3)), disk: vfs.NewCrashableMem(), partitions: firstPartitions(partitions),
		seqs: make([]uint64, partitions), model: map[string]string{}, replica: storetest.NewHandle(t, store.NewMemory(storetest.Small())),
	}
	l.open()
	require.NoError(t, l.local.SetSettings(withValueFiles))
	t.Cleanup(func() { require.NoError(t, errors.Join(l.local.Close(), l.replica.Close())) })
	return l
}

// open opens the local store, and applies again what its log has.
func (l *listed) open() {
	o := storetest.Small()
	o.FS, o.FlushEvery, o.SegmentBytes, o.ValueCacheBytes = l.disk, time.Hour, 256<<10, 1<<20
	s, err := store.New("node", o)
	require.NoError(l.t, err)
	l.local, l.learn = storetest.NewHandle(l.t, s), store.StopIndexer(s)
	l.train() // so the replay must tell the index, too
	for _, r := range s.Recovered() {
		for seq := r.Applied + 1; seq <= r.Last; seq++ {
			encoded, err := s.Entries(r.Partition, seq, seq, 1)
			require.NoError(l.t, err)
			var e entry.Entry
			require.NoError(l.t, entry.Decode(encoded[0], &e))
			l.local.Commit(r.Partition, &e)
		}
	}
}

func (l *listed) scan(r store.ScanRange) (store.Scanned, error) {
	return l.local.Store.Scan(l.partitions, r)
}

// train makes the index learn the range around a missing key.
func (l *listed) train() {
	for range 4 {
		_, err := l.scan(below("missing"))
		require.NoError(l.t, errors.Join(err, l.learn()))
	}
}

func (l *listed) partitionOf(key string) ring.PartitionID {
	return ring.PartitionOf([]byte(key), uint32(len(l.partitions)))
}

// anyKey returns keys with few different bytes, so that many are prefixes of each other.
func (l *listed) anyKey() string {
	var key strings.Builder
	for range 1 + l.rand.IntN(5) {
		key.WriteString([]string{"\x00", "\x01", "/", ":", "a", "\xfe", "\xff", "a long part of a key/"}[l.rand.IntN(8)])
	}
	return key.String()
}

// change returns a put, a delete or an expiry, and records it in the model.
func (l *listed) change(key string, ops ...entry.Op) entry.Entry {
	e := entry.Entry{Op: ops[l.rand.IntN(len(ops))], Key: []byte(key)}
	delete(l.model, key)
	switch e.Op {
	case entry.OpPut:
		e.Value = []byte(storetest.Noise(l.rand.Uint64(), []int{0, 9, 9, 9, 9, 9, 9, 9, 9, 9, 90, 3000, 5000}[l.rand.IntN(13)]))
		l.model[key] = string(e.Value)
	case entry.OpExpire:
		e.Attributes.ExpiresMillis = 1
	default:
	}
	return e
}

func (l *listed) write(id ring.PartitionID, e entry.Entry, stores ...*storetest.Handle) {
	l.seqs[id]++
	e.Place(l.seqs[id], 1, l.seqs[id]<<16)
	for _, s := range stores {
		s.Log(id, &e)
		s.Commit(id, &e)
	}
}

func (l *listed) put(key string) {
	l.write(l.partitionOf(key), l.change(key, entry.OpPut), l.local, l.replica)
}

func (l *listed) writes() {
	for range l.rand.IntN(100) {
		key := l.anyKey()
		l.write(l.partitionOf(key), l.change(key, entry.OpPut, entry.OpPut, entry.OpPut, entry.OpDelete, entry.OpExpire), l.local, l.replica)
	}
}

// keysIn returns different keys of one partition.
func (l *listed) keysIn(id ring.PartitionID, count int) (keys []string) {
	for len(keys) < count {
		if key := l.anyKey(); l.partitionOf(key) == id && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (l *listed) transaction() {
	id, e := l.partitionOf(l.anyKey()), entry.Entry{Op: entry.OpTransaction}
	for _, key := range l.keysIn(id, 1+l.rand.IntN(50)) {
		e.Parts = append(e.Parts, l.change(key, entry.OpPut, entry.OpPut, entry.OpDelete))
	}
	l.write(id, e, l.local, l.replica)
}

// move installs a partition that has changed meanwhile.
func (l *listed) move() {
	id := l.partitionOf(l.anyKey())
	for _, key := range l.keysIn(id, 30) {
		l.write(id, l.change(key, entry.OpPut, entry.OpPut, entry.OpDelete), l.replica)
	}
	from, err := l.replica.Snapshot(id)
	require.NoError(l.t, err)
	l.local.Append([]entry.Record{storetest.Flip(id, storetest.Copy(l.t, l.local, id, from), from)})
	require.NoError(l.t, from.Close())
}

func (l *listed) deletePrefix() {
	prefix := l.anyKey()[:1]
	for _, key := range slices.Sorted(maps.Keys(l.model)) {
		if strings.HasPrefix(key, prefix) {
			l.write(l.partitionOf(key), l.change(key, entry.OpDelete), l.local, l.replica)
		}
	}
}

func (l *listed) flush() { require.NoError(l.t, l.local.Flush()) }

func (l *listed) restart() {
	require.NoError(l.t, l.local.Await(l.local.Append(nil)))
	crashed := l.disk.CrashClone(vfs.CrashCloneCfg{})
	require.NoError(l.t, l.local.Close())
	if l.rand.IntN(2) == 0 {
		l.disk = crashed
	}
	l.open()
}

func (l *listed) Value(context.Context, repair.Value) ([]byte, error) { return nil, repair.ErrLost }

func (l *listed) Admit(ring.PartitionID) error { return nil }

func (l *listed) Range(_ context.Context, r repair.Range) (repair.Page, error) {
	return repairs(l.replica).ReadRange(r)
}

// check lists a random range in pages, and counts it.
func (l *listed) check(sorted []string) {
	in := below(l.anyKey())
	switch l.rand.IntN(8) {
	case 0:
		in.From = nil
	case 1:
		in.To = []byte(l.anyKey())
	}
	in.Reverse, in.Values, in.Keys, in.Bytes = l.rand.IntN(2) == 0, l.rand.IntN(2) == 0, 1<<l.rand.IntN(10), 1<<(10+l.rand.IntN(10))
	want := slices.DeleteFunc(slices.Clone(sorted), func(key string) bool { return key < string(in.From) || in.To != nil && key >= string(in.To) })
	if in.Reverse {
		slices.Reverse(want)
	}
	counted, err := l.scan(store.ScanRange{From: in.From, To: in.To, Count: true})
	require.NoError(l.t, err)
	require.EqualValues(l.t, len(want), counted.Count, "from %q to %q", in.From, in.To)
	for range 3 {
		page, err := l.scan(in)
		require.NoError(l.t, errors.Join(err, l.learn()))
		require.LessOrEqual(l.t, len(page.Keys), min(in.Keys, len(want)))
		for i, k := range page.Keys {
			if string(k.Key) != want[i] || k.Size != len(l.model[want[i]]) || in.Values && string(k.Value.Value) != l.model[want[i]] {
				require.Fail(l.t, "a wrong key or value", "%q instead of %q, from %q to %q", k.Key, want[i], in.From, in.To)
			}
		}
		want = want[len(page.Keys):]
		require.Equal(l.t, len(want) > 0, page.More, "from %q to %q", in.From, in.To)
		if !page.More {
			return
		}
		if last := page.Keys[len(page.Keys)-1].Key; in.Reverse {
			in.To = last
		} else {
			in.From = append(last, 0)
		}
	}
}

// TestListingsMissNoKey compares listings with a sorted map, while keys arrive and leave in all ways. A restore writes its keys as
// entries, as clients do. TestListingsFindRepairedKeys has a repair that brings keys which the store has never seen.
func TestListingsMissNoKey(t *testing.T) {
	slowtest.Mark(t)
	for seed := range uint64(3) {
		l := newListed(t, seed, 48+24*int(seed))
		events := []func(){
			l.writes, l.writes, l.writes, l.writes, l.writes, l.writes, l.transaction, l.transaction, l.move, l.move,
			l.flush, l.deletePrefix, l.restart, l.repair,
		}
		for range 60 {
			events[l.rand.IntN(len(events))]()
			sorted := slices.Sorted(maps.Keys(l.model))
			for range 25 {
				l.check(sorted)
			}
		}
		index, _ := store.CacheBytes(l.local.Store)
		require.Positive(t, index, "the index was not used")
	}
}

// repair damages the largest table, and repairs it from the replica.
func (l *listed) repair() {
	l.flush()
	var largest vfs.File
	var size int64
	checker := l.local.Store
	numbers, err := checker.Tables()
	require.NoError(l.t, err)
	for _, number := range numbers {
		name := fmt.Sprintf("node/data/%06d.sst", number)
		// A compaction may delete the table at any time.
		if info, err := l.disk.Stat(name); err == nil && info.Size() > size {
			file, err := l.disk.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
			require.NoError(l.t, err)
			defer func() { require.NoError(l.t, file.Close()) }() //nolint:gocritic // a few files
			largest, size = file, info.Size()
		}
	}
	if largest == nil {
		return
	}
	_, err = largest.WriteAt([]byte("damage"), size/8)
	require.NoError(l.t, err)
	for _, number := range numbers {
		if err := checker.CheckTable(number, func(int) error { return nil }); err != nil {
			require.ErrorIs(l.t, err, repair.ErrAwaitingRepair)
		}
	}
	// A block that has left the cache meanwhile needs another attempt.
	await.Until(l.t, "the table is repaired", func() bool { return repairs(l.local).Repair(l.t.Context(), l) == nil })
}

func TestListingsFindRepairedKeys(t *testing.T) {
	l := newListed(t, 1, 64)
	var lost []string
	for i := range 400 {
		key := fmt.Sprintf("%04d", i)
		l.write(l.partitionOf(key), entry.Entry{Op: entry.OpPut, Key: []byte(key), Value: []byte(storetest.Noise(uint64(i), 100))}, l.local, l.replica)
		key += "/only on the replica"
		id := l.partitionOf(key)
		l.write(id, entry.Entry{Op: entry.OpPut, Key: []byte(key)}, l.replica)
		l.seqs[id]--
		l.write(id, entry.Entry{Op: entry.OpNoop}, l.local)
		lost = append(lost, key)
	}
	await.Until(t, "a repair has fetched records", func() bool { l.repair(); return repairs(l.local).Damage().FetchedBytes > 0 })
	arrived := 0
	for _, key := range lost {
		_, exists, err := l.local.Get(l.partitionOf(key), []byte(key))
		require.NoError(t, err)
		found, err := l.scan(below(key))
		require.NoError(t, err)
		require.Equal(t, exists, len(found.Keys) == 1, key)
		arrived += len(found.Keys)
	}
	require.Positive(t, arrived)
}

// TestListingsBesideWritesAndRounds: keys arrive while the store flushes and the index learns their range.
func TestListingsBesideWritesAndRounds(t *testing.T) {
	l := newListed(t, 1, 64)
	key := func(i int64) string { return fmt.Sprintf("%03d/%05d", i*389%500, i) }
	var written atomic.Int64
	var others sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	others.Go(func() {
		defer stop()
		for i := range int64(6000) {
			l.write(l.partitionOf(key(i)), entry.Entry{Op: entry.OpPut, Key: []byte(key(i))}, l.local)
			written.Store(i + 1)
			if i%1000 == 0 {
				assert.NoError(t, l.local.Flush())
			}
		}
	})
	defer others.Wait()
	for i := int64(0); ctx.Err() == nil || i < 1000; i++ {
		before, group := written.Load(), i%500
		found, err := l.scan(below(key(group)[:4]))
		require.NoError(t, errors.Join(err, l.learn()))
		for i := group; i < before; i += 500 {
			require.True(t, slices.ContainsFunc(found.Keys, func(k store.ScannedKey) bool { return string(k.Key) == key(i) }), key(i))
		}
	}
}

func TestASmallListingIsCheapAndLeavesTheWritesAlone(t *testing.T) {
	l := newListed(t, 1, 341)
	for i := range 600 {
		l.put(fmt.Sprintf("user.%04d.%d", i/10, i%10))
	}
	errPaused := errors.New("the scan has paused")
	cheaply := func(r store.ScanRange) (store.Scanned, error) {
		r.Pause = func() error { return errPaused }
		return l.scan(r)
	}
	staged := store.StagedKeys(l.local.Store)
	require.Positive(t, staged)
	for range 3 {
		_, err := l.scan(below("user.0058."))
		require.NoError(t, errors.Join(err, l.learn()))
	}
	for _, r := range []store.ScanRange{below("user.0007."), below("user.0059"), {Keys: 10, Bytes: 1000}, {Keys: 10, Bytes: 1000, Reverse: true}} {
		found, err := cheaply(r)
		require.NoError(t, err)
		require.Len(t, found.Keys, 10)
	}
	_, err := cheaply(below("user."))
	require.ErrorIs(t, err, errPaused)
	require.Equal(t, staged, store.StagedKeys(l.local.Store))

	index, values := store.CacheBytes(l.local.Store)
	require.Positive(t, index)
	require.EqualValues(t, 1<<20, index+values, "the index takes its memory from the cache")
}

// BenchmarkPrefix lists the keys of random users in 341 partitions. A node of three has a third of each user's ten keys.
func BenchmarkPrefix(b *testing.B) {
	for _, users := range []int{20_000, 200_000} {
		h := storetest.NewHandle(b, store.NewMemory(store.Options{CacheBytes: 256 << 20, MemTableBytes: 32 << 20, SegmentBytes: 16 << 20}))
		var seqs [341]uint64
		for i := range 10 * users {
			key := fmt.Sprintf("user/%07d/field%d", i/10, i%10)
			if id := ring.PartitionOf([]byte(key), 1024); int(id) < len(seqs) {
				seqs[id]++
				e := &entry.Entry{Seq: seqs[id], Epoch: 1, Op: entry.OpPut, Key: []byte(key), Value: bytes.Repeat([]byte("v"), 100)}
				h.Log(id, e)
				h.Commit(id, e)
			}
		}
		require.NoError(b, h.Flush())
		ids, learn := firstPartitions(len(seqs)), store.StopIndexer(h.Store)
		scan := func() {
			r := below(fmt.Sprintf("user/%07d/", rand.IntN(users)))
			r.Values = true
			_, err := h.Store.Scan(ids, r)
			require.NoError(b, err)
		}
		for range 2000 {
			scan()
			require.NoError(b, learn())
		}
		b.Run(fmt.Sprint(users), func(b *testing.B) {
			for b.Loop() {
				scan()
			}
			index, _ := store.CacheBytes(h.Store)
			b.ReportMetric(float64(index)/(float64(users)*10/3), "index-B/key")
		})
		require.NoError(b, h.Close())
	}
}
