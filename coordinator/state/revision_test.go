package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestRevisionRisesOnlyWithTheSettingsThatItDates(t *testing.T) {
	s := statetest.New(t)
	s.Must(statetest.MintCommand(1, 1, 1))
	ttl := func(prefix string) *kringv1.CoordinatorCommand {
		return state.SetDefaultTTL(&kringv1.SetDefaultTTLRequest{Rule: &kringv1.DefaultTTL{Prefix: []byte(prefix), Millis: 1}})
	}
	rises := func(cmd *kringv1.CoordinatorCommand) bool {
		before := s.State.Table.Settings.Revision
		s.Must(cmd)
		return s.State.Table.Settings.Revision > before
	}
	require.False(t, rises(state.RaiseLevelTo(clusterlevel.Revisions-1)))
	require.False(t, rises(ttl("a")), "older coordinators would not do the same")
	require.True(t, rises(state.RaiseLevelTo(clusterlevel.Revisions)))
	require.True(t, rises(ttl("b")))
	require.False(t, rises(ttl("b")))
	require.False(t, rises(statetest.RegisterCommand("", statetest.Member(1))))
	s.State.Restored = new(kringv1.CoordinatorSnapshot_Restored)
	require.False(t, rises(ttl("c")), "the settings of a backup stay as old as they are")
}
