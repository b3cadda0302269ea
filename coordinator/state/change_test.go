package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// handedOver returns p with another in-sync replica as primary, marked as released.
func handedOver(p ring.Partition) ring.Partition {
	p = p.Clone()
	p.Released = true
	for _, r := range p.InSync {
		if r != p.Primary {
			p.Primary = r
			return p
		}
	}
	return p
}

func TestChangesOfOneCommandAreDecidedOneByOne(t *testing.T) {
	s := statetest.Formed(t)
	at := func(i int) ring.Partition { return s.State.Table.Partitions[i] }
	stale, foreign := statetest.WithoutFollower(at(1)), statetest.WithoutFollower(at(2))
	stale.Epoch++
	foreign.ID = 99
	below := at(3)
	below.InSync = []ring.Replica{below.Primary}
	twice := statetest.WithoutFollower(at(0))
	twice.Primary = twice.InSync[len(twice.InSync)-1]
	out := s.ApplyAll(statetest.ChangesCommand(statetest.OneChange(statetest.WithoutFollower(at(0)), ring.Replica{}), statetest.OneChange(stale, ring.Replica{}),
		statetest.OneChange(foreign, ring.Replica{}), statetest.OneChange(below, ring.Replica{}), statetest.OneChange(statetest.WithoutFollower(at(4)), ring.Replica{}),
		statetest.OneChange(twice, ring.Replica{})))
	require.NoError(t, out[0].Err)
	statetest.Refused(t, kverr.StaleEpoch, out[1].Err)
	statetest.Refused(t, kverr.BadRequest, out[2].Err)
	statetest.Refused(t, kverr.Conflict, out[3].Err)
	require.NoError(t, out[4].Err)
	statetest.Refused(t, kverr.StaleEpoch, out[5].Err, "two changes from one state")
	for i, want := range []ring.Epoch{2, 1, 1, 1, 2} {
		require.Equal(t, want, at(i).Epoch, "partition %d", i)
	}
	require.True(t, out[0].Partition.Equal(&s.State.Table.Partitions[0]))
	require.EqualValues(t, 11, s.State.PartitionShort[0])
	require.Zero(t, s.State.PartitionShort[1])
}

func TestReleasedIsBelievedOfThePrimaryAlone(t *testing.T) {
	s := statetest.Formed(t)
	p := s.State.Table.Partitions[0]
	out := s.ApplyAll(statetest.ChangesCommand(statetest.OneChange(handedOver(p), ring.Replica{})))
	require.NoError(t, out[0].Err, "the coordinators themselves")
	require.False(t, out[0].Partition.Released)
	p = s.State.Table.Partitions[0]
	for name, asker := range map[string]ring.Replica{
		"the one that takes over": handedOver(p).Primary,
		"another disk":            {Node: p.Primary.Node, Store: 5},
	} {
		out := s.ApplyAll(statetest.ChangesCommand(statetest.OneChange(handedOver(p), asker)))
		statetest.Refused(t, kverr.Conflict, out[0].Err, name)
	}
	out = s.ApplyAll(statetest.ChangesCommand(statetest.OneChange(handedOver(p), p.Primary)))
	require.NoError(t, out[0].Err)
	require.True(t, out[0].Partition.Released)

	// The new primary restarts. That raises the epoch, and Released applied only to the epoch before.
	taker := s.State.Table.Member(out[0].Partition.Primary.Node)
	m := ringpb.FromMember(taker)
	m.BootCount++
	require.NoError(t, s.Apply(statetest.RegisterCommand("k", m)))
	require.False(t, s.State.Table.Partitions[0].Released)
	require.Equal(t, out[0].Partition.Epoch.Next(), s.State.Table.Partitions[0].Epoch)
}

func TestSinceWhenAPartitionIsShort(t *testing.T) {
	s := statetest.Formed(t)
	p := s.State.Table.Partitions[0]
	down := statetest.ChangesCommand(statetest.OneChange(statetest.WithoutFollower(p), ring.Replica{}))
	down.UnixMillis = 100
	s.ApplyAll(down)
	p = s.State.Table.Partitions[0].Clone()
	joiner := p.Joining[0]
	p.Joining = nil
	still := statetest.ChangesCommand(statetest.OneChange(p, ring.Replica{}))
	still.UnixMillis = 200
	s.ApplyAll(still)
	require.EqualValues(t, 100, s.State.PartitionShort[0], "it has been since the first change")
	require.EqualValues(t, 200, s.State.PartitionChanged[0])
	for i, edit := range []func(*ring.Partition){
		func(p *ring.Partition) { p.Joining = []ring.Replica{joiner} },
		func(p *ring.Partition) { p.InSync, p.Joining = append(p.InSync, joiner), nil },
	} {
		p = s.State.Table.Partitions[0].Clone()
		edit(&p)
		require.NoError(t, s.ApplyAll(statetest.ChangesCommand(statetest.OneChange(p, ring.Replica{})))[0].Err, i)
	}
	require.Zero(t, s.State.PartitionShort[0])
}
