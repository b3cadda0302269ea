package node

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/ring"
)

// TestADirectoryFromTheSameRun: after a power cut of all three nodes, one comes back long before the others. It has a
// copy of its data directory from the same run. Writes that were acknowledged after the copy are on the disks of the
// others, and must not be lost.
func TestADirectoryFromTheSameRun(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const keys = 40
		v := newVirtual(t, 3, ring.Settings{Partitions: 4, Replicas: 3, MinInSync: 2})
		cl, rng := v.client(), rand.New(rand.NewPCG(1, 1))
		put := func(value string) {
			for i := range keys {
				_, err := cl.Put(t.Context(), fmt.Append(nil, i), []byte(value))
				require.NoError(t, err)
			}
		}
		put("before")
		copied := v.disks["n1"].CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
		put("after")
		for _, m := range v.members { // all at the same time, so that none sees another fail
			v.fabric.isolate(string(m.id), true)
		}
		for _, m := range v.members {
			left := v.disks[m.id].CrashClone(vfs.CrashCloneCfg{RNG: rng})
			v.kill(m)
			v.disks[m.id] = left
			v.fabric.isolate(string(m.id), false)
		}
		v.disks["n1"] = copied
		v.start(v.members[0])
		await.Until(t, "it leads everything", func() bool {
			for _, p := range v.coordinator.current().Partitions {
				if p.Primary.Node != "n1" {
					return false
				}
			}
			return true
		})
		v.start(v.members[1])
		v.start(v.members[2])
		v.healthy()
		for i := range keys {
			got, err := cl.Get(t.Context(), fmt.Append(nil, i))
			require.NoError(t, err)
			require.Equal(t, "after", string(got.Value), "key %d", i)
		}
	})
}
