package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/store/internal/keyspan"
)

func TestCompactionsCoverNeighbouringTablesIfThereIsRoom(t *testing.T) {
	const size = maxCompactionBytes / 2
	lowest := make([]pebble.SSTableInfo, 5)
	for i := range lowest {
		lowest[i].Smallest.UserKey, lowest[i].Size = []byte{'a' + byte(i)}, size
	}
	spans := func(bounds ...string) (spans []keyspan.Span) {
		for i := 0; i < len(bounds); i += 2 {
			spans = append(spans, keyspan.Span{From: []byte(bounds[i]), To: []byte(bounds[i+1])})
		}
		return spans
	}
	for free, want := range map[uint64][]keyspan.Span{
		1 << 40: spans("a1", "c", "c", "c1", "e1", "e2"),
		size:    spans("a1", "a4", "b1", "c", "c", "c1", "e1", "e2"),
	} {
		ranges, bytes := newDeleting(free).reclaimer.splitIntoCompactions(spans("a1", "a2", "a3", "a4", "b1", "c1", "e1", "e2"), lowest)
		require.Equal(t, want, ranges)
		require.EqualValues(t, 4*size, bytes)
	}
}

func TestComparisonRepeatsOnlyAfterAFlush(t *testing.T) {
	d := newDeleting(0)
	d.staged.flushMu.Lock()
	defer d.staged.flushMu.Unlock()
	for flushes, want := range map[bool][]bool{false: {true}, true: {true, false}} {
		var unlocked []bool
		require.NoError(t, d.readUnlocked(d.expiryIndexOf(5, 1), func(expiryIndex) error {
			free := d.staged.flushMu.TryLock()
			unlocked = append(unlocked, free)
			if free {
				defer d.staged.flushMu.Unlock()
			}
			if flushes {
				return d.indexExpiries(nil, 5, &stagedPartition{generation: 1}, nil)
			}
			return nil
		}))
		require.Equal(t, want, unlocked)
	}
}

func TestCollectorPausesUnlessBacklogged(t *testing.T) {
	d := newDeleting(1 << 40)
	c := &d.collector
	c.liveBytes = 1 << 30
	for dead, rests := range map[int64]bool{c.liveBytes: true, 2 * c.liveBytes: false} {
		c.recordGarbage([]*fileUsage{{file: &valueFile{size: c.liveBytes + dead}, liveBytes: c.liveBytes}})
		require.Equal(t, dead, d.Backlog().ValueBytes)
		require.Equal(t, rests, c.roundInterval(0, true) > 0)
	}
}
