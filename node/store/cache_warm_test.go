package store_test

import (
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// warmerHook returns a file system that calls reading before the warmer first reads a file through its iterator.
func warmerHook(fs vfs.FS, reading func()) vfs.FS {
	var once sync.Once
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.Contains(string(debug.Stack()), "warmBatch") {
			once.Do(reading)
		}
		return nil
	}))
}

// missUntilWarming reads enough keys of partition 5 to start the warmer.
func missUntilWarming(t *testing.T, h *storetest.Handle) {
	for i := range uint64(8) {
		_, ok, err := h.Get(5, []byte(twinKey(i+1)))
		require.NoError(t, err)
		require.True(t, ok)
	}
}

// The iterator of the warmer still shows the values that were changed and flushed after it was opened.
func TestWarmingKeepsNoOldValues(t *testing.T) {
	const changed, deleted = 100, 101 // in the first batch, but in a block that no read has cached
	for _, flushes := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			reached, resume := make(chan struct{}), make(chan struct{})
			options := storetest.Small()
			options.FS = warmerHook(vfs.NewMem(), func() { close(reached); <-resume })
			options.ValueCacheBytes, options.FlushEvery = 32<<20, time.Hour
			s, err := store.New("store", options)
			require.NoError(t, err)
			h := storetest.NewHandle(t, s)
			defer func() { require.NoError(t, h.Close()) }()
			for seq := uint64(1); seq <= twinKeys; seq++ {
				h.Write(5, storetest.Put(seq, 1, twinKey(seq), storetest.Noise(seq, 500)))
			}
			require.NoError(t, h.Flush())
			missUntilWarming(t, h)
			<-reached

			deletion := storetest.Put(twinKeys+2, 1, twinKey(deleted), "")
			deletion.Op, deletion.Value = entry.OpDelete, nil
			h.Write(5, storetest.Put(twinKeys+1, 1, twinKey(changed), "new"), deletion)
			if flushes { // otherwise, the old values are cached while the new ones are staged
				require.NoError(t, h.Flush())
			}
			close(resume)
			<-time.After(time.Second)
			require.NoError(t, h.Flush())

			_, _, _, warmed := h.InMemory(5, []byte(twinKey(twinKeys)), true)
			require.True(t, warmed)
			v, _, err := h.Get(5, []byte(twinKey(changed)))
			require.NoError(t, err)
			require.Equal(t, "new", string(v.Value))
			_, exists, err := h.Get(5, []byte(twinKey(deleted)))
			require.NoError(t, err)
			require.False(t, exists)
		})
	}
}

func TestWarmingReportsADamagedTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t)
		w.flip()
		w.options.ValueCacheBytes = 32 << 20
		w.open()
		missUntilWarming(t, w.local)
		<-time.After(time.Second)
		require.Positive(t, repairs(w.local).Damage().Pending)
		require.NotEmpty(t, w.unreadable())
		w.requireRepaired()
	})
}
