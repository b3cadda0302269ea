// Package statetest applies commands to a coordinator's state in tests.
//
// This package is not part of Kring's public Go API: any release may change it.
package statetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Scribe applies commands to a state one after another.
type Scribe struct {
	t     *testing.T
	State *state.State
	Index uint64
}

// New returns a Scribe with an empty state.
func New(t *testing.T) *Scribe { return &Scribe{t: t, State: state.New(), Index: 10} }

// Apply applies a command. It checks that a refused command changes nothing, and that any other change of the partition
// map sets its version to the command's log index.
func (s *Scribe) Apply(cmd *kringv1.CoordinatorCommand) error {
	s.t.Helper()
	s.Index++
	before, encoded := s.State.Published(), s.Encoded()
	r, known := s.State.Apply(s.Index, cmd)
	require.True(s.t, known)
	require.Equal(s.t, s.State.Table.Version, r.Version)
	if r.Err != nil {
		require.Equal(s.t, encoded, s.Encoded(), "a refused command changed the state")
		require.Same(s.t, before, s.State.Table)
	} else if before != s.State.Table {
		require.Equal(s.t, s.Index, r.Version)
		old := *before
		require.NotEqual(s.t, old.Version, r.Version)
	}
	return r.Err
}

// Encoded returns the state as a snapshot.
func (s *Scribe) Encoded() []byte {
	b, err := state.Encode(s.State)
	require.NoError(s.t, err)
	return b
}

// MintCommand returns the command that gives the cluster its ID and settings.
func MintCommand(partitions, replicas, minInSync uint32) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Mint{Mint: &kringv1.MintClusterCommand{
		Settings: &kringv1.Settings{ClusterId: "k", Partitions: partitions, Replicas: replicas, MinInSync: minInSync},
	}}}
}

// RegisterCommand returns the command that registers a node.
func RegisterCommand(cluster string, m *kringv1.Member) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{UnixMillis: 5, Command: &kringv1.CoordinatorCommand_Register{
		Register: &kringv1.RegisterMemberCommand{ClusterId: cluster, Member: proto.CloneOf(m), MayReplace: true},
	}}
}

// FormCommand returns the command that places the partitions on the members of a partition map.
func FormCommand(t *testing.T, table *ring.Table) *kringv1.CoordinatorCommand {
	t.Helper()
	partitions, err := ring.Initial(table.Settings, table.Members)
	require.NoError(t, err)
	form := &kringv1.FormClusterCommand{}
	for i := range partitions {
		form.Partitions = append(form.Partitions, ringpb.FromPartition(&partitions[i]))
	}
	return &kringv1.CoordinatorCommand{UnixMillis: 7, Command: &kringv1.CoordinatorCommand_Form{Form: form}}
}

// Formed returns a formed cluster of four nodes with three copies of each partition.
func Formed(t *testing.T) *Scribe {
	t.Helper()
	s := New(t)
	require.NoError(t, s.Apply(MintCommand(16, 3, 2)))
	for i := range 4 {
		require.NoError(t, s.Apply(RegisterCommand("", Member(i+1))))
	}
	require.NoError(t, s.Apply(FormCommand(t, s.State.Table)))
	return s
}

// Refused fails the test unless err has the code.
func Refused(t *testing.T, want kverr.Code, err error, why ...any) {
	t.Helper()
	require.Error(t, err, why...)
	require.Equal(t, kverr.Name(want), kverr.Name(kverr.CodeOf(err)), "%v %v", err, why)
}

// RandomCommand returns a random command. Many are invalid, because coordinators must agree on refusals too.
func RandomCommand(r *rand.Rand, table *ring.Table) *kringv1.CoordinatorCommand {
	cmd := &kringv1.CoordinatorCommand{UnixMillis: r.Int64N(1000)}
	node := func() *kringv1.Member {
		m := Member(1 + r.IntN(6))
		m.BootCount = 1 + r.Uint64N(6)
		if r.IntN(12) == 0 {
			m.StoreId = 1 + r.Uint64N(3)
		}
		return m
	}
	switch r.IntN(9) {
	case 8:
		ids := []string{"", "c1", "c2", "c3"}
		cmd.Command = &kringv1.CoordinatorCommand_ChangeCoordinator{ChangeCoordinator: &kringv1.ChangeCoordinatorCommand{
			Id: ids[r.IntN(4)], After: ids[r.IntN(4)], Kind: kringv1.ChangeCoordinatorCommand_Kind(r.IntN(4)),
		}}
	case 0, 1:
		cluster := []string{"", "k", "k", "other"}[r.IntN(4)]
		cmd.Command = RegisterCommand(cluster, node()).GetCommand()
	case 2:
		m := node()
		cmd.Command = &kringv1.CoordinatorCommand_SetMemberStates{SetMemberStates: &kringv1.SetMemberStatesCommand{
			Changes: []*kringv1.SetMemberStatesCommand_MemberStateChange{{
				NodeId: m.GetNodeId(), StoreId: m.GetStoreId(), BootCount: m.GetBootCount(), State: kringv1.MemberState(r.IntN(5)),
			}},
		}}
	case 3:
		cmd.Command = MintCommand(uint32(r.IntN(9)), 3, 2).GetCommand()
	case 4:
		if partitions, err := ring.Initial(table.Settings, table.Members); err == nil {
			form := &kringv1.FormClusterCommand{}
			for i := range partitions {
				form.Partitions = append(form.Partitions, ringpb.FromPartition(&partitions[i]))
			}
			cmd.Command = &kringv1.CoordinatorCommand_Form{Form: form}
			break
		}
		fallthrough
	default:
		if !table.Formed() {
			cmd.Command = RegisterCommand("", node()).GetCommand()
			break
		}
		var changes []*kringv1.ChangePartitionCommand
		for range 1 + r.IntN(4) {
			p := table.Partitions[r.IntN(len(table.Partitions))].Clone()
			p.Epoch -= ring.Epoch(r.IntN(10) / 9)
			primary := p.Primary
			mutate(r, &p, node())
			p.Released = r.IntN(2) == 0
			changes = append(changes, OneChange(p, []ring.Replica{{}, primary, p.Primary}[r.IntN(3)]))
		}
		cmd.Command = ChangesCommand(changes...).GetCommand()
	}
	return cmd
}

// ChangesCommand returns the command that changes several partitions.
func ChangesCommand(changes ...*kringv1.ChangePartitionCommand) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{UnixMillis: 11, Command: &kringv1.CoordinatorCommand_ChangePartitions{
		ChangePartitions: &kringv1.ChangePartitionsCommand{Changes: changes},
	}}
}

// OneChange returns the change to p that asker requests. It expects p.Epoch as the current epoch.
func OneChange(p ring.Partition, asker ring.Replica) *kringv1.ChangePartitionCommand {
	return &kringv1.ChangePartitionCommand{
		ExpectedEpoch: uint64(p.Epoch), Desired: ringpb.FromPartition(&p), AskedBy: ringpb.FromReplica(asker),
	}
}

// WithoutFollower returns p with one follower moved from the in-sync set to the joiners.
func WithoutFollower(p ring.Partition) ring.Partition {
	p = p.Clone()
	for i, r := range p.InSync {
		if r != p.Primary {
			p.InSync, p.Joining = append(p.InSync[:i], p.InSync[i+1:]...), append(p.Joining, r)
			return p
		}
	}
	return p
}

// Change changes one partition, from the configuration of an epoch.
func (s *Scribe) Change(expected ring.Epoch, p ring.Partition) error {
	s.t.Helper()
	change := OneChange(p, ring.Replica{})
	change.ExpectedEpoch = uint64(expected)
	return s.ApplyAll(ChangesCommand(change))[0].Err
}

// ApplyAll applies a command with several changes and returns their outcomes.
func (s *Scribe) ApplyAll(cmd *kringv1.CoordinatorCommand) []state.Changed {
	s.t.Helper()
	s.Index++
	version := s.State.Published().Version
	r, known := s.State.Apply(s.Index, cmd)
	require.True(s.t, known)
	require.NoError(s.t, r.Err)
	decided := 0
	for _, c := range r.Changes {
		if c.Err == nil {
			decided++
		}
	}
	if decided == 0 {
		require.Equal(s.t, version, r.Version)
	} else {
		require.Equal(s.t, s.Index, r.Version)
	}
	return r.Changes
}

// Mark marks nodes as up or down. The command's time, at, is in Unix milliseconds.
func (s *Scribe) Mark(at int64, to ring.MemberState, nodes ...ring.NodeID) {
	s.t.Helper()
	states := &kringv1.SetMemberStatesCommand{}
	for _, id := range nodes {
		m := s.State.Table.Member(id)
		states.Changes = append(states.Changes, &kringv1.SetMemberStatesCommand_MemberStateChange{
			NodeId: string(id), StoreId: uint64(m.Store), BootCount: m.Boot, State: kringv1.MemberState(to),
		})
	}
	require.NoError(s.t, s.Apply(&kringv1.CoordinatorCommand{
		UnixMillis: at, Command: &kringv1.CoordinatorCommand_SetMemberStates{SetMemberStates: states},
	}))
}

// ThroughSnapshot replaces the state with the one decoded from its snapshot.
func (s *Scribe) ThroughSnapshot() {
	s.t.Helper()
	before := s.Encoded()
	again, err := state.Decode(before)
	require.NoError(s.t, err)
	s.State = again
	require.Equal(s.t, before, s.Encoded())
}

// RandomOperation returns a random command about operations. Most are valid.
func RandomOperation(r *rand.Rand, table *ring.Table, index uint64) *kringv1.CoordinatorCommand {
	node := func() string {
		if len(table.Members) == 0 || r.IntN(10) == 0 {
			return "nobody"
		}
		return string(table.Members[r.IntN(len(table.Members))].Node)
	}
	someOperation := index - uint64(r.IntN(int(min(index, 60))))
	switch r.IntN(6) {
	case 0, 1:
		op := &kringv1.Operation{
			Kind: kringv1.OperationKind(r.IntN(10)), NodeId: node(), OtherNodeId: node(), Weight: uint32(r.IntN(400)),
			Zone: []string{"", "a", "b"}[r.IntN(3)], Replicas: uint32(r.IntN(4)), MinInSync: uint32(r.IntN(3)),
		}
		op.NoZone = op.GetZone() == "" && r.IntN(2) == 0
		return StartCommand(op, []string{"", "t" + fmt.Sprint(r.IntN(20))}[r.IntN(2)])
	case 2, 3:
		return OpChangeCommand(someOperation, kringv1.OperationState(r.IntN(7)), []string{"", "why"}[r.IntN(2)])
	case 4:
		return RebalanceCommand(&kringv1.Rebalance{Paused: r.IntN(2) == 0, Transfers: uint32(r.IntN(5000))})
	}
	id := node()
	store := uint64(0)
	if m := table.Member(ring.NodeID(id)); m != nil {
		store = uint64(m.Store)
	}
	return RemoveCommand(id, store, someOperation)
}

// Member returns a node for registration.
func Member(i int) *kringv1.Member {
	return &kringv1.Member{
		NodeId: fmt.Sprintf("n%d", i), StoreId: uint64(1000 + i), BootCount: 1, Address: fmt.Sprintf("127.0.0.1:%d", 40000+i),
		Weight: ring.DefaultWeight,
	}
}

// StartCommand returns the command that starts an operation.
func StartCommand(op *kringv1.Operation, token string) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{UnixMillis: 11, KeepsEvents: true, Command: &kringv1.CoordinatorCommand_StartOperation{
		StartOperation: &kringv1.StartOperationCommand{Operation: op, Token: token},
	}}
}

// OpChangeCommand returns the command that sets an operation's state.
func OpChangeCommand(id uint64, state kringv1.OperationState, message string) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{UnixMillis: 13, KeepsEvents: true, Command: &kringv1.CoordinatorCommand_ChangeOperation{
		ChangeOperation: &kringv1.ChangeOperationCommand{Id: id, State: state, Message: message},
	}}
}

// RemoveCommand returns the command that removes a member.
func RemoveCommand(node string, store, op uint64) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{UnixMillis: 15, KeepsEvents: true, Command: &kringv1.CoordinatorCommand_RemoveMember{
		RemoveMember: &kringv1.RemoveMemberCommand{NodeId: node, StoreId: store, OperationId: op},
	}}
}

// RebalanceCommand returns the command that changes the rebalance settings.
func RebalanceCommand(r *kringv1.Rebalance) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{UnixMillis: 17, KeepsEvents: true, Command: &kringv1.CoordinatorCommand_SetRebalance{
		SetRebalance: &kringv1.SetRebalanceCommand{Rebalance: r},
	}}
}

// Start starts an operation and returns it.
func (s *Scribe) Start(op *kringv1.Operation) *kringv1.Operation {
	s.t.Helper()
	require.NoError(s.t, s.Apply(StartCommand(op, "")))
	return s.Operation(s.Index)
}

// Operation returns the operation with this ID.
func (s *Scribe) Operation(id uint64) *kringv1.Operation {
	s.t.Helper()
	list := s.State.Operations.List
	at := slices.IndexFunc(list, func(op *kringv1.Operation) bool { return op.GetId() == id })
	require.GreaterOrEqual(s.t, at, 0, "operation %d", id)
	return list[at]
}

// Without moves all copies of a node to other nodes at once.
func (s *Scribe) Without(id ring.NodeID) {
	s.t.Helper()
	t := *s.State.Table
	t.Partitions = append([]ring.Partition(nil), t.Partitions...)
	for i := range t.Partitions {
		p := t.Partitions[i].Clone()
		p.InSync = RemoveNode(p.InSync, id)
		for _, m := range t.Members {
			if m.Node != id && !state.NamesNode(p.InSync, m.Node) && len(p.InSync) < 3 {
				p.InSync = append(p.InSync, m.Replica())
			}
		}
		if p.Primary.Node == id {
			p.Primary = p.InSync[0]
		}
		t.Partitions[i] = p
	}
	s.State.Table = &t
}

// RemoveNode returns the set without the node's copy.
func RemoveNode(set []ring.Replica, id ring.NodeID) []ring.Replica {
	var out []ring.Replica
	for _, r := range set {
		if r.Node != id {
			out = append(out, r)
		}
	}
	return out
}

// Must applies a command and fails the test if the state refuses it.
func (s *Scribe) Must(cmd *kringv1.CoordinatorCommand) {
	s.t.Helper()
	require.NoError(s.t, s.Apply(cmd))
}

// Said returns the texts of the newest n events.
func (s *Scribe) Said(n int) []string {
	s.t.Helper()
	require.GreaterOrEqual(s.t, len(s.State.Events), n)
	var out []string
	for _, e := range s.State.Events[len(s.State.Events)-n:] {
		out = append(out, e.GetText())
	}
	return out
}

// Keeping applies a command with its events stored.
func (s *Scribe) Keeping(cmd *kringv1.CoordinatorCommand) {
	s.t.Helper()
	cmd.KeepsEvents = true
	s.Must(cmd)
}
