package coordinator

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/proto/kverr"
)

// TestDamagedTogether: three nodes fall silent and ask for empty disks at the same time. No other node has their
// partitions, so all three are refused.
//
// All three copies must stay in sync. Otherwise a node that is declared failed a moment before the others leaves the
// in-sync sets, and may then replace its disk.
func TestDamagedTogether(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := prepareCluster(t, 1, 3)
		p := c.processes[0]
		change := p.change
		p.change = func(cfg *Config) {
			change(cfg)
			cfg.SilentAfter, cfg.HungAfter, cfg.MinInSync = testSilentAfter, testHungAfter, 3
		}
		p.start()
		c.allReady()
		var stops []func()
		for i := range 3 {
			n := newNode(i + 1)
			_, err := n.register(t, p)
			require.NoError(t, err)
			stops = append(stops, n.beat(t, c))
		}
		c.formed()
		var asking sync.WaitGroup
		for i, stop := range stops {
			asking.Go(func() {
				stop()
				wiped := newNode(i + 1)
				wiped.member.StoreId = uint64(9000 + i)
				_, err := wiped.register(t, p)
				statetest.Refused(t, kverr.WrongStore, err)
			})
		}
		asking.Wait()
		table := c.leader().coordinator.mapFeed.table()
		for i := range table.Partitions {
			for _, r := range table.Partitions[i].InSync {
				require.True(t, table.Holds(r), "%s was replaced", r)
			}
		}
	})
}

// TestWhoAsksDoesNotVouch: a node was heard recently and then asked for an empty disk. Its copies do not count as
// complete for another node.
func TestWhoAsksDoesNotVouch(t *testing.T) {
	r := newDiskReplacements()
	heard := time.Now()
	require.False(t, r.requestedSince("n1", heard))
	r.recordRequest("n1", heard.Add(time.Millisecond))
	require.True(t, r.requestedSince("n1", heard))
	require.False(t, r.requestedSince("n2", heard))
	require.False(t, r.requestedSince("n1", heard.Add(time.Second)), "it works again")
}
