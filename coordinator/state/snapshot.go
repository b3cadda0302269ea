package state

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Formats and size limit of snapshots.
const (
	FirstFormat      = 1         // releases without cluster levels refuse all other formats
	LevelFormat      = 2         // used since cluster level 1: the same fields, and the level in the settings
	MaxSnapshotBytes = 256 << 20 // a full partition map with 16,384 partitions takes about 4 MiB
)

// Encode returns the state as bytes, for the disk and for coordinators that have fallen behind.
func Encode(s *State) ([]byte, error) {
	out := &kringv1.CoordinatorSnapshot{
		Format: snapshotFormatForLevel(s.Table.Settings.Level), Table: ringpb.FromTable(s.Table), PartitionChangedUnixMillis: s.PartitionChanged,
		PartitionShortUnixMillis: s.PartitionShort,
		Operations:               s.Operations.List, Rebalance: s.rebalanceSettings, MemberOverrides: EncodeOverrides(s.Overrides), Events: s.Events,
		OperationsVersion: s.Operations.Version, LeavingCoordinators: encodeLeavingCoordinators(s.Leaving), Restored: s.Restored,
		Access: s.Access, Backups: s.Backups, Sidelining: s.Sidelining, Weights: s.Weights, Standby: s.Standby,
		Decisions: s.Decisions, Intents: s.Intents.encode(), IntentInputs: s.Intents.Inputs,
	}
	for i := range s.Table.Members {
		id := s.Table.Members[i].Node
		out.MemberSince = append(out.MemberSince, &kringv1.CoordinatorSnapshot_MemberSince{
			NodeId: string(id), StateUnixMillis: s.MemberSince[id],
		})
	}
	for _, id := range slices.Sorted(maps.Keys(s.Retired)) {
		out.RetiredStores = append(out.RetiredStores, &kringv1.CoordinatorSnapshot_RetiredStore{
			NodeId: string(s.Retired[id].node), StoreId: uint64(id), Removed: s.Retired[id].removed,
		})
	}
	for token, id := range s.Operations.Tokens {
		out.OperationTokens = append(out.OperationTokens, &kringv1.CoordinatorSnapshot_OperationToken{OperationId: id, Token: token})
	}
	slices.SortFunc(out.OperationTokens, func(a, b *kringv1.CoordinatorSnapshot_OperationToken) int {
		return cmp.Compare(a.GetOperationId(), b.GetOperationId()) // an operation has one token at most
	})
	return proto.MarshalOptions{Deterministic: true}.Marshal(out)
}

func snapshotFormatForLevel(level uint32) uint32 {
	if level == 0 {
		return FirstFormat
	}
	return LevelFormat
}

// Decode reads the result of Encode from this build or an older one.
func Decode(b []byte) (*State, error) {
	var in kringv1.CoordinatorSnapshot
	if err := proto.Unmarshal(b, &in); err != nil {
		return nil, fmt.Errorf("coordinator: snapshot: %w", err)
	}
	if f := in.GetFormat(); f < FirstFormat || f > LevelFormat {
		return nil, fmt.Errorf("coordinator: snapshot of format %d, this release knows %d to %d: start the release that wrote it, or a "+
			"newer one", f, FirstFormat, LevelFormat)
	}
	if level := in.GetTable().GetSettings().GetLevel(); level > ring.NewestLevel || HasUnknown(in.ProtoReflect()) {
		return nil, fmt.Errorf("coordinator: snapshot of a newer release, at cluster level %d; this release knows levels up to %d: start "+
			"the release that wrote it, or a newer one", level, ring.NewestLevel)
	}
	table, err := ringpb.ToTable(in.GetTable())
	if err != nil {
		return nil, fmt.Errorf("coordinator: snapshot: %w", err)
	}
	if len(in.GetPartitionChangedUnixMillis()) != len(table.Partitions) ||
		len(in.GetPartitionShortUnixMillis()) != len(table.Partitions) || len(in.GetMemberSince()) != len(table.Members) {
		return nil, fmt.Errorf("coordinator: snapshot: times for %d of %d partitions, %d of %d members",
			len(in.GetPartitionChangedUnixMillis()), len(table.Partitions), len(in.GetMemberSince()), len(table.Members))
	}
	s := &State{
		Table: table, MemberSince: make(map[ring.NodeID]int64, len(table.Members)), Retired: map[ring.StoreID]retiredStore{},
		PartitionChanged: in.GetPartitionChangedUnixMillis(), PartitionShort: in.GetPartitionShortUnixMillis(),
	}
	for _, m := range in.GetMemberSince() {
		s.MemberSince[ring.NodeID(m.GetNodeId())] = m.GetStateUnixMillis()
	}
	for _, r := range in.GetRetiredStores() {
		s.Retired[ring.StoreID(r.GetStoreId())] = retiredStore{ring.NodeID(r.GetNodeId()), r.GetRemoved()}
	}
	s.Intents, err = decodeIntents(&in, len(table.Partitions))
	if err != nil {
		return nil, err
	}
	return s, s.decodeOperatorControl(&in)
}

// decodeOperatorControl reads the fields for operations and settings. Snapshots of older releases lack them: then no operation
// exists and no setting is changed.
func (s *State) decodeOperatorControl(in *kringv1.CoordinatorSnapshot) error {
	s.Operations = operations{List: in.GetOperations(), Tokens: map[string]uint64{}, Version: in.GetOperationsVersion()}
	for _, t := range in.GetOperationTokens() {
		s.Operations.Tokens[t.GetToken()] = t.GetOperationId()
	}
	s.rebalanceSettings, s.Overrides, s.Events = in.GetRebalance(), decodeNodeOverrides(in.GetMemberOverrides()), in.GetEvents()
	s.Leaving, s.Restored, s.Access = decodeLeavingCoordinators(in.GetLeavingCoordinators()), in.GetRestored(), in.GetAccess()
	s.Backups, s.Sidelining, s.Weights, s.Standby = in.GetBackups(), in.GetSidelining(), in.GetWeights(), in.GetStandby()
	s.Decisions = in.GetDecisions()
	if s.rebalanceSettings == nil {
		s.rebalanceSettings = &kringv1.Rebalance{}
	}
	if !slices.IsSortedFunc(s.Operations.List, func(a, b *kringv1.Operation) int { return cmp.Compare(a.GetId(), b.GetId()) }) ||
		!slices.IsSortedFunc(s.Events, func(a, b *kringv1.Event) int { return cmp.Compare(a.GetId(), b.GetId()) }) {
		return errors.New("coordinator: snapshot: operations or events are not in order")
	}
	return nil
}

// Read decodes a state from r. It refuses more than MaxSnapshotBytes.
func Read(r io.Reader) (*State, error) {
	b, err := io.ReadAll(io.LimitReader(r, MaxSnapshotBytes+1))
	if err != nil {
		return nil, fmt.Errorf("coordinator: snapshot: %w", err)
	}
	if len(b) > MaxSnapshotBytes {
		return nil, fmt.Errorf("coordinator: snapshot of more than %d bytes", MaxSnapshotBytes)
	}
	return Decode(b)
}
