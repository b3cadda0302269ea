package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func FuzzStatePosition(f *testing.F) {
	plain := scope{history: 7, count: 2}.encode([]uint64{5, unknownSeq})
	f.Add(string(plain.within(&statePage{after: []byte("k")})), []byte("key"))
	f.Add("a.b", []byte{0})
	f.Fuzz(func(t *testing.T, text string, key []byte) {
		if at, page := Position(text).split(); page != nil {
			require.Equal(t, Position(text), at.within(page))
		}
		Position(text).After(Range{}, 2, []Item{{Key: key, Version: 9}})

		whole := plain.within(&statePage{after: key})
		at, page := whole.split()
		require.Equal(t, plain, at)
		require.Equal(t, string(key), string(page.after))
		at, _ = whole[:len(whole)-1].split()
		require.Equal(t, NoPosition, at, "a position that is cut off must not skip keys")
	})
}

func TestPositionAfter(t *testing.T) {
	s := scope{history: 7, count: 4}
	seqs := []uint64{5, 5, 5, 5}
	before := s.encode(seqs).within(&statePage{after: []byte("b")})
	seqs[ring.PartitionOf([]byte("a"), 4)] = 8
	require.Equal(t, s.encode(seqs).within(&statePage{after: []byte("c")}),
		before.After(Range{}, 4, []Item{{Key: []byte("c"), Version: 2}, {Key: []byte("a"), Version: 8}}))
	require.Equal(t, NoPosition, NoPosition.After(Range{}, 4, nil))
}
