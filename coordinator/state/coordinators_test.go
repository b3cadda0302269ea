package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestLeavingIsKept(t *testing.T) {
	s := statetest.New(t)
	leave := func(id, after string) error {
		return s.Apply(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangeCoordinator{
			ChangeCoordinator: &kringv1.ChangeCoordinatorCommand{Id: id, After: after, Kind: kringv1.ChangeCoordinatorCommand_KIND_LEAVES},
		}})
	}
	require.NoError(t, leave("c1", "c4"))
	require.Empty(t, s.State.Gone(), "c4 does not vote yet")
	require.NoError(t, leave("c2", ""))
	require.Equal(t, []string{"c2"}, s.State.Gone())
	require.NoError(t, leave("c2", "c5"))
	require.Equal(t, []string{"c2"}, s.State.Gone(), "permanently")
	require.NoError(t, leave("c4", ""))
	require.Equal(t, []string{"c2", "c4"}, s.State.Gone())
	require.NotContains(t, s.State.Leaving, "c1", "what it waited for never comes")
	require.Error(t, leave("c1", "c1"))
	require.Error(t, leave("", ""))
}
