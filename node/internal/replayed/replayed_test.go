package replayed

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNotesKeepTheNewestRequests(t *testing.T) {
	const added = entriesPerBlock*maxBlocks + 1
	var notes RequestIndex
	for i := range uint64(added) {
		notes.Add(10*i, Request{HybridTime: i})
	}
	for _, i := range []uint64{entriesPerBlock, 2*entriesPerBlock - 1, added - 1} {
		r, ok := notes.Find(10 * i)
		require.True(t, ok, i)
		require.Equal(t, i, r.HybridTime)
	}
	for _, address := range []uint64{0, 10 * (entriesPerBlock - 1), 10*entriesPerBlock + 1, 10 * added} {
		_, ok := notes.Find(address)
		require.False(t, ok, address)
	}
}
