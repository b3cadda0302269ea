package store

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// FuzzScanHeap merges sources that read two keys at a time, so that later keys may lack the shared prefix.
func FuzzScanHeap(f *testing.F) {
	for _, reverse := range []bool{false, true} {
		f.Add("a,b/1,b/2,b/3,b/4,b/5,b/6,b/7,c/1,c/2,c/3,c/4,c/5,c/6,c/7,d", reverse)
		f.Add("k/1,k/2,k/3,k/4,k/5,k/6,k/7,l,m,z/1,z/2,z/3,z/4,z/5,z/6,z/7", reverse)
		f.Add("a,a\x00,a\x00\x00,b12345678x,b12345678y,b12345678z,\xff\xff\xff\xff\xff\xff\xff\xff,\xff", reverse)
	}
	f.Fuzz(func(t *testing.T, list string, reverse bool) {
		want := slices.Compact(slices.Sorted(strings.SplitSeq(list, ",")))
		if reverse {
			slices.Reverse(want)
		}
		sources, unread := make([]scanSource, 3), map[*scanSource][]bufferedKey{}
		for i, key := range want {
			src := &sources[i%len(sources)]
			unread[src] = append(unread[src], bufferedKey{data: []byte(key), keyBytes: int32(len(key))})
		}
		fill := func(src *scanSource) {
			n := min(2, len(unread[src]))
			src.keys, src.pos, unread[src] = unread[src][:n], 0, unread[src][n:]
		}
		for src := range unread {
			fill(src)
		}
		var heap scanHeap
		var got []string
		for heap.init(sources, reverse); !heap.isEmpty(); heap.fixFirst() {
			src := heap.first()
			got = append(got, string(src.head().key()))
			src.pos++
			if src.pos == len(src.keys) {
				fill(src)
			}
		}
		require.Equal(t, want, got)
	})
}
