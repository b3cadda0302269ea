package store_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/folder"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

// folderStore has folders of the given sizes. A size of 0 stands for a key outside any folder.
type folderStore struct {
	store.Scanner
	ids   []ring.PartitionID
	names []string
}

func newFolderStore(t testing.TB, partitions uint32, sizes []int) *folderStore {
	h := storetest.NewHandle(t, store.NewMemory(store.Options{}))
	t.Cleanup(func() { require.NoError(t, h.Close()) })
	s, seqs := &folderStore{Scanner: h.Store}, make([]uint64, partitions)
	for id := range ring.PartitionID(partitions) {
		s.ids = append(s.ids, id)
	}
	put := func(key string) {
		id := ring.PartitionOf([]byte(key), partitions)
		seqs[id]++
		h.Write(id, storetest.Put(seqs[id], 1, key, "v"))
	}
	for i, size := range sizes {
		if i == len(sizes)-2 { // the last keys stay staged
			require.NoError(t, h.Flush())
		}
		name := fmt.Sprintf("%06d", i)
		if size == 0 {
			put(name)
		} else {
			name += "/"
		}
		for n := range size {
			put(fmt.Sprint(name, n))
		}
		s.names = append(s.names, name)
	}
	return s
}

// list reads all pages, and returns their keys and folders in ascending order.
func (s *folderStore) list(t testing.TB, in store.ScanRange) (names []string, pages int) {
	rule := folder.Rule{Separator: []byte("/")}
	in.Separator, in.Bytes = rule.Separator, 1<<20
	for more := true; more; pages++ {
		page, err := s.Scan(s.ids, in)
		require.NoError(t, err)
		for i := range page.Keys {
			key := page.Keys[i].Key
			names = append(names, string(rule.Before(key)))
			if in.Reverse {
				in.To = rule.Before(key)
			} else {
				in.From = rule.After(key)
			}
		}
		more = page.More
	}
	if in.Reverse {
		slices.Reverse(names)
	}
	return names, pages
}

func TestFoldersOfAnySizeAppearOnce(t *testing.T) {
	for seed := range uint64(6) {
		r, sizes := rand.New(rand.NewPCG(seed, 0)), make([]int, 60)
		for i := range sizes {
			sizes[i] = []int{0, 1, 5, 20, 100}[r.IntN(5)]
		}
		s := newFolderStore(t, uint32(1+seed), sizes)
		for i, keys := range []int{1, 1, 2, 2, 7, 7, 100, 100} {
			names, pages := s.list(t, store.ScanRange{Keys: keys, Reverse: i%2 == 0})
			require.Equal(t, s.names, names)
			require.Equal(t, (len(names)+keys-1)/keys, pages)
		}
	}
}

// A scan pauses after each piece of work, so the pauses measure its cost. The time is virtual, because a few delayed
// reads make the disk count as cold, and a scan of a cold disk seeks past each folder.
func TestFoldersCostAboutTheirCount(t *testing.T) {
	for _, size := range []int{20, 100, 600} {
		synctest.Test(t, func(t *testing.T) {
			s, pauses := newFolderStore(t, 32, slices.Repeat([]int{size}, 6000/size)), 0
			in := store.ScanRange{Keys: 1000, Pause: func() error { pauses++; return nil }}
			s.list(t, in)
			ofFolders := pauses
			in.Count, pauses = true, 0
			s.list(t, in)
			require.LessOrEqual(t, ofFolders, 3*pauses, "folders of %d keys", size)
		})
	}
}

func TestLateScanReturnsItsFolders(t *testing.T) {
	s := newFolderStore(t, 4, []int{9, 9, 9})
	for left, want := range map[time.Duration]int{time.Hour: 1, -time.Second: 3} {
		names, pages := s.list(t, store.ScanRange{Keys: 10, Deadline: time.Now().Add(left)})
		require.Equal(t, s.names, names)
		require.Equal(t, want, pages)
	}
}

// BenchmarkFolders lists and counts the same keys in 341 partitions, as one node of three has them.
func BenchmarkFolders(b *testing.B) {
	for _, size := range []int{1, 7, 67, 670, 6700} {
		s := newFolderStore(b, 341, slices.Repeat([]int{size}, 67_000/size))
		for _, count := range []bool{true, false} {
			b.Run(fmt.Sprintf("keys=%d/count=%t", size, count), func(b *testing.B) {
				for b.Loop() {
					s.list(b, store.ScanRange{Keys: 1001, Count: count})
				}
			})
		}
	}
}
