package store_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

// scanMillis is the time at which checkScan lists.
const scanMillis = 1 << 40

// TestScanMatchesAModel compares listings with a sorted map, while keys are written, deleted and flushed, and expire.
func TestScanMatchesAModel(t *testing.T) {
	slowtest.Mark(t)
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 7))
		h := storetest.NewHandle(t, store.NewMemory(store.Options{}))
		model := map[string]string{}
		var seqs [8]uint64
		for range 600 {
			key := fmt.Sprintf("%x", r.IntN(400))
			id := ring.PartitionOf([]byte(key), uint32(len(seqs)))
			seqs[id]++
			e := storetest.Put(seqs[id], 1, key, fmt.Sprint(seqs[id]))
			switch r.IntN(12) {
			case 0, 1:
				e = &entry.Entry{Seq: seqs[id], Epoch: 1, HybridTime: e.HybridTime, Op: entry.OpDelete, Key: []byte(key)}
				delete(model, key)
			case 2:
				e.Value = bytes.Repeat([]byte{byte(seqs[id])}, 5000)
				model[key] = string(e.Value)
			case 3:
				require.NoError(t, h.Flush())
				model[key] = string(e.Value)
			case 4, 5:
				e.Attributes = entry.Attributes{ContentType: "a/b", ExpiresMillis: scanMillis + r.Uint64N(3) - 1}
				e.Attributes.Metadata = []entry.Pair{{Name: "a", Value: "1"}, {Name: "b"}}[:r.IntN(3)]
				model[key] = string(e.Value)
				if e.Attributes.Expired(scanMillis) {
					delete(model, key)
				}
			default:
				model[key] = string(e.Value)
			}
			h.Write(id, e)
		}
		for range 30 {
			checkScan(t, h.Store, r, model, len(seqs))
		}
		require.NoError(t, h.Close())
	}
}

// Each pause stands for a fixed amount of seeks and of bytes read.
func TestTheWorkOfAScanFollowsItsAnswer(t *testing.T) {
	const partitions = 64
	h := storetest.NewHandle(t, store.NewMemory(store.Options{}))
	defer func() { require.NoError(t, h.Close()) }()
	for i := range 30 * partitions {
		key, value := fmt.Sprintf("%04d", i), string(make([]byte, 2000))
		h.Write(ring.PartitionID(i%partitions), storetest.Put(uint64(i/partitions+1), 1, key, value))
	}
	h.Write(0, storetest.Put(31, 1, "large", string(make([]byte, 9000))))
	require.NoError(t, h.Flush())
	pauses := 0
	in := store.ScanRange{Values: true, Keys: 8192, Bytes: 100_000, Pause: func() error { pauses++; return nil }}
	found, err := h.Store.Scan(firstPartitions(partitions), in)
	require.NoError(t, err)
	require.Len(t, found.Keys, 50)
	require.LessOrEqual(t, pauses, 1)

	for maxValue, want := range map[int]int{0: 9000, 9000: 9000, 8999: 0} {
		in.From, in.MaxValue = []byte("large"), maxValue
		found, err = h.Store.Scan(firstPartitions(partitions), in)
		require.NoError(t, err)
		require.Len(t, found.Keys[0].Value.Value, want)
		require.Equal(t, 9000, found.Keys[0].Size)
	}
}

func TestAttributesCountForTheSizeOfAScan(t *testing.T) {
	const keys = 100
	h := storetest.NewHandle(t, store.NewMemory(store.Options{}))
	defer func() { require.NoError(t, h.Close()) }()
	attributes := entry.Attributes{ContentType: "text/plain", ExpiresMillis: 1 << 50}
	metadata := []entry.Pair{{Name: "note", Value: string(make([]byte, 1000))}}
	for i := range keys {
		e := storetest.Put(uint64(i+1), 1, fmt.Sprintf("%04d", i), "v")
		e.Attributes, e.Attributes.Metadata = attributes, metadata
		h.Write(0, e)
	}
	in := store.ScanRange{Values: true, Keys: keys, Bytes: 10_000}
	found, err := h.Store.Scan(firstPartitions(1), in)
	require.NoError(t, err)
	require.Equal(t, 10, len(found.Keys))
	require.Equal(t, metadata, found.Keys[0].Attributes.Metadata)

	in.Values = false
	found, err = h.Store.Scan(firstPartitions(1), in)
	require.NoError(t, err)
	require.Equal(t, keys, len(found.Keys))
	require.Equal(t, attributes, found.Keys[0].Attributes)
}

// checkScan lists a random range in pages, in a random direction.
func checkScan(t *testing.T, s store.Scanner, r *rand.Rand, model map[string]string, partitions int) {
	t.Helper()
	var ids []ring.PartitionID
	for id := range partitions {
		ids = append(ids, ring.PartitionID(id))
	}
	bound := func() []byte {
		if r.IntN(3) == 0 {
			return nil
		}
		return fmt.Appendf(nil, "%x", r.IntN(400))
	}
	in := store.ScanRange{
		From: bound(), To: bound(), Reverse: r.IntN(2) == 0, Values: r.IntN(2) == 0, Keys: 1 + r.IntN(60), Bytes: 1 << (8 + r.IntN(12)),
	}
	in.NowMillis = scanMillis
	if r.IntN(3) == 0 {
		in.FirstHash, in.LastHash = r.Uint64()/2, 1<<63|r.Uint64()
	}
	var want []string
	for key := range model {
		if h := xxhash.Sum64String(key); in.LastHash != 0 && (h < in.FirstHash || h > in.LastHash) {
			continue
		}
		if key >= string(in.From) && (in.To == nil || key < string(in.To)) {
			want = append(want, key)
		}
	}
	slices.Sort(want)
	if in.Reverse {
		slices.Reverse(want)
	}
	counting := in
	counting.Count = true
	counted, err := s.Scan(ids, counting)
	require.NoError(t, err)
	require.EqualValues(t, len(want), counted.Count)

	var got []string
	for more := true; more; {
		page, err := s.Scan(ids, in)
		require.NoError(t, err)
		require.LessOrEqual(t, len(page.Keys), in.Keys)
		for _, k := range page.Keys {
			got = append(got, string(k.Key))
			require.Equal(t, len(model[string(k.Key)]), k.Size)
			if in.Values {
				require.Equal(t, model[string(k.Key)], string(k.Value.Value))
			} else {
				require.Nil(t, k.Value.Value)
			}
		}
		if more = page.More; more {
			last := page.Keys[len(page.Keys)-1].Key
			if in.Reverse {
				in.To = last
			} else {
				in.From = append(last, 0)
			}
		}
	}
	require.Equal(t, want, got, "%+v", in)
}

// A scan pauses after each piece of work, so the pauses measure its cost.
func TestScanSeeksPastFolders(t *testing.T) {
	h := storetest.NewHandle(t, store.NewMemory(store.Options{}))
	for i := range uint64(4000) {
		h.Write(ring.PartitionID(i%2), storetest.Put(i/2+1, 1, fmt.Sprintf("%d/%d", i%3, i), "v"))
	}
	for _, reverse := range []bool{false, true} {
		for separator, entries := range map[string]int{"/": 3, ":": 4000} {
			costly := false
			found, err := h.Store.Scan([]ring.PartitionID{0, 1}, store.ScanRange{
				Separator: []byte(separator), Reverse: reverse, Keys: 5000, Bytes: 1 << 20,
				Pause: func() error { costly = true; return nil },
			})
			require.NoError(t, err)
			require.Len(t, found.Keys, entries)
			require.Equal(t, entries > 3, costly)
		}
	}
	require.NoError(t, h.Close())
}

// BenchmarkScan lists pages of a store with many keys in 341 partitions, as one node of three has them.
func BenchmarkScan(b *testing.B) {
	h := storetest.NewHandle(b, store.NewMemory(store.Options{}))
	const partitions, keys = 341, 200_000
	var ids []ring.PartitionID
	var seqs [partitions]uint64
	for i := range keys {
		key := fmt.Sprintf("user/%012d", i)
		id := ring.PartitionOf([]byte(key), partitions)
		seqs[id]++
		h.Write(id, storetest.Put(seqs[id], 1, key, "0123456789abcdef"))
	}
	for id := range ring.PartitionID(partitions) {
		ids = append(ids, id)
	}
	require.NoError(b, h.Flush())
	for _, n := range []int{100, 1000, 8192} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			in := store.ScanRange{Keys: n, Bytes: 4 << 20}
			for b.Loop() {
				page, err := h.Store.Scan(ids, in)
				require.NoError(b, err)
				in.From = nil
				if page.More {
					in.From = append(page.Keys[len(page.Keys)-1].Key, 0)
				}
			}
			b.ReportMetric(float64(n)*float64(b.N)/b.Elapsed().Seconds(), "keys/s")
		})
	}
	require.NoError(b, h.Close())
}
