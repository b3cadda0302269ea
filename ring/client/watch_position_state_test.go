package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func FuzzStatePosition(f *testing.F) {
	plain := positionScope{historyID: 7, partitionCount: 2}.encode([]uint64{5, unknownSeq})
	f.Add(string(plain.withStateCursor(&stateCursor{lastKey: []byte("k")})), []byte("key"))
	f.Add("a.b", []byte{0})
	f.Fuzz(func(t *testing.T, text string, key []byte) {
		if at, page := Position(text).split(); page != nil {
			require.Equal(t, Position(text), at.withStateCursor(page))
		}
		Position(text).After(Range{}, 2, []Item{{Key: key, Version: 9}})

		whole := plain.withStateCursor(&stateCursor{lastKey: key})
		at, page := whole.split()
		require.Equal(t, plain, at)
		require.Equal(t, string(key), string(page.lastKey))
		at, _ = whole[:len(whole)-1].split()
		require.Equal(t, NoPosition, at, "a position that is cut off must not skip keys")
	})
}

func TestPositionAfter(t *testing.T) {
	s := positionScope{historyID: 7, partitionCount: 4}
	seqs := []uint64{5, 5, 5, 5}
	before := s.encode(seqs).withStateCursor(&stateCursor{lastKey: []byte("b")})
	seqs[ring.PartitionOf([]byte("a"), 4)] = 8
	require.Equal(t, s.encode(seqs).withStateCursor(&stateCursor{lastKey: []byte("c")}),
		before.After(Range{}, 4, []Item{{Key: []byte("c"), Version: 2}, {Key: []byte("a"), Version: 8}}))
	require.Equal(t, NoPosition, NoPosition.After(Range{}, 4, nil))
}
