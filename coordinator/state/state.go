package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// State is the replicated state of the coordinators. Only Apply changes it. The result depends only on the state, the
// command and its log index, so every coordinator reaches the same state and refuses the same commands.
type State struct {
	// Table is the partition map. Its version is the log index of the last command that changed it. A published map is
	// never modified; tableUnpublished means that this one is not published yet.
	Table            *ring.Table
	tableUnpublished bool

	MemberSince      map[ring.NodeID]int64 // when each member's State last changed, in Unix milliseconds
	PartitionChanged []int64               // when each partition's configuration last changed
	// PartitionShort is the time since which each partition has fewer than Settings.Replicas copies in sync; 0: it has
	// enough.
	PartitionShort []int64

	Retired map[ring.StoreID]retiredStore // disks that are refused permanently

	Intents           Intents
	Operations        operations
	rebalanceSettings *kringv1.Rebalance // the settings as the operator wrote them; never nil, never modified
	Overrides         map[ring.NodeID]Override
	Leaving           map[string]Leaving // coordinators that have left or must leave, by ID
	// Restored is set after a restore: Table may be outdated, so it is not published. Nil: Table is current. Never
	// modified.
	Restored *kringv1.CoordinatorSnapshot_Restored
	Access   *kringv1.AccessList  // nil: no token was ever made; never modified
	Backups  *kringv1.BackupNotes // nil: there are none; never modified
	Events   []*kringv1.Event     // the newest events, by rising ID; never modified
	// Sidelining is nil until the first command about it. Never modified.
	Sidelining   *kringv1.Sidelining
	Weights      *kringv1.Weights     // nil: all partitions are equal; never modified
	Standby      *kringv1.StandbyNote // nil: the cluster has never followed a backup; never modified
	Decisions    decisions            // the newest ones, from cluster level 12 on
	eventContext eventContext
}

// retiredStore is the reason why a disk is refused: another disk has replaced it, or its node was removed.
type retiredStore struct {
	node    ring.NodeID
	removed bool
}

// Result is the outcome of a command.
type Result struct {
	Err       error              // *kverr.Error: the command was refused and the state is unchanged
	Version   uint64             // the version of the partition map after the command
	Changes   []Changed          // the outcomes for changes of several partitions, in the order of the command
	Operation *kringv1.Operation // its current state, for commands about an operation; must not be modified
}

// New returns the state before the first command.
func New() *State {
	return &State{
		Table: &ring.Table{}, MemberSince: map[ring.NodeID]int64{}, Retired: map[ring.StoreID]retiredStore{},
		Operations: operations{Tokens: map[string]uint64{}}, rebalanceSettings: &kringv1.Rebalance{}, Overrides: map[ring.NodeID]Override{},
		Leaving: map[string]Leaving{},
	}
}

// Apply executes the command at a log index. If this release does not know the command, Apply changes nothing and
// returns known as false. The caller must then stop: otherwise this coordinator's state would differ from the others'.
func (s *State) Apply(index uint64, cmd *kringv1.CoordinatorCommand) (r Result, known bool) {
	now, before, restored := cmd.GetUnixMillis(), s.Table.Settings, s.Restored != nil
	s.eventContext = eventContext{index: index, unixMillis: now, enabled: cmd.GetKeepsEvents()}
	switch c := cmd.GetCommand().(type) {
	case *kringv1.CoordinatorCommand_Mint:
		r.Err = s.assignClusterID(index, c.Mint)
	case *kringv1.CoordinatorCommand_Register:
		r.Err = s.registerNode(index, now, c.Register)
	case *kringv1.CoordinatorCommand_Form:
		r.Err = s.formCluster(index, now, c.Form)
	case *kringv1.CoordinatorCommand_ChangePartitions:
		r.Changes = s.changePartitions(index, now, c.ChangePartitions)
	case *kringv1.CoordinatorCommand_RecoverPartitions:
		r.Changes = s.recoverPartitions(index, now, c.RecoverPartitions)
	case *kringv1.CoordinatorCommand_SetMemberStates:
		s.setMemberStates(index, now, c.SetMemberStates)
	case *kringv1.CoordinatorCommand_StartOperation:
		r.Operation, r.Err = s.StartOperation(index, now, c.StartOperation)
	case *kringv1.CoordinatorCommand_ChangeOperation:
		r.Operation, r.Err = s.changeOperation(index, now, c.ChangeOperation)
	case *kringv1.CoordinatorCommand_SetRebalance:
		r.Err = s.setRebalanceSettings(index, c.SetRebalance)
	case *kringv1.CoordinatorCommand_RemoveMember:
		r.Operation, r.Err = s.removeMember(index, now, c.RemoveMember)
	case *kringv1.CoordinatorCommand_Adopt:
		r.Err = s.adoptTable(index, now, c.Adopt)
	case *kringv1.CoordinatorCommand_AcceptMissing:
		r.Err = s.acceptMissingNodes(c.AcceptMissing)
	case *kringv1.CoordinatorCommand_RaiseLevel:
		r.Err = s.raiseClusterLevel(index, c.RaiseLevel)
	case *kringv1.CoordinatorCommand_SetDefaultTtl:
		r.Err = s.setDefaultTTL(index, c.SetDefaultTtl)
	case *kringv1.CoordinatorCommand_Sideline:
		r.Err = s.applySidelineCommand(index, now, c.Sideline)
	case *kringv1.CoordinatorCommand_SetPrimaryZones:
		r.Err = s.setPrimaryZones(index, c.SetPrimaryZones)
	case *kringv1.CoordinatorCommand_SetWeights:
		r.Err = s.setPartitionWeights(c.SetWeights)
	case *kringv1.CoordinatorCommand_SetGroups:
		s.setNodeGroups(index, now, c.SetGroups)
	case *kringv1.CoordinatorCommand_SetToken:
		r.Err = s.setToken(index, c.SetToken)
	case *kringv1.CoordinatorCommand_NoteBackup:
		r.Err = s.updateBackupNotes(index, now, c.NoteBackup)
	case *kringv1.CoordinatorCommand_RaiseVersions:
		r.Err = s.raiseVersionFloors(index, now, c.RaiseVersions)
	case *kringv1.CoordinatorCommand_ChangeFence:
		r.Err = s.changeFence(index, now, c.ChangeFence)
	case *kringv1.CoordinatorCommand_NoteStandby:
		s.updateStandbyNote(index, now, c.NoteStandby)
	case *kringv1.CoordinatorCommand_RecordImpact:
		s.Operations.recordImpact(c.RecordImpact)
	case *kringv1.CoordinatorCommand_NoteEvents:
		s.recordEvents(c.NoteEvents)
	case *kringv1.CoordinatorCommand_ChangeCoordinator:
		r.Err = s.changeCoordinator(c.ChangeCoordinator)
	default:
		return Result{}, false
	}
	s.bumpSettingsRevision(index, before, restored)
	if r.Err == nil {
		s.appendToDecisionHistory(index, cmd)
	}
	r.Version = s.Table.Version
	return r, true
}

func (s *State) assignClusterID(index uint64, c *kringv1.MintClusterCommand) error {
	if s.Table.Settings.ClusterID != "" {
		return kverr.Newf(kverr.Conflict, "the cluster has its id already: %s", s.Table.Settings.ClusterID)
	}
	settings := ringpb.ToSettings(c.GetSettings())
	if settings.ClusterID == "" || settings.Partitions < 1 || settings.Partitions > ring.MaxPartitions ||
		settings.Replicas < 1 || settings.Replicas > ring.MaxReplicas ||
		settings.MinInSync < 1 || settings.MinInSync > settings.Replicas {
		return kverr.Newf(kverr.BadRequest, "settings out of range: %+v", settings)
	}
	next := *s.Table
	next.Version, next.Settings = index, settings
	s.Table = &next
	if c.GetSecure() {
		s.Access = &kringv1.AccessList{Version: index}
	}
	return nil
}

// formCluster creates the partitions as the leader proposes. It does not recompute the placement. It does check that every
// copy is on its member's current disk.
func (s *State) formCluster(index uint64, now int64, c *kringv1.FormClusterCommand) error {
	t := s.Table
	switch {
	case t.Settings.ClusterID == "":
		return kverr.New(kverr.Conflict, "the cluster has no id yet")
	case t.Formed():
		return kverr.New(kverr.Conflict, "the cluster has formed already")
	case len(c.GetPartitions()) != int(t.Settings.Partitions):
		return kverr.Newf(kverr.BadRequest, "%d partitions proposed, the cluster has %d", len(c.GetPartitions()),
			t.Settings.Partitions)
	}
	partitions := make([]ring.Partition, 0, len(c.GetPartitions()))
	for i, wire := range c.GetPartitions() {
		p := ringpb.ToPartition(wire)
		if int(p.ID) != i || p.Epoch == 0 || len(p.Joining) > 0 || !p.IsInSync(p.Primary) ||
			len(p.InSync) > int(t.Settings.Replicas) || len(p.InSync) < int(t.Settings.MinInSync) {
			return kverr.Newf(kverr.BadRequest, "partition at place %d is malformed: %+v", i, p)
		}
		if !slices.IsSortedFunc(p.InSync, ByNode) {
			return kverr.Newf(kverr.BadRequest, "partition %d: in-sync set not sorted", i)
		}
		for j, r := range p.InSync {
			if m := t.Member(r.Node); m == nil || m.Store != r.Store || j > 0 && p.InSync[j-1].Node == r.Node {
				return kverr.Newf(kverr.Conflict, "partition %d: %s is no member with that disk, or named twice", i, r)
			}
		}
		partitions = append(partitions, p)
	}
	next := *t
	next.Version, next.Partitions, next.Settings.GroupSize = index, partitions, min(c.GetGroupSize(), ring.MaxGroupSize)
	s.Table, s.tableUnpublished = &next, true
	s.PartitionChanged = make([]int64, len(partitions))
	s.PartitionShort = make([]int64, len(partitions))
	for i := range partitions {
		s.recordPartitionChangeTime(now, &partitions[i])
	}
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_FORMED, Count: uint32(len(partitions)), Text: fmt.Sprintf(
		"the cluster has formed: %d partitions with %d copies on %s", len(partitions), t.Settings.Replicas, wording.Plural(len(t.Members), "node"))})
	return nil
}

func (s *State) setMemberStates(index uint64, now int64, c *kringv1.SetMemberStatesCommand) {
	var up, down []ring.NodeID
	for _, change := range c.GetChanges() {
		m := s.Table.Member(ring.NodeID(change.GetNodeId()))
		to := ring.MemberState(change.GetState())
		switch {
		case m == nil, uint64(m.Store) != change.GetStoreId(), m.Boot != change.GetBootCount():
			continue // the change is about an earlier start of the node
		case to != ring.MemberUp && to != ring.MemberDown, m.State == ring.MemberDraining, m.State == to:
			to = m.State
		case to == ring.MemberUp:
			up = append(up, m.Node)
		default:
			down = append(down, m.Node)
		}
		next := *m
		next.State, next.Full, next.Reluctant = to, change.GetFull(), change.GetReluctant()
		if next != *m {
			s.setMember(index, now, next)
		}
	}
	s.recordMemberEvents(kringv1.Event_TYPE_NODE_UP, up, "is heard of again", "are heard of again")
	s.recordMemberEvents(kringv1.Event_TYPE_NODE_DOWN, down, "is down", "are down")
}

// setMember stores m. If m's state differs from the old one, MemberSince changes too.
func (s *State) setMember(index uint64, now int64, m ring.Member) {
	if old := s.Table.Member(m.Node); old == nil || old.State != m.State {
		s.MemberSince[m.Node] = now
	}
	s.Table = s.Table.WithMember(index, m)
}

// setPartitions stores configurations. It copies the list of partitions once for all commands between two publications.
func (s *State) setPartitions(index uint64, now int64, changed []ring.Partition) {
	next := *s.Table
	next.Version = index
	if !s.tableUnpublished {
		next.Partitions = slices.Clone(next.Partitions)
		s.tableUnpublished = true
	}
	s.Table = &next
	intents := intentEditor{State: s}
	for _, p := range changed {
		before := next.Partitions[p.ID]
		next.Partitions[p.ID] = p
		s.recordPartitionChangeTime(now, &p)
		intents.advanceIntent(&before)
	}
}

// recordPartitionChangeTime records now as the time of p's new configuration.
func (s *State) recordPartitionChangeTime(now int64, p *ring.Partition) {
	s.PartitionChanged[p.ID] = now
	s.updateUnderReplicatedSince(now, p)
}

// updateUnderReplicatedSince records since when p has had too few copies in sync.
func (s *State) updateUnderReplicatedSince(now int64, p *ring.Partition) {
	switch {
	case len(p.InSync) >= int(s.Table.Settings.Replicas):
		s.PartitionShort[p.ID] = 0
	case s.PartitionShort[p.ID] == 0:
		s.PartitionShort[p.ID] = max(now, 1)
	}
}

// Published returns the partition map for publication. From then on, changes copy it.
func (s *State) Published() *ring.Table {
	s.tableUnpublished = false
	return s.Table
}

// Clone returns a copy that shares only data that is never modified. A snapshot writes the copy while Apply continues.
func (s *State) Clone() *State {
	s.tableUnpublished = false
	return &State{
		Table: s.Table, MemberSince: maps.Clone(s.MemberSince), PartitionChanged: slices.Clone(s.PartitionChanged),
		PartitionShort: slices.Clone(s.PartitionShort), Retired: maps.Clone(s.Retired),
		Operations:        operations{List: s.Operations.List, Tokens: maps.Clone(s.Operations.Tokens), Version: s.Operations.Version},
		rebalanceSettings: s.rebalanceSettings, Overrides: maps.Clone(s.Overrides), Leaving: maps.Clone(s.Leaving), Restored: s.Restored,
		Access: s.Access, Backups: s.Backups, Sidelining: s.Sidelining, Weights: s.Weights, Standby: s.Standby,
		Decisions: slices.Clip(s.Decisions), Intents: s.Intents,
		Events: s.Events[:len(s.Events):len(s.Events)], // an append to one list is not visible in the other
	}
}
