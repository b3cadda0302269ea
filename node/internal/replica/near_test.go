package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func (r *rig) getNear(i int, key string) string {
	r.now++ // a read at the very time of a change may be from before it
	ev := &Read{Near: true, Key: []byte(key), ReadAt: r.now}
	r.nodes[i].core.Step(r.now, ev)
	return [...]string{"allowed", NearNoLease: "no lease", NearWritten: "written", NearExpired: "expired"}[ev.NearRefusal]
}

// leased returns a rig in which n3 has a near lease.
func leased(t *testing.T) *rig {
	r := openedWithMinInSync(t)
	require.Equal(t, "no lease", r.getNear(2, "a"))
	r.settle()
	require.Equal(t, "allowed", r.getNear(2, "a"))
	return r
}

func TestNearLeasesLeaveNoGaps(t *testing.T) {
	r := leased(t)
	for range 500 {
		r.pass(10 * time.Millisecond)
		require.Equal(t, "allowed", r.getNear(2, "a"))
	}
	require.Equal(t, "no lease", r.getNear(0, "a"), "a primary answers no near read")
}

func TestOnlyWrittenKeysAreRefused(t *testing.T) {
	r := leased(t)
	r.put(0, "w", "a", 1, nil)
	r.settle()
	require.Equal(t, "written", r.getNear(2, "a"))
	require.Equal(t, "allowed", r.getNear(2, "b"))
	r.put(0, "w", "b", 1, nil)
	r.settle()
	require.Equal(t, "allowed", r.getNear(2, "a"), "the next append says that the primary has applied it")
	r.pass(4 * tickEvery)
	require.Equal(t, "allowed", r.getNear(2, "b"), "and so does the next grant")
}

func TestFramesHaveNothingOfNearReadsWithoutReaders(t *testing.T) {
	quiet := func(r *rig) {
		t.Helper()
		for range 10 {
			r.now = r.now.add(tickEvery)
			r.put(0, "w", "a", 1, nil)
			for _, n := range r.nodes {
				n.core.Step(r.now, &Tick{})
				for _, to := range n.core.peerList {
					var f Frame
					_, err := n.core.Collect(r.now, to.replica, &f)
					require.NoError(t, err)
					require.Empty(t, describeNear(&f))
					for _, a := range f.Appends {
						require.Zero(t, a.Visible)
					}
				}
				require.Nil(t, n.core.partitions[0].nearReads)
			}
		}
	}
	quiet(openedWithMinInSync(t))
	r := leased(t)
	r.pass(nearIdleTimeout + time.Second)
	quiet(r)
}

func TestRemovalOfASilentHolderAddsNoWait(t *testing.T) {
	r := leased(t)
	r.isolate("n3")
	r.put(0, "w", "a", 1, nil)
	for len(r.nodes[0].changes) == 0 {
		r.pass(10 * time.Millisecond)
	}
	next := r.nodes[0].changes[0].Desired
	next.Epoch = 2
	r.configure(next, 0, 1)
	r.pass(200 * time.Millisecond)
	require.Equal(t, "w: ok version 2", r.told(0))
	require.Equal(t, "no lease", r.getNear(2, "a"))
}

func TestHandoverWaitsOnlyForTheConfirmation(t *testing.T) {
	r := leased(t)
	r.nodes[0].core.Step(r.now, &Release{Epoch: 1, To: r.nodes[1].replica})
	require.Empty(t, r.nodes[0].core.Out.Changes, "n3 may still answer reads")
	r.settle()
	require.Equal(t, "no lease", r.getNear(2, "a"))
	require.Len(t, r.nodes[0].changes, 1, "no time has passed")
	require.True(t, r.nodes[0].changes[0].Desired.Released)
}

func TestFollowerThatStopsOrIsSidelinedLosesItsLeaseAtOnce(t *testing.T) {
	for name, begin := range map[string]func(r *rig){
		"stops": func(r *rig) { r.nodes[2].core.Step(r.now, &Leave{}) },
		"sidelined": func(r *rig) {
			r.nodes[0].core.sideline(&Sideline{Nodes: []ring.NodeID{"n3"}})
			r.pass(time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := leased(t)
			begin(r)
			r.settle()
			require.Equal(t, "no lease", r.getNear(2, "a"))
			require.Zero(t, r.nodes[0].core.nearLeasesExpireAt(r.nodes[0].core.partitions[0]), "no commit will wait for it")
		})
	}
}
