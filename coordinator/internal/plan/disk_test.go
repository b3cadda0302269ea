package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestDiskAtAThresholdKeepsItsState(t *testing.T) {
	var d Disk
	m, now := &ring.Member{}, epochStart
	// pass reports these free MiB in turns for a minute, and returns how often the state has changed.
	pass := func(mib ...uint64) (changes int) {
		for i := range 60 {
			now = now.Add(time.Second)
			free := mib[i/5%len(mib)] << 20
			d = d.Heard(&kringv1.Load{DiskFreeBytes: free, DiskFull: free < 128<<20}, 256<<20, now)
			var c Condition
			d.Judge(&c, m)
			if m.Reluctant != c.Full || m.Full != c.NoSpace {
				changes++
			}
			m.Reluctant, m.Full = c.Full, c.NoSpace
		}
		return changes
	}
	require.Zero(t, pass(300, 260))
	require.Equal(t, 1, pass(250, 300))
	require.Zero(t, pass(300), "it stays low below 320 MiB")
	require.Zero(t, pass(200, 5000), "space that does not last")
	require.Equal(t, 1, pass(120, 150))
	require.Equal(t, ring.StandingFull, m.Standing())
	require.Equal(t, 1, pass(200))
	require.Equal(t, 1, pass(400))
	require.Equal(t, ring.StandingFit, m.Standing())
}

func TestFullNodeIsSetAsideOnlyIfOthersHaveRoom(t *testing.T) {
	table := *statetest.Formed(t).State.Table
	setAside := func(others Condition) bool {
		v := View{}
		for i := range table.Members {
			v[table.Members[i].Node] = others
		}
		v["n1"] = Condition{Full: true, NoSpace: true, Reported: true}
		changes := StateChanges(&table, v)
		return len(changes) > 0 && changes[0].GetFull()
	}
	require.True(t, setAside(Condition{}))
	require.False(t, setAside(Condition{Full: true}), "all disks fill together")
}
