package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// If the coordinators are the outdated side, the node's directory has the only present data.
func TestCoordinatorsThatMissedAStartAdviseToKeepTheDirectory(t *testing.T) {
	s := statetest.Formed(t)
	c := statetest.RegisterCommand("k", statetest.Member(1))
	r := c.GetRegister()
	r.Member.BootCount, r.Member.StartId = 2, 20
	require.NoError(t, s.Apply(c))
	r.Member.BootCount, r.Member.StartId, r.StartsBefore = 4, 40, []uint64{30}
	err := s.Apply(c)
	statetest.Refused(t, kverr.WrongStore, err)
	require.ErrorContains(t, err, "keep this one and run 'kring coordinator rebuild'")
}

// A data directory restored from a backup is refused, even after as many starts as the original.
func TestADirectoryThatWasSetBackIsRefused(t *testing.T) {
	s := statetest.Formed(t)
	start := func(boot, own uint64, before ...uint64) error {
		c := statetest.RegisterCommand("k", statetest.Member(1))
		r := c.GetRegister()
		r.Member.BootCount, r.Member.StartId, r.StartsBefore = boot, own, before
		return s.Apply(c)
	}
	require.NoError(t, start(2, 20, 10), "the first start told no number")
	require.NoError(t, start(2, 20, 10), "the answer was lost")
	require.NoError(t, start(3, 30, 20))
	require.NoError(t, start(6, 60, 30, 40, 50), "some starts were not heard of")

	// A copy of the directory, made after the second start.
	for boot := uint64(3); boot < 12; boot++ {
		err := start(boot, 1000+boot, 20)
		statetest.Refused(t, kverr.WrongStore, err)
		require.NotContains(t, err.Error(), "%!")
	}
	statetest.Refused(t, kverr.WrongStore, start(6, 61, 50), "as often started as the original")
	statetest.Refused(t, kverr.WrongStore, start(7, 70), "nothing told")

	again, err := state.Decode(s.Encoded())
	require.NoError(t, err)
	s.State = again
	statetest.Refused(t, kverr.WrongStore, start(7, 1007, 20), "nor after a snapshot")
	require.NoError(t, start(7, 70, 60))

	// The disk is lost. From then on, the starts of its replacement count.
	wiped := func(boot, own uint64, before ...uint64) *kringv1.CoordinatorCommand {
		c := statetest.RegisterCommand("", statetest.Member(1))
		r := c.GetRegister()
		r.Member.StoreId, r.Member.BootCount, r.Member.StartId, r.StartsBefore = 77, boot, own, before
		return c
	}
	require.NoError(t, s.Apply(wiped(1, 500)))
	statetest.Refused(t, kverr.WrongStore, s.Apply(wiped(2, 501, 60)))
	require.NoError(t, s.Apply(wiped(2, 501, 500)))
}
