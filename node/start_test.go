package node

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// countedLog counts the reads of its log.
type countedLog struct {
	store.Store
	reads     atomic.Int64
	forgetful bool // its replay has indexed no requests
}

func (s *countedLog) Replayed(p ring.PartitionID, seq uint64) (replayed.Request, bool) {
	if s.forgetful {
		return replayed.Request{}, false
	}
	return s.Store.Replayed(p, seq)
}

func (s *countedLog) Entries(p ring.PartitionID, from, to uint64, maxBytes int) ([][]byte, error) {
	s.reads.Add(1)
	return s.Store.Entries(p, from, to, maxBytes)
}

func TestVirtualStartReadsNoEntryAgain(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := unstartedVirtual(t)
		v.startAll(1, ring.Settings{Partitions: 2, Replicas: 1, MinInSync: 1})
		m, cl := v.members[0], v.client()
		for i := range 40 {
			_, _, err := cl.Incr(t.Context(), coldKey(i%20), int64(i))
			require.NoError(t, err)
		}
		v.stop(m)
		disk, err := v.disk(m)
		require.NoError(t, err)
		defer func() { require.NoError(t, disk.Close()) }()
		start := func(forgetful bool) (requests [][]byte, reads int64) {
			log := &countedLog{Store: disk, forgetful: forgetful}
			cfg := replica.DefaultConfig()
			cfg.Self = ring.Replica{Node: m.id, Store: disk.Identity().Store}
			cfg.Boot = disk.Identity().Boot
			e, err := newEngine(cfg, diskReader{store: log}, func() replica.Time { return 1 })
			require.NoError(t, err)
			return append(e.core.Requests(0), e.core.Requests(1)...), log.reads.Load()
		}
		fromLog, reads := start(true)
		require.Positive(t, reads)
		fromNotes, reads := start(false)
		require.Zero(t, reads)
		require.Equal(t, fromLog, fromNotes)
	})
}
