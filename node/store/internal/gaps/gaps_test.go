package gaps

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

const partition = "partition"

var prefix = Prefix([]byte(partition))

// database is Pebble with its gaps, and the keys that it must list.
type database struct {
	t         *testing.T
	db        *pebble.DB
	set       Set
	live      map[string]bool
	excisions uint64
}

func (d *database) Count() uint64 { return d.excisions }

func (*database) NewIter(db *pebble.DB, o *pebble.IterOptions) (*pebble.Iterator, error) {
	return db.NewIter(o)
}

func newDatabase(t *testing.T) *database {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), DisableWAL: true, DisableAutomaticCompactions: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return &database{t: t, db: db, live: map[string]bool{}}
}

// put calls during when the write has begun, and is not visible yet.
func (d *database) put(during func(), keys ...string) {
	require.NoError(d.t, d.set.Put(prefix, slices.Compact(slices.Sorted(slices.Values(keys))), func() error {
		during()
		for _, key := range keys {
			require.NoError(d.t, d.db.Set([]byte(partition+key), nil, pebble.NoSync))
			d.live[key] = true
		}
		return nil
	}))
}

func (d *database) delete(keys ...string) {
	for _, key := range keys {
		require.NoError(d.t, d.db.Delete([]byte(partition+key), pebble.NoSync))
		delete(d.live, key)
	}
}

// open opens an iterator. list checks that it shows the keys of this moment, closes it, and returns its steps.
func (d *database) open(from, to string, reverse bool) (list func() uint64) {
	original, err := d.set.NewIter(d.db, d, slices.Values([]Prefix{prefix}))
	require.NoError(d.t, err)
	it, err := original.Clone(pebble.CloneOptions{})
	require.NoError(d.t, err)
	require.NoError(d.t, original.Close())
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(d.live)), func(key string) bool { return key < from || key >= to })
	first, move := it.First, it.Next
	if reverse {
		first, move = it.Last, it.Prev
		slices.Reverse(want)
	}
	return func() uint64 {
		var got []string
		it.SetBounds([]byte(partition+from), []byte(partition+to))
		for valid := first(); valid; valid = move() {
			got = append(got, string(it.Key()[PrefixBytes:]))
		}
		steps := it.Stats().InternalStats.PointCount
		require.NoError(d.t, it.Close())
		require.Equal(d.t, fmt.Sprint(want), fmt.Sprint(got))
		return steps
	}
}

func numbered(name string, from, count int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprintf("%s%06d", name, from+i))
	}
	return keys
}

func TestEachIteratorShowsItsMoment(t *testing.T) {
	for seed := range uint64(5) {
		r, d := rand.New(rand.NewPCG(seed, 0)), newDatabase(t)
		var open []func() uint64
		read := func() {
			keys := numbered("", r.IntN(150), 2+r.IntN(150))
			open = append(open, d.open(keys[0], keys[len(keys)-1], r.IntN(2) == 0))
			for len(open) > r.IntN(6) {
				i := r.IntN(len(open))
				open[i]()
				open = slices.Delete(open, i, i+1)
			}
		}
		for i := range 150 {
			d.put(read, numbered("", r.IntN(200), 1+r.IntN(15))...)
			read()
			d.delete(numbered("", r.IntN(200), r.IntN(60))...)
			if i%40 == 0 {
				require.NoError(t, d.db.Flush())
			}
		}
		for _, list := range open {
			list()
		}
		require.NotEmpty(t, d.set.gaps)
		require.Empty(t, d.set.recentWrites)
	}
}

// The queue has two priorities, a job that never ends, and a producer that writes during each listing.
func TestListingOfAQueueSkipsFinishedJobs(t *testing.T) {
	const jobs = 20
	for _, reverse := range []bool{false, true} {
		d := newDatabase(t)
		d.put(func() {}, "a/000100 stuck")
		var taken []string
		for round := range 100 {
			list := d.open("a", "c", reverse)
			d.delete(taken...)
			taken = append(numbered("a/", round*jobs, jobs), numbered("b/", round*jobs, jobs)...)
			d.put(func() {}, taken...)
			require.Less(t, list(), uint64(20*jobs), "round %d", round)
		}
	}
}

func TestListingSkipsOldVersions(t *testing.T) {
	d := newDatabase(t)
	for range 500 {
		d.put(func() {}, "a", "b")
	}
	d.open("a", "c", false)()
	d.put(func() {}, "a", "b")
	require.Less(t, d.open("a", "c", false)(), uint64(10))
}

func TestRepairEndsAllGaps(t *testing.T) {
	d := newDatabase(t)
	d.delete(numbered("a", 0, 100)...)
	before := d.open("a", "b", false)
	d.open("a", "b", false)()
	require.Zero(t, d.open("a", "b", false)())
	require.NoError(t, d.db.Set([]byte(partition+"a1"), nil, pebble.NoSync))
	d.live["a1"], d.excisions = true, 1
	d.open("a", "b", false)()
	before()
	d.open("a", "b", false)()
}

func TestMemoryIsBounded(t *testing.T) {
	d := newDatabase(t)
	d.delete(numbered("a", 0, 100)...)
	slow := d.open("a", "b", false)
	d.put(func() {}, "a1")
	d.put(func() {}, numbered(strings.Repeat("z", 4096), 0, maxRecentWriteBytes/4096)...)
	require.Empty(t, d.set.recentWrites)
	d.live = map[string]bool{"a1": true} // no listing reaches the long keys
	slow()
	d.open("a", "b", false)()
	for _, name := range numbered("c", 0, 2*maxGapsPerPartition) {
		d.delete(numbered(name, 0, 20)...)
		d.open(name, name+"1", false)()
	}
	require.Len(t, d.set.gaps[prefix], maxGapsPerPartition)
	require.Equal(t, bytesOf(d.set.gaps[prefix]), d.set.gapBytes)
}
