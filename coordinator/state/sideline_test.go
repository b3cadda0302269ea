package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func sideline(c *kringv1.SidelineCommand) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Sideline{Sideline: c}}
}

func beginSideline(node, cause string) *kringv1.CoordinatorCommand {
	return sideline(&kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_Begin{Begin: &kringv1.Sideline{NodeId: node, Cause: cause}}})
}

func TestSidelineOutlastsARestart(t *testing.T) {
	s := statetest.Formed(t)
	statetest.Refused(t, kverr.NotFound, s.Apply(beginSideline("n99", "disk")))
	s.Must(beginSideline("n1", "disk"))
	for i, want := range []bool{true, false} {
		m := statetest.Member(i + 1)
		m.BootCount, m.Sidelined = 2, !want // a node has no say in it
		s.Must(statetest.RegisterCommand("", m))
		require.Equal(t, want, s.State.Table.Members[i].Sidelined)
	}
}

// TestOperatorWinsARaceWithTheLeader: the leader may propose a command just after an operator's.
func TestOperatorWinsARaceWithTheLeader(t *testing.T) {
	s := statetest.Formed(t)
	s.Must(beginSideline("n1", "operator"))
	s.Must(beginSideline("n1", "disk"))
	s.Must(sideline(&kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_End{End: "n1"}}))
	s.Must(sideline(&kringv1.SidelineCommand{Change: &kringv1.SidelineCommand_Off{Off: true}}))
	s.Must(beginSideline("n2", "disk"))
	require.True(t, s.State.Table.Member("n1").Sidelined)
	require.False(t, s.State.Table.Member("n2").Sidelined)
}
