package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// An operator can set a node's zone to none. That differs from the node's own zone: after a restart, in a snapshot and
// when an operation is canceled.
func TestZoneSetToNone(t *testing.T) {
	s := statetest.Formed(t)
	zone := func() string { return s.State.Table.Member("n2").Zone }
	starts := func(boot uint64, zone string) {
		restarted := statetest.Member(2)
		restarted.BootCount, restarted.Zone = boot, zone
		s.Must(statetest.RegisterCommand("k", restarted))
	}
	starts(2, "a")
	require.Equal(t, "a", zone())

	none := &kringv1.Operation{Kind: state.OpZone, NodeId: "n2", NoZone: true}
	s.Must(statetest.StartCommand(none, "token"))
	require.Empty(t, zone())
	err := s.Apply(statetest.StartCommand(&kringv1.Operation{Kind: state.OpZone, NodeId: "n2"}, "token"))
	require.Equal(t, kverr.IdempotencyMismatch, kverr.CodeOf(err), "as it was started with is something else")
	s.ThroughSnapshot()
	starts(3, "c")
	require.Empty(t, zone(), "it counts instead of what the node says")

	set := s.Start(&kringv1.Operation{Kind: state.OpZone, NodeId: "n2", Zone: "b"})
	require.Equal(t, "b", zone())
	s.ThroughSnapshot()
	s.Must(statetest.OpChangeCommand(set.Id, state.OpCanceled, ""))
	require.Empty(t, zone(), "none was set before")
	starts(4, "a")
	require.Empty(t, zone())

	started := s.Start(&kringv1.Operation{Kind: state.OpZone, NodeId: "n2"})
	require.Equal(t, "a", zone(), "as the node says")
	require.Empty(t, s.State.Overrides)
	s.Must(statetest.OpChangeCommand(started.Id, state.OpCanceled, ""))
	require.Empty(t, zone(), "none was set before")

	back := s.Start(&kringv1.Operation{Kind: state.OpZone, NodeId: "n2", Zone: "b"})
	starts(5, "")
	s.Must(statetest.OpChangeCommand(back.Id, state.OpCanceled, ""))
	require.Empty(t, s.State.Overrides, "none is what the node says by now")
	require.ErrorContains(t, s.Apply(statetest.StartCommand(&kringv1.Operation{Kind: state.OpZone, NodeId: "n2", Zone: "b", NoZone: true}, "")), "one of them")
}

func TestZoneKeepsTheMachine(t *testing.T) {
	s := statetest.Formed(t)
	zone := func() string { return s.State.Table.Member("n2").Zone }
	starts := func(boot uint64, machine string) {
		restarted := statetest.Member(2)
		restarted.BootCount, restarted.Zone = boot, ring.JoinZone("a", machine)
		s.Must(statetest.RegisterCommand("k", restarted))
	}
	set := func(zone string) *kringv1.Operation {
		return s.Start(&kringv1.Operation{Kind: state.OpZone, NodeId: "n2", Zone: zone, NoZone: zone == ""})
	}
	starts(2, "h1")
	set("b")
	require.Equal(t, "b", zone(), "older coordinators must come to the same result")
	s.Must(state.RaiseLevelTo(clusterlevel.Balance))
	set("")
	require.Equal(t, "machine=h1", zone())
	set("b/machine=other")
	require.Equal(t, "b/machine=other", zone())
	set("b")
	require.Equal(t, "b/machine=h1", zone())
	s.Must(statetest.OpChangeCommand(set("c").GetId(), state.OpCanceled, ""))
	require.Equal(t, "b/machine=h1", zone())
	s.ThroughSnapshot()
	starts(3, "h2")
	require.Equal(t, "b/machine=h2", zone(), "the node has moved")
}
