package integrity

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// noDamage is a store that reports no local damage.
type noDamage struct{ repair.Store }

func (noDamage) Damage() repair.Report { return repair.Report{} }

func TestWhenANodeAsksForAnEmptyStore(t *testing.T) {
	began, down := time.Now(), errors.New("n2 is down")
	for _, c := range []struct {
		name  string
		left  repair.Report
		err   error
		after time.Duration
		asks  bool
	}{
		{"a table, for a moment", repair.Report{Pending: 1, DamagedTables: 1}, down, time.Second, false},
		{"a table, for long", repair.Report{Pending: 1, DamagedTables: 1}, down, replaceStoreAfter, true},
		{"a table that is too large", repair.Report{Pending: 1, DamagedTables: 1}, repair.ErrTooLarge, 0, true},
		{"a value, for long", repair.Report{Pending: 1}, down, time.Hour, false},
		{"a lost value", repair.Report{LostValues: 1}, repair.ErrLost, time.Hour, false},
	} {
		r := &Repairer{lastErr: c.err}
		r.recordAttempt(&c.left, c.err, began.Add(-c.after))
		r.recordTableDamage(&c.left, began.Add(-c.after))
		require.Equal(t, c.asks, r.needsEmptyStore() != nil, c.name)
	}

	r, beat := &Repairer{disk: noDamage{}, unrepairableErr: store.ErrCorrupt}, new(kringv1.HeartbeatRequest)
	r.Report(beat, store.Stats{DataBytes: 1 << 30, FreeBytes: 1 << 30})
	require.False(t, beat.GetWantsEmptyStore(), "the refill would not fit")
	require.Contains(t, beat.GetConcerns()[0].GetRemedy(), "free 513 MiB")
	r.Report(beat, store.Stats{DataBytes: 1 << 30, FreeBytes: 2 << 30})
	require.True(t, beat.GetWantsEmptyStore())
}
