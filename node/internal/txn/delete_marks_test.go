package txn

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
)

func TestNewestDeletesAreExact(t *testing.T) {
	deletes := NewDeletes(0)
	key := func(seq uint64) []byte { return strconv.AppendUint(nil, seq, 10) }
	for seq := uint64(1); seq <= 3*maxExactDeletes; seq++ {
		deletes.Note(&entry.Entry{Op: entry.OpTransaction, Parts: []entry.Entry{{Op: entry.OpDelete, Seq: seq, Key: key(seq)}}})
		require.LessOrEqual(t, deletes.Of([]byte("never deleted")), max(seq, maxExactDeletes)-maxExactDeletes)
	}
	for seq := uint64(1); seq <= 3*maxExactDeletes; seq++ {
		require.GreaterOrEqual(t, deletes.Of(key(seq)), seq)
	}
}
