package node

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestMovesYieldToClients(t *testing.T) {
	const rereplicated, ms = 7, time.Millisecond
	for name, tc := range map[string]struct {
		clients       bool
		partitions    []ring.PartitionID
		worked, pause time.Duration
		chunk         int
	}{
		"without clients":  {false, []ring.PartitionID{1}, ms, 0, chunkBytes},
		"a re-replication": {true, []ring.PartitionID{rereplicated}, ms, 0, chunkBytes},
		"one move":         {true, []ring.PartitionID{1}, ms, 3 * ms, 64 << 10},
		"four moves":       {true, []ring.PartitionID{1, 2, 3, 4}, ms, 12 * ms, 64 << 10},
		"a slow disk":      {true, []ring.PartitionID{1}, time.Second, 20 * ms, 64 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, limits := newPacer(), &kringv1.TransferLimits{Repairs: []uint32{rereplicated}}
				if tc.clients {
					limits.FetchesApartMicros = 1
				}
				p.tell(limits)
				var moves sync.WaitGroup
				began := time.Now()
				for _, id := range tc.partitions {
					require.Equal(t, tc.chunk, p.chunkBytes(id))
					moves.Go(func() { p.yield(t.Context(), id, tc.worked) })
				}
				moves.Wait()
				require.Equal(t, tc.pause, time.Since(began))
			})
		})
	}
}
