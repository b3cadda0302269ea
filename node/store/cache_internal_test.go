package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
)

// TestOldReadsAreNotKept checks that a read does not cache its value if the partition was flushed to Pebble since the
// read began. That value may be outdated.
func TestOldReadsAreNotKept(t *testing.T) {
	var c valueCache
	c.init(1 << 20)
	key := unsafeCacheKey(3, 1, []byte("key"))
	old := Value{Version: 1, Value: []byte("old")}
	before := c.flushCount(3)
	require.NoError(t, c.updateAfterFlush(3, 1, nil, false))
	c.fill(3, key, &old, before)
	_, ok := c.get(key)
	require.False(t, ok)

	c.fill(3, key, &old, c.flushCount(3))
	v, ok := c.get(key)
	require.True(t, ok)
	require.Equal(t, old, v)

	e := &entry.Entry{Op: entry.OpPut, Seq: 2, Key: []byte("key"), Value: []byte("new")}
	records := map[string][]byte{"key": appendValue(nil, appendDataKey(nil, 3, 1, e.Key), e), "other": nil}
	require.NoError(t, c.updateAfterFlush(3, 1, records, true))
	v, ok = c.get(key)
	require.True(t, ok)
	require.Equal(t, Value{Version: 2, Value: []byte("new")}, v)
	require.NoError(t, c.updateAfterFlush(3, 1, map[string][]byte{"key": nil}, false))
	_, ok = c.get(key)
	require.False(t, ok)

	other := map[string][]byte{"other": appendValue(nil, appendDataKey(nil, 3, 1, []byte("other")), e)}
	for _, all := range []bool{false, true} {
		require.NoError(t, c.updateAfterFlush(3, 1, other, all))
		_, ok = c.get(unsafeCacheKey(3, 1, []byte("other")))
		require.Equal(t, all, ok)
	}
}
