package rangeindex

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// world is a store for an index: a sorted list of keys.
type world struct {
	*Index
	keys       []entry
	origins    []DataVersion
	partitions []ring.PartitionID
	during     func() // runs after a round has taken its keys; nil: nothing
	seekBytes  int
	swept      int // keys
}

func newWorld(partitions, maxBytes int) *world {
	w := &world{origins: make([]DataVersion, partitions)}
	for id := range ring.PartitionID(partitions) {
		w.partitions = append(w.partitions, id)
	}
	w.Index = New(Config{MaxBytes: maxBytes, DataVersion: func(id ring.PartitionID) DataVersion { return w.origins[id] }, Wake: func() {}})
	return w
}

func (w *world) entryOf(key string) entry {
	return entry{key, ring.PartitionOf([]byte(key), uint32(len(w.partitions)))}
}

// store adds a key behind the index's back.
func (w *world) store(e entry) {
	if i, found := slices.BinarySearchFunc(w.keys, e, compareEntries); !found {
		w.keys = slices.Insert(w.keys, i, e)
	}
}

func (w *world) put(key string) {
	e := w.entryOf(key)
	w.Add(e.partition, key)
	w.store(e)
}

func (w *world) within(l Listing) (found []entry) {
	listed := make([]bool, len(w.partitions))
	for _, id := range l.Partitions {
		listed[id] = true
	}
	i, _ := slices.BinarySearchFunc(w.keys, entry{prefix: l.From}, compareEntries)
	for ; i < len(w.keys) && l.endsAfter(w.keys[i].prefix); i++ {
		if listed[w.keys[i].partition] {
			found = append(found, w.keys[i])
		}
	}
	if l.Reverse {
		slices.Reverse(found)
	}
	return found
}

func (w *world) source(l Listing, _ int, visit func(ring.PartitionID, string) bool) error {
	found := w.within(l)
	if w.during != nil {
		w.during()
	}
	for _, e := range found {
		if !visit(e.partition, e.prefix) {
			break
		}
	}
	return nil
}

const recordBytes = 100

func (w *world) SeekBytes() int { return w.seekBytes }

func (w *world) Each(count int, read func(int) error) (err error) {
	for i := 0; i < count && err == nil; i++ {
		err = read(i)
		if w.during != nil && i == count/2 {
			w.during()
		}
	}
	return err
}

func (w *world) Keys(l Listing, visit func(string, int) bool) error {
	for _, e := range w.within(l) {
		w.swept++
		if !visit(e.prefix, recordBytes) {
			break
		}
	}
	return nil
}

// list checks what Find says about a listing, lets the index learn, and returns the number of seeks.
func (w *world) list(t *testing.T, l Listing, keys int) (seeks int) {
	t.Helper()
	part := w.Find(l, keys)
	if l.Reverse {
		require.True(t, part.To == l.To && part.From >= l.From, "%q is no end of %q", part.Range, l.Range)
	} else {
		require.True(t, part.From == l.From && l.extendsTo(part.To), "%q is no start of %q", part.Range, l.Range)
	}
	require.True(t, part.endsAfter(part.From), "%q is empty", part.Range)
	found := w.within(part)
	if want := w.within(Listing{l.Partitions, part.Range, l.Reverse}); len(found) != len(want) {
		require.Equal(t, want, found, "keys of %q are missing", part.Range)
	}
	w.RecordWastedSeeks(Listing{l.Partitions, part.Range, l.Reverse}, len(part.Partitions), min(len(found), keys))
	require.NoError(t, w.Fill(w.source, w))
	return len(part.Partitions)
}

func (w *world) prefix(prefix string) Listing {
	return Listing{Partitions: w.partitions, Range: Range{prefix, prefix + "\xff\xff\xff"}}
}

// anyKey returns keys with few different bytes. So many are prefixes of each other, and some are too long for a short entry.
func anyKey(r *rand.Rand) string {
	var key strings.Builder
	for range 1 + r.IntN(7) {
		key.WriteString([]string{"\x00", "\x01", "/", "a", "b", "\xfe", "\xff", "a long part of a key/", "{t}"}[r.IntN(9)])
	}
	return key.String()
}

func TestFindNeverLacksAPartition(t *testing.T) {
	slowtest.Mark(t)
	narrowed := 0
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(20+r.IntN(100), 1<<(10+r.IntN(10)))
		write := func(most int) {
			for range r.IntN(most) {
				w.put(anyKey(r))
			}
		}
		write(8000)
		if seed%4 == 0 {
			w.seekBytes = int(1+seed) * recordBytes
		}
		w.during = func() { write(40) }
		for range 400 {
			switch r.IntN(40) {
			case 0: // an install
				e := w.entryOf(anyKey(r))
				w.origins[e.partition]++
				w.store(e)
			case 1:
				from := r.IntN(len(w.keys) + 1)
				w.keys = slices.Delete(w.keys, from, min(from+r.IntN(200), len(w.keys)))
			case 2, 3, 4, 5:
				write(200)
			}
			l := w.prefix(anyKey(r))
			switch r.IntN(8) {
			case 0:
				l.From = ""
			case 1:
				l.To = ""
			case 2:
				l.Partitions = l.Partitions[r.IntN(len(l.Partitions)):]
			}
			l.Reverse = r.IntN(2) == 0
			if w.list(t, l, []int{1, 10, 100, math.MaxInt}[r.IntN(4)]) < len(l.Partitions) {
				narrowed++
			}
			require.LessOrEqual(t, w.Bytes(), w.config.MaxBytes)
		}
	}
	require.Greater(t, narrowed, 500, "the index has hardly been used")
}

// Each shape returns the prefix of a user, and one of its keys.
var shapes = map[string]func(user, field int) (prefix, key string){
	"slashes": func(u, f int) (string, string) { return join(fmt.Sprintf("user/%07d/", u), fmt.Sprint("field", f)) },
	"digits":  func(u, f int) (string, string) { return join(fmt.Sprintf("u%07d", u), fmt.Sprint(f)) },
	"random": func(u, f int) (string, string) {
		r := rand.New(rand.NewPCG(uint64(u), 0))
		return join(fmt.Sprintf("tenants.%x%x.", r.Uint64(), r.Uint64()), fmt.Sprintf("%x", rand.NewPCG(uint64(u), uint64(f)).Uint64()))
	},
	"binary": func(u, f int) (string, string) {
		return join(string([]byte{0, byte(u), byte(u >> 8)}), string(rune(f)))
	},
}

func join(prefix, rest string) (_, key string) { return prefix, prefix + rest }

func TestSeeksAndMemoryForAnyShapeAndSize(t *testing.T) {
	const fields = 4
	for name, shape := range shapes {
		for _, users := range []int{1000, 10_000} {
			w := newWorld(341, 1<<20)
			for i := range users * fields {
				_, key := shape(i/fields, i%fields)
				w.keys = append(w.keys, w.entryOf(key))
			}
			slices.SortFunc(w.keys, compareEntries)
			seeks := 0
			for range 2 { // the index learns in the first pass
				seeks = 0
				for i := range 200 {
					prefix, _ := shape(i*7919%users, 0)
					seeks += w.list(t, w.prefix(prefix), 1000)
				}
			}
			require.LessOrEqual(t, seeks, 200*(fields+1), "%s, %d users", name, users)
			require.Less(t, w.Bytes(), 8*len(w.keys), "%s, %d users", name, users)
			require.Less(t, w.list(t, Listing{Partitions: w.partitions}, 40), 50, "a page of all keys")
		}
	}
}

func TestASweepLearnsWhatTheWasteHasPaidFor(t *testing.T) {
	const partitions, keys = 64, 20_000
	for name, c := range map[string]struct{ seekKeys, maxBytes, least, most int }{
		"all keys":      {500, 1 << 20, 100, 100},
		"little waste":  {40, 1 << 20, 40, 70},
		"little memory": {500, 72 << 10, 40, 80},
		"a warm disk":   {0, 1 << 20, 10, 25},
	} {
		w := newWorld(partitions, c.maxBytes)
		w.seekBytes = c.seekKeys * recordBytes
		for i := range keys {
			w.put(fmt.Sprintf("%05d", i))
		}
		w.during = func() { w.put("10000 arrives") }
		for w.round == 0 {
			require.Zero(t, w.swept, name)
			w.list(t, w.prefix("10000"), 10)
		}
		percent := 0
		for i := 0; i < keys; i += 10 {
			l := w.prefix(fmt.Sprintf("%04d", i/10))
			part := w.Find(l, 100)
			require.Len(t, w.within(part), len(w.within(l)), name)
			if i%(keys/100) == 0 && len(part.Partitions) < partitions {
				percent++
			}
		}
		require.True(t, c.least <= percent && percent <= c.most, "%s: the index knows %d%%", name, percent)
	}
}

func TestAnOrdinaryRoundFollowsASweepInVain(t *testing.T) {
	w := newWorld(64, 1<<20)
	w.seekBytes = 10 * recordBytes
	for i := range 5000 {
		w.put(fmt.Sprintf("a/{tag}/%05d", i))
	}
	for w.round < 2 {
		require.Equal(t, 64, w.list(t, w.prefix("b/"), 10))
	}
	require.Zero(t, w.list(t, w.prefix("b/"), 10))
}

func TestNewKeysStayCheap(t *testing.T) {
	w := newWorld(341, 1<<20)
	for user := range 3000 {
		var prefix, key string
		for field := range 4 {
			prefix, key = shapes["slashes"](user, field)
			w.put(key)
		}
		if seeks := w.list(t, w.prefix(prefix), 1000); user > 2 {
			require.LessOrEqual(t, seeks, 4+toleratedSeeks, "user %d", user)
		}
	}
	require.EqualValues(t, 1, w.round)
}

func TestTheIndexForgetsWhatIsOnlyWritten(t *testing.T) {
	w := newWorld(341, 1<<20)
	for range 3 {
		w.list(t, w.prefix("settings/"), 1000)
	}
	for i := range 20_000 {
		w.put(fmt.Sprintf("user/%07d", i))
	}
	require.Less(t, w.Bytes(), 8<<10)
	require.Less(t, w.list(t, w.prefix("settings/"), 1000), toleratedSeeks)
}

func TestTheIndexRecovers(t *testing.T) {
	for name, harm := range map[string]func(*world){
		"deletes": func(w *world) { w.keys = w.keys[:1] },
		"installs": func(w *world) {
			for id := range 100 {
				w.origins[id]++
			}
			w.keys = w.keys[:1]
		},
	} {
		w := newWorld(341, 1<<20)
		for i := range 300 {
			w.put(fmt.Sprintf("queue/%04d", i))
		}
		for range 3 {
			w.list(t, w.prefix("other/"), 1000)
		}
		harm(w)
		require.Greater(t, w.list(t, w.prefix("queue/"), 1000), 100, name)
		for range 10 {
			w.list(t, w.prefix("queue/"), 1000)
		}
		require.Equal(t, 1, w.list(t, w.prefix("queue/"), 1000), name)
	}
}

func TestAFailedRoundTeachesNothing(t *testing.T) {
	errRead := errors.New("the disk has failed")
	w := newWorld(341, 1<<20)
	l := w.prefix("k")
	learn := func(source Source) error {
		w.Find(l, 10)
		w.RecordWastedSeeks(l, 10*len(l.Partitions), 0)
		return w.Fill(source, w)
	}
	require.ErrorIs(t, learn(func(Listing, int, func(ring.PartitionID, string) bool) error { return errRead }), errRead)
	require.Equal(t, l, w.Find(l, 10))

	w.during = func() {
		for i := range maxConcurrentPutBytes / 4000 {
			w.put(fmt.Sprintf("%04000d", i))
		}
	}
	require.NoError(t, learn(w.source))
	require.Equal(t, l, w.Find(l, 10), "some of the keys that have arrived are lost")

	w.during, w.keys = nil, nil
	require.NoError(t, learn(w.source))
	require.Empty(t, w.Find(l, 10).Partitions)
}

func BenchmarkAdd(b *testing.B) {
	w := newWorld(341, 64<<20)
	r := rand.New(rand.NewPCG(1, 2))
	var key []byte
	for range 3 {
		w.Find(w.prefix("user/"), 1)
		w.RecordWastedSeeks(w.prefix("user/"), 341, 0)
	}
	require.NoError(b, w.Fill(w.source, w))
	for b.Loop() {
		n := r.IntN(500_000)
		key = fmt.Appendf(key[:0], "user/%07d/field%d", n/4, n%4)
		w.Add(ring.PartitionOf(key, 341), unsafeString(key))
		w.leafOf(unsafeString(key)).idleRepacks = 0
	}
}
