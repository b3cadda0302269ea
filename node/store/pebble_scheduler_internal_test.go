package store

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/store/internal/tablerepair"
)

// waitingDB allows one compaction at a time, and always has one waiting.
type waitingDB struct {
	pebble.DBForCompaction
	started atomic.Int32
}

func (*waitingDB) GetAllowedWithoutPermission() int { return 1 }

func (db *waitingDB) Schedule(pebble.CompactionGrantHandle) bool { return db.started.Add(1) > 0 }

func TestCompactionsWaitForTheStartAndAfterDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, db := newCompactionScheduler(), new(waitingDB)
		s.Register(2, db)
		defer s.Unregister()
		started := func() int32 { synctest.Wait(); return db.started.Load() }
		early, _ := s.TrySchedule()
		require.False(t, early, "pebble.Open would wait for it")
		require.Zero(t, started())
		s.enable()
		require.EqualValues(t, 1, started())
		second, _ := s.TrySchedule()
		require.False(t, second)

		s.compactionEnded(pebble.CompactionInfo{Err: &tablerepair.Error{Path: "000007.sst", Err: ErrCorrupt}})
		s.Done()
		require.EqualValues(t, 1, started())
		<-time.After(compactionRetryDelay)
		require.EqualValues(t, 2, started())
	})
}
