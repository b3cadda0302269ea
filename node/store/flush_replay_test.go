package store_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// TestLongReplayIsFlushed: once the entries from before a crash are applied again, another crash does not repeat them.
func TestLongReplayIsFlushed(t *testing.T) {
	const count = 10_000
	fs := vfs.NewCrashableMem()
	open := func(fs vfs.FS) store.Store {
		options := storetest.Small()
		options.FS, options.FlushEvery, options.FlushBytes, options.SegmentBytes = fs, time.Hour, 1<<30, 4<<20
		s, err := store.New("node", options)
		require.NoError(t, err)
		return s
	}
	entries := make([]*entry.Entry, count)
	for i := range entries {
		entries[i] = storetest.Put(uint64(i+1), 1, strconv.Itoa(i%10), "v")
	}
	h := storetest.NewHandle(t, open(fs))
	require.NoError(t, h.Await(h.Log(5, entries...)))
	require.NoError(t, h.Close())

	h = storetest.NewHandle(t, open(fs))
	h.Commit(5, entries...)
	await.Until(t, "the replay is on disk", func() bool {
		crashed := open(fs.CrashClone(vfs.CrashCloneCfg{}))
		defer func() { require.NoError(t, crashed.Close()) }()
		return crashed.Recovered()[0].Applied == count
	})
	require.NoError(t, h.Close())
}
