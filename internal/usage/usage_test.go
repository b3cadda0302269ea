package usage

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
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// memory is a Source. Its time is over after a number of pauses.
type memory struct {
	keys         [][]stored // indexed by partition
	values       map[string]string
	heads        map[string]bool
	sizes        map[string]int // the sizes of the users' keys, as they should be reported
	paused, time int
	failure      error
}

type stored struct {
	key  string
	size int
}

func newMemory(partitions int) *memory {
	return &memory{keys: make([][]stored, partitions), values: map[string]string{}, heads: map[string]bool{}, sizes: map[string]int{}}
}

func (m *memory) store(key string, size int) {
	p := ring.PartitionOf([]byte(key), uint32(len(m.keys)))
	m.keys[p] = append(m.keys[p], stored{key, size})
}

func (m *memory) put(key string, size int) {
	m.store(key, size)
	m.sizes[key] = len(key) + size
}

func (*memory) Charge(int, int) error              { return nil }
func (*memory) ReserveMemory(int) error            { return nil }
func (*memory) Read([]tree.Page) ([]string, error) { return nil, errors.New("no page was stored") }

// putTree stores a list of 1 KB elements. It was created at the first key, and renamed to the others.
func (m *memory) putTree(elements int, keys ...string) (key, head string) {
	t := tree.New(m, tree.PageBytes)
	for i := range elements {
		t.Insert(i, tree.Item{Value: strings.Repeat("e", 1000-tree.ItemBytes)})
	}
	for _, key = range keys {
		encoded, writes := t.Flush(key)
		head = string(encoded)
		for _, w := range writes {
			if _, exists := m.values[w.Key]; !exists {
				m.store(w.Key, len(w.Value))
			}
			m.values[w.Key] = string(w.Value)
		}
	}
	m.put(key, len(head))
	m.values[key], m.heads[key] = head, true
	m.sizes[key] += 1000 * elements
	return key, head
}

func (m *memory) between(p ring.PartitionID, from, to []byte) []stored {
	at := func(key []byte) int {
		i, _ := slices.BinarySearchFunc(m.keys[p], string(key), func(s stored, key string) int { return strings.Compare(s.key, key) })
		return i
	}
	return m.keys[p][at(from):at(to)]
}

func (m *memory) Sizes(p ring.PartitionID, from, to []byte, visit func([]byte, int) bool) error {
	for _, s := range m.between(p, from, to) {
		if !visit([]byte(s.key), s.size) {
			break
		}
	}
	return m.failure
}

// DiskBytes is as coarse as Pebble's estimate, lacks large values, and has more garbage in some partitions than in others.
func (m *memory) DiskBytes(p ring.PartitionID, from, to []byte) (sum uint64, _ error) {
	for _, s := range m.between(p, from, to) {
		sum += uint64(len(s.key) + 30 + s.size%2048)
	}
	return (sum*uint64(10+p%7)/10/4096 + 1) * 4096, nil
}

func (m *memory) Value(_ ring.PartitionID, key []byte) (value, contentType string, _ error) {
	if m.heads[string(key)] {
		contentType = tree.ContentTypePrefix + "list"
	}
	return m.values[string(key)], contentType, nil
}

func (m *memory) Pause() float64 {
	m.paused++
	return float64(m.paused) / float64(m.time)
}

const unlimited = math.MaxInt

func (m *memory) request(prefix string, within ...string) *kringv1.GetUsageRequest {
	req := &kringv1.GetUsageRequest{Prefix: []byte(prefix)}
	for _, w := range within {
		req.Within = append(req.Within, []byte(w))
	}
	for p := range m.keys {
		req.Partitions = append(req.Partitions, uint32(p))
		slices.SortFunc(m.keys[p], func(a, b stored) int { return strings.Compare(a.key, b.key) })
	}
	return req
}

func (m *memory) measure(t *testing.T, req *kringv1.GetUsageRequest, pauses int, seed uint64) *kringv1.GetUsageResponse {
	t.Helper()
	m.paused, m.time = 0, pauses
	r, err := Measure(m, req, uint32(len(m.keys)), rand.New(rand.NewPCG(seed, 0)))
	require.NoError(t, err)
	return r
}

// truth returns the parts of a request, and their total.
func (m *memory) truth(req *kringv1.GetUsageRequest) (parts map[string]amount, total amount) {
	parts = map[string]amount{}
	for key, size := range m.sizes {
		rest, counts := strings.CutPrefix(key, string(req.GetPrefix()))
		if counts && (req.Within == nil || slices.ContainsFunc(req.Within, func(w []byte) bool { return strings.HasPrefix(key, string(w)) })) {
			name := rest[:strings.IndexAny(rest, "/:")+1]
			parts[name] = amount{parts[name].keys + 1, parts[name].bytes + uint64(size)}
			total.add(amount{1, uint64(size)})
		}
	}
	return parts, total
}

func partsOf(r *kringv1.GetUsageResponse) map[string]amount {
	parts := map[string]amount{}
	for _, row := range r.GetParts() {
		parts[string(row.GetName())] = amount{row.GetKeys(), row.GetBytes()}
	}
	return parts
}

func TestEnoughTimeGivesExactFigures(t *testing.T) {
	pieces := []string{"a", "a/", "b:", "/", ".redis/", "{t}", "\xff", "\xff/", "0", ";"}
	for seed := range uint64(8) {
		random, m := rand.New(rand.NewPCG(seed, 1)), newMemory(1+int(seed%4))
		name := func(most int) (name string) {
			for range random.IntN(most + 1) {
				name += pieces[random.IntN(len(pieces))]
			}
			return name
		}
		for range 3000 {
			if key := name(6); key != "" && m.sizes[key] == 0 {
				m.put(key, random.IntN(5000))
			}
		}
		m.putTree(100, name(2)+"tree")
		for range 10 {
			prefix, within := name(1), []string(nil)
			for range random.IntN(4) {
				within = append(within, prefix+name(2))
			}
			req := m.request(prefix, within...)
			parts, total := m.truth(req)
			r := m.measure(t, req, unlimited, seed)
			require.Equal(t, parts, partsOf(r), "seed %d, %v", seed, req)
			require.Equal(t, []any{total, total.keys, false, false}, []any{amount{r.Keys, r.Bytes}, r.KeysRead, r.Estimate, r.Rough})
			require.Len(t, r.Largest, min(int(total.keys), LargestKeys))
			for _, k := range r.Largest {
				require.EqualValues(t, m.sizes[string(k.Name)], k.Bytes)
			}
		}
	}
}

// Each part is a case in which a plain sample of partitions is wrong.
func TestEstimateOfSkewedData(t *testing.T) {
	slowtest.Mark(t)
	random, m := rand.New(rand.NewPCG(1, 1)), newMemory(64)
	tenants := rand.NewZipf(random, 1.3, 1, 40)
	for i := range 200_000 {
		m.put(fmt.Sprintf("user:%d:name", i), 50+random.IntN(100))
		switch {
		case i%2 == 0:
			m.put(fmt.Sprintf("user:{one tag}:%d", i), 20)
		case i%4 == 1:
			m.put(fmt.Sprintf("tenant/{%d}/%d", tenants.Uint64(), i), 100)
		case i%5000 == 3:
			m.put(fmt.Sprint("video/", i), random.IntN(1<<20))
		}
	}
	m.putTree(10_000, "user:ranking")
	slow := m.measure(t, m.request(""), 20, 0) // it does not finish the first pass
	require.True(t, slow.Rough)
	parts, _ := m.truth(m.request(""))
	require.InEpsilon(t, parts["user:"].bytes, partsOf(slow)["user:"].bytes, 0.2)
	for _, prefix := range []string{"", "user:", "user:{one tag}:"} {
		req := m.request(prefix)
		parts, total := m.truth(req)
		for seed := range uint64(3) {
			r := m.measure(t, req, int(total.keys)/2500, seed)
			require.True(t, r.Estimate)
			require.Empty(t, r.Skipped)
			require.Less(t, r.KeysRead, total.keys/2)
			require.InEpsilon(t, total.keys, r.Keys, 0.1)
			require.InEpsilon(t, total.bytes, r.Bytes, 0.1)
			found := partsOf(r)
			for name, want := range parts {
				if 20*want.bytes > total.bytes {
					require.InDelta(t, want.keys, found[name].keys, max(0.1*float64(want.keys), 3), "%s%s", prefix, name) // a sample scales a single key, too
					require.InEpsilon(t, want.bytes, found[name].bytes, 0.1, "%s%s", prefix, name)
				}
			}
			for _, row := range r.Parts {
				require.True(t, r.Rough || row.Estimate || parts[string(row.Name)] == found[string(row.Name)], "%s is not exact", row.Name)
			}
			if prefix == "" {
				require.Equal(t, []any{"user:ranking", false, parts["video/"]}, []any{string(r.Largest[0].Name), r.Rough, found["video/"]})
			}
		}
	}
}

func TestMemoryIsBoundedWithManyParts(t *testing.T) {
	tally := NewTally(nil)
	held := 0
	for i := range 100_000 {
		tally.count(fmt.Appendf(nil, "%d:name", i), 100)
		tally.count(fmt.Appendf(nil, "large:%d", i), 10)
		held = max(held, len(tally.parts)*partOverheadBytes)
	}
	require.LessOrEqual(t, held, maxTallyBytes)
	r := tally.Result()
	require.Equal(t, []any{uint64(200_000), false, true}, []any{r.Keys, r.Estimate, r.Rough})
	require.Equal(t, amount{100_000, 1_000_000}, partsOf(r)["large:"])
	truncateParts(r, 1000)
	require.Less(t, len(r.Parts), 100)
	require.Equal(t, "large:", string(r.Parts[0].Name))
}

func TestPagesCountOnlyForTheirCollection(t *testing.T) {
	m := newMemory(64)
	key, head := m.putTree(50, "old", "new/list")
	m.putTree(50, "replaced")
	m.heads["replaced"] = false
	r := m.measure(t, m.request(""), unlimited, 0)
	require.Less(t, r.Bytes, uint64(1000), "garbage does not count, and distant pages are for the gateway")
	paged, name := tree.PagedBytes(head)
	require.Len(t, r.Distant, 1)
	require.Equal(t, []string{key, string(name)}, []string{string(r.Distant[0].Key), string(r.Distant[0].Tree)})

	tally := NewTally(nil)
	tally.Merge(r)
	tally.AddPages([]byte(key), uint64(len(head)), paged)
	require.Equal(t, amount{1, uint64(m.sizes[key])}, partsOf(tally.Result())["new/"])
	require.Len(t, tally.Result().Largest, 2)
	require.EqualValues(t, m.sizes[key], tally.Result().Largest[0].Bytes)

	require.Empty(t, m.measure(t, m.request("", "old", "r"), unlimited, 0).Distant, "a token sees no other names")
	require.Zero(t, m.measure(t, m.request(".redis/pages/"), unlimited, 0).Keys)
}

func TestShortTimeAndErrorsAreReported(t *testing.T) {
	m := newMemory(64)
	for i := range 40_000 {
		m.put(fmt.Sprint("k", i), 10)
	}
	req := m.request("")
	require.NotEmpty(t, m.measure(t, req, 1, 0).Skipped)
	for _, pauses := range []int{3, 6, 12} {
		r := m.measure(t, req, pauses, 0)
		require.Empty(t, r.Skipped, "a slow node estimates")
		require.InEpsilon(t, 40_000, partsOf(r)[""].keys, 0.1)
		require.True(t, r.Estimate)
	}

	m.failure, m.time = errors.New("broken disk"), unlimited
	_, err := Measure(m, req, 64, rand.New(rand.NewPCG(0, 0)))
	require.ErrorIs(t, err, m.failure)
}
