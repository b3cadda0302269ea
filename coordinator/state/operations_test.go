package state_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func statesCommand(s *state.State, to ring.MemberState, ids ...ring.NodeID) *kringv1.CoordinatorCommand {
	c := &kringv1.SetMemberStatesCommand{}
	for _, id := range ids {
		m := s.Table.Member(id)
		c.Changes = append(c.Changes, &kringv1.SetMemberStatesCommand_MemberStateChange{
			NodeId: string(id), StoreId: uint64(m.Store), BootCount: m.Boot, State: kringv1.MemberState(to),
		})
	}
	return &kringv1.CoordinatorCommand{
		UnixMillis: 19, KeepsEvents: true, Command: &kringv1.CoordinatorCommand_SetMemberStates{SetMemberStates: c},
	}
}

func TestOperationsRefused(t *testing.T) {
	drain := func(id string) *kringv1.Operation { return &kringv1.Operation{Kind: state.OpDrain, NodeId: id} }
	for name, test := range map[string]struct {
		before func(s *statetest.Scribe)
		op     *kringv1.Operation
		token  string
		code   kverr.Code
		says   string
	}{
		"no kind":        {op: &kringv1.Operation{NodeId: "n1"}, code: kverr.BadRequest, says: "which is none"},
		"join":           {op: &kringv1.Operation{Kind: state.OpJoin, NodeId: "n1"}, code: kverr.BadRequest, says: "kring node --id"},
		"no node":        {op: drain(""), code: kverr.BadRequest, says: "there are n1, n2, n3, n4"},
		"unknown node":   {op: drain("n9"), code: kverr.NotFound, says: `no node "n9"; there are n1, n2, n3, n4`},
		"token too long": {op: drain("n1"), token: strings.Repeat("t", 65), code: kverr.BadRequest, says: "65 bytes"},
		"second drain": {
			before: func(s *statetest.Scribe) { s.Start(drain("n1")) }, op: drain("n1"), code: kverr.Conflict, says: "drain of n1, has not ended",
		},
		"drained already": {
			before: func(s *statetest.Scribe) {
				op := s.Start(drain("n1"))
				s.Must(statetest.OpChangeCommand(op.Id, state.OpDone, ""))
			},
			op: drain("n1"), code: kverr.Conflict, says: "kring undrain n1",
		},
		"too few left": {
			before: func(s *statetest.Scribe) { s.Start(drain("n1")) }, op: drain("n2"), code: kverr.Conflict,
			says: "3 others must be up; there are 2 (n3, n4): start 1 more, or keep fewer copies first (kring replicas 2)",
		},
		"too few up": {
			before: func(s *statetest.Scribe) { s.Must(statesCommand(s.State, ring.MemberDown, "n4")) }, op: drain("n2"), code: kverr.Conflict,
			says: "n4 is down: start what is down",
		},
		"remove with too few left": {
			before: func(s *statetest.Scribe) { s.Must(statesCommand(s.State, ring.MemberDown, "n3", "n4")) },
			op:     &kringv1.Operation{Kind: state.OpRemove, NodeId: "n4"}, code: kverr.Conflict, says: "n3 is down",
		},
		"removal under way": {
			before: func(s *statetest.Scribe) { s.Start(&kringv1.Operation{Kind: state.OpRemove, NodeId: "n1"}) }, op: drain("n1"),
			code: kverr.Conflict, says: "removal of n1, has not ended",
		},
		"undrain of a node that is up": {
			op: &kringv1.Operation{Kind: state.OpUndrain, NodeId: "n1"}, code: kverr.Conflict, says: "does not drain",
		},
		"replace without a new node": {op: &kringv1.Operation{Kind: state.OpReplace, NodeId: "n1"}, code: kverr.BadRequest, says: "takes the place"},
		"replace by a stranger": {
			op: &kringv1.Operation{Kind: state.OpReplace, NodeId: "n1", OtherNodeId: "n8"}, code: kverr.NotFound, says: "kring node --id n8",
		},
		"replace by itself": {
			op: &kringv1.Operation{Kind: state.OpReplace, NodeId: "n1", OtherNodeId: "n1"}, code: kverr.BadRequest, says: "own place",
		},
		"replace by one that is down": {
			before: func(s *statetest.Scribe) { s.Must(statesCommand(s.State, ring.MemberDown, "n4")) },
			op:     &kringv1.Operation{Kind: state.OpReplace, NodeId: "n1", OtherNodeId: "n4"}, code: kverr.Conflict, says: "n4 is down",
		},
		"replace by one that drains": {
			before: func(s *statetest.Scribe) { s.Start(drain("n4")) }, op: &kringv1.Operation{Kind: state.OpReplace, NodeId: "n1", OtherNodeId: "n4"},
			code: kverr.Conflict, says: "n4 drains",
		},
		"drain of one that takes a place": {
			before: func(s *statetest.Scribe) {
				s.Start(&kringv1.Operation{Kind: state.OpReplace, NodeId: "n1", OtherNodeId: "n4"})
			}, op: drain("n4"),
			code: kverr.Conflict, says: "takes the place of n1",
		},
		"weight too high": {
			op: &kringv1.Operation{Kind: state.OpWeight, NodeId: "n1", Weight: 10001}, code: kverr.BadRequest, says: "1 to 10000",
		},
		"weight of one that drains": {
			before: func(s *statetest.Scribe) { s.Start(drain("n4")) }, op: &kringv1.Operation{Kind: state.OpWeight, NodeId: "n4", Weight: 200},
			code: kverr.Conflict, says: "kring undrain n4",
		},
		"zone too long": {
			op: &kringv1.Operation{Kind: state.OpZone, NodeId: "n1", Zone: strings.Repeat("z", 129)}, code: kverr.BadRequest, says: "129 bytes",
		},
		"no copies":       {op: &kringv1.Operation{Kind: state.OpReplication}, code: kverr.BadRequest, says: "1 to 7"},
		"too many copies": {op: &kringv1.Operation{Kind: state.OpReplication, Replicas: 8}, code: kverr.BadRequest, says: "1 to 7"},
		"min above copies": {
			op: &kringv1.Operation{Kind: state.OpReplication, Replicas: 2, MinInSync: 3}, code: kverr.BadRequest, says: "min_in_sync 3",
		},
		"more copies than nodes": {
			op: &kringv1.Operation{Kind: state.OpReplication, Replicas: 5}, code: kverr.Conflict, says: "start 1 more",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := statetest.Formed(t)
			if test.before != nil {
				test.before(s)
			}
			err := s.Apply(statetest.StartCommand(test.op, test.token))
			statetest.Refused(t, test.code, err)
			require.ErrorContains(t, err, test.says)
		})
	}
	s := statetest.New(t)
	s.Must(statetest.MintCommand(16, 3, 2))
	s.Must(statetest.RegisterCommand("", statetest.Member(1)))
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.StartCommand(drain("n1"), "")), "not formed")
}

func TestATokenStartsOnce(t *testing.T) {
	s := statetest.Formed(t)
	op := &kringv1.Operation{Kind: state.OpReplication, Replicas: 2}
	s.Must(statetest.StartCommand(op, "t1"))
	first := s.Operation(s.Index)
	require.EqualValues(t, 2, first.GetMinInSync(), "as it was")
	s.Must(statetest.StartCommand(op, "t1"))
	require.Len(t, s.State.Operations.List, 1)
	statetest.Refused(t, kverr.IdempotencyMismatch, s.Apply(statetest.StartCommand(&kringv1.Operation{Kind: state.OpReplication, Replicas: 1}, "t1")))
	s.ThroughSnapshot()
	s.Must(statetest.StartCommand(op, "t1"))
	require.Len(t, s.State.Operations.List, 1)
}

func TestDrainUndrainAndCancel(t *testing.T) {
	s := statetest.Formed(t)
	op := s.Start(&kringv1.Operation{Kind: state.OpDrain, NodeId: "n1", Weight: 7})
	require.Zero(t, op.GetWeight(), "what the kind does not need is dropped")
	require.Equal(t, ring.MemberDraining, s.State.Table.Member("n1").State)
	s.Must(statetest.OpChangeCommand(op.Id, state.OpPaused, ""))
	nodes, all := controlOf(s).Paused()
	require.Equal(t, map[ring.NodeID]bool{"n1": true}, nodes)
	require.False(t, all)
	version := s.State.Operations.Version
	s.Must(statetest.OpChangeCommand(op.Id, state.OpPaused, ""))
	require.Equal(t, version, s.State.Operations.Version, "said again")
	s.Must(statetest.OpChangeCommand(op.Id, state.OpRunning, "waits for n2"))
	require.Equal(t, "waits for n2", s.Operation(op.Id).GetMessage())
	s.Must(statetest.OpChangeCommand(op.Id, state.OpCanceled, ""))
	require.Equal(t, ring.MemberUp, s.State.Table.Member("n1").State)
	require.EqualValues(t, 13, s.Operation(op.Id).GetEndedUnixMillis())
	for _, to := range []kringv1.OperationState{state.OpRunning, state.OpPaused, state.OpDone} {
		statetest.Refused(t, kverr.Conflict, s.Apply(statetest.OpChangeCommand(op.Id, to, "")))
	}
	statetest.Refused(t, kverr.NotFound, s.Apply(statetest.OpChangeCommand(999, state.OpPaused, "")))

	drained := s.Start(&kringv1.Operation{Kind: state.OpDrain, NodeId: "n1"})
	statetest.Refused(t, kverr.BadRequest, s.Apply(statetest.OpChangeCommand(drained.Id, 77, "")))
	s.Must(statetest.OpChangeCommand(drained.Id, state.OpDone, ""))
	require.Equal(t, ring.MemberDraining, s.State.Table.Member("n1").State, "it has been drained and stays so")
	removal := s.Start(&kringv1.Operation{Kind: state.OpRemove, NodeId: "n1"})
	s.Must(statetest.OpChangeCommand(removal.Id, state.OpCanceled, ""))
	require.Equal(t, ring.MemberDraining, s.State.Table.Member("n1").State, "as before the removal")
	s.Start(&kringv1.Operation{Kind: state.OpUndrain, NodeId: "n1"})
	require.Equal(t, ring.MemberUp, s.State.Table.Member("n1").State)
}

func controlOf(s *statetest.Scribe) *state.Control {
	c := s.State.Control()
	return &c
}

// An operator's settings for a node survive its restarts. Canceling an operation restores the values from before it.
func TestOverrides(t *testing.T) {
	s := statetest.Formed(t)
	member := func() *ring.Member { return s.State.Table.Member("n2") }
	weight := s.Start(&kringv1.Operation{Kind: state.OpWeight, NodeId: "n2", Weight: 300})
	require.EqualValues(t, 100, weight.GetWeightBefore())
	zone := s.Start(&kringv1.Operation{Kind: state.OpZone, NodeId: "n2", Zone: "b"})
	restarted := statetest.Member(2)
	restarted.BootCount, restarted.Zone, restarted.Weight = 2, "a", 50
	s.ThroughSnapshot()
	s.Must(statetest.RegisterCommand("k", restarted))
	version := s.State.Table.Version
	s.Must(statetest.RegisterCommand("k", restarted))
	require.Equal(t, version, s.State.Table.Version, "a repeat of the registration")
	require.EqualValues(t, 300, member().Weight)
	require.Equal(t, "b", member().Zone)

	again := s.Start(&kringv1.Operation{Kind: state.OpWeight, NodeId: "n2", Weight: 200})
	require.Equal(t, state.OpCanceled, s.Operation(weight.Id).GetState())
	require.Contains(t, s.Operation(weight.Id).GetMessage(), "took its place")
	s.Must(statetest.OpChangeCommand(again.Id, state.OpCanceled, ""))
	require.EqualValues(t, 300, member().Weight)
	s.Must(statetest.OpChangeCommand(zone.Id, state.OpCanceled, ""))
	require.Equal(t, "a", member().Zone, "none was set before: as the node says")
	s.Start(&kringv1.Operation{Kind: state.OpWeight, NodeId: "n2"})
	require.EqualValues(t, 50, member().Weight, "as the node says")
	require.Empty(t, s.State.Overrides)
}

func TestReplication(t *testing.T) {
	s := statetest.Formed(t)
	up := s.Start(&kringv1.Operation{Kind: state.OpReplication, Replicas: 4, MinInSync: 3})
	require.EqualValues(t, 4, s.State.Table.Settings.Replicas)
	require.EqualValues(t, 3, s.State.Table.Settings.MinInSync)
	require.EqualValues(t, 11, s.State.PartitionShort[3], "every partition lacks a copy since then")
	s.Must(statetest.OpChangeCommand(up.Id, state.OpCanceled, ""))
	require.EqualValues(t, 3, s.State.Table.Settings.Replicas)
	require.EqualValues(t, 2, s.State.Table.Settings.MinInSync)
	require.Zero(t, s.State.PartitionShort[3])
	down := s.Start(&kringv1.Operation{Kind: state.OpReplication, Replicas: 1})
	require.EqualValues(t, 1, s.State.Table.Settings.MinInSync, "no more than there are copies")
	s.Start(&kringv1.Operation{Kind: state.OpDrain, NodeId: "n1"})
	s.Must(statesCommand(s.State, ring.MemberDown, "n2"))
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.OpChangeCommand(down.Id, state.OpCanceled, "")), "the copies of before need three nodes")
}

func TestRemoveMember(t *testing.T) {
	s := statetest.Formed(t)
	n1 := *s.State.Table.Member("n1")
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.RemoveCommand("n1", uint64(n1.Store), 0)), "no operator asked for it")
	drain := s.Start(&kringv1.Operation{Kind: state.OpDrain, NodeId: "n1"})
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.RemoveCommand("n1", uint64(n1.Store), drain.Id)))
	removal := s.Start(&kringv1.Operation{Kind: state.OpRemove, NodeId: "n1"})
	require.Equal(t, state.OpCanceled, s.Operation(drain.Id).GetState())
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.RemoveCommand("n1", uint64(n1.Store), removal.Id)), "it has copies")
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.RemoveCommand("n1", 1, removal.Id)), "another disk")
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.RemoveCommand("n2", uint64(s.State.Table.Member("n2").Store), removal.Id)), "another node")
	statetest.Refused(t, kverr.NotFound, s.Apply(statetest.RemoveCommand("n9", 1, removal.Id)))
	s.Without("n1")
	s.Must(statetest.RemoveCommand("n1", uint64(n1.Store), removal.Id))
	require.Nil(t, s.State.Table.Member("n1"))
	require.Equal(t, state.OpDone, s.Operation(removal.Id).GetState())
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.OpChangeCommand(removal.Id, state.OpCanceled, "")))
	s.ThroughSnapshot()

	old := statetest.Member(1)
	old.BootCount = 9
	err := s.Apply(statetest.RegisterCommand("k", old))
	statetest.Refused(t, kverr.WrongStore, err)
	require.ErrorContains(t, err, "was removed from the cluster")
	require.ErrorContains(t, err, "delete the data directory")
	old.StoreId = 4711
	s.Must(statetest.RegisterCommand("", old))
	require.Equal(t, ring.StoreID(4711), s.State.Table.Member("n1").Store, "with an empty directory it is a new node")
}

func TestAReplacedNodeIsRemoved(t *testing.T) {
	s := statetest.Formed(t)
	s.Must(statetest.RegisterCommand("k", statetest.Member(5)))
	op := s.Start(&kringv1.Operation{Kind: state.OpReplace, NodeId: "n1", OtherNodeId: "n5"})
	s.Without("n1")
	s.Must(statetest.RemoveCommand("n1", uint64(s.State.Table.Member("n1").Store), op.Id))
	require.Nil(t, s.State.Table.Member("n1"))
}

func TestRebalanceSettings(t *testing.T) {
	s := statetest.Formed(t)
	for says, r := range map[string]*kringv1.Rebalance{
		"transfers_per_node":    {TransfersPerNode: 257},
		"transfers is":          {Transfers: 5000},
		"node_bytes_per_second": {NodeBytesPerSecond: 5},
		"repair_floor":          {RepairFloorBytesPerSecond: 5},
		"above node_bytes":      {RepairFloorBytesPerSecond: 128 << 20},
		"guard.p99_micros":      {Guard: &kringv1.Guard{P99Micros: 1e9}},
	} {
		err := s.Apply(statetest.RebalanceCommand(r))
		statetest.Refused(t, kverr.BadRequest, err)
		require.ErrorContains(t, err, says)
	}
	s.Must(statetest.RebalanceCommand(&kringv1.Rebalance{Paused: true, NodeBytesPerSecond: 256 << 10}))
	s.ThroughSnapshot()
	c := controlOf(s)
	_, all := c.Paused()
	require.True(t, all)
	require.EqualValues(t, 256<<10, c.Rebalance.GetNodeBytesPerSecond())
	require.EqualValues(t, 256<<10, c.Rebalance.GetRepairFloorBytesPerSecond())
	require.EqualValues(t, state.DefaultTransfersPerNode, c.Rebalance.GetTransfersPerNode())
	require.NotNil(t, c.Rebalance.GetGuard())
	s.Must(statetest.RebalanceCommand(nil))
	require.False(t, controlOf(s).Rebalance.GetPaused())
}

func TestOperationsAreBounded(t *testing.T) {
	s := statetest.Formed(t)
	first := s.Start(&kringv1.Operation{Kind: state.OpReplication, Replicas: 3})
	for i := range state.MaxEndedOperations + 50 {
		s.Must(statetest.StartCommand(&kringv1.Operation{Kind: state.OpWeight, NodeId: "n1", Weight: uint32(i + 1)}, fmt.Sprint(i)))
	}
	require.Len(t, s.State.Operations.List, state.MaxEndedOperations+2)
	require.Len(t, s.State.Operations.Tokens, state.MaxEndedOperations+1)
	require.Equal(t, state.OpRunning, s.Operation(first.Id).GetState(), "who runs is not forgotten")
	for i := range state.MaxOperations {
		n := statetest.Member(i + 10)
		cmd := statetest.RegisterCommand("k", n)
		cmd.GetRegister().StartsJoin = true
		s.Must(cmd)
	}
	require.Len(t, s.State.Control().Open, state.MaxOperations)
	require.NotNil(t, s.State.Table.Member(ring.NodeID(statetest.Member(state.MaxOperations+9).GetNodeId())), "joins without an operation")
	statetest.Refused(t, kverr.Busy, s.Apply(statetest.StartCommand(&kringv1.Operation{Kind: state.OpDrain, NodeId: "n2"}, "")))
}

func TestANodeThatJoinsIsAnOperation(t *testing.T) {
	s := statetest.Formed(t)
	require.Empty(t, s.State.Operations.List, "not those that the cluster formed with")
	s.Must(statetest.RegisterCommand("k", statetest.Member(5)))
	require.Empty(t, s.State.Operations.List, "not in logs of releases that had none")
	cmd := statetest.RegisterCommand("k", statetest.Member(6))
	cmd.GetRegister().StartsJoin = true
	s.Must(cmd)
	join := s.Operation(s.Index)
	require.Equal(t, "n6", join.GetNodeId())
	statetest.Refused(t, kverr.Conflict, s.Apply(statetest.OpChangeCommand(join.Id, state.OpCanceled, "")))
	s.Start(&kringv1.Operation{Kind: state.OpDrain, NodeId: "n6"})
	require.Equal(t, state.OpCanceled, s.Operation(join.Id).GetState())
}

// A snapshot from a release without operations decodes to a state without operations.
func TestSnapshotWithoutOperations(t *testing.T) {
	s := statetest.Formed(t)
	var old kringv1.CoordinatorSnapshot
	require.NoError(t, proto.Unmarshal(s.Encoded(), &old))
	old.Operations, old.Rebalance, old.MemberOverrides, old.Events, old.OperationTokens = nil, nil, nil, nil, nil
	b, err := proto.Marshal(&old)
	require.NoError(t, err)
	again, err := state.Decode(b)
	require.NoError(t, err)
	s.State = again
	s.Start(&kringv1.Operation{Kind: state.OpWeight, NodeId: "n1", Weight: 5})
	s.Must(statetest.RebalanceCommand(&kringv1.Rebalance{Transfers: 5}))
	s.ThroughSnapshot()

	old.Operations = []*kringv1.Operation{{Id: 9}, {Id: 3}}
	b, err = proto.Marshal(&old)
	require.NoError(t, err)
	_, err = state.Decode(b)
	require.ErrorContains(t, err, "not in order")
}
