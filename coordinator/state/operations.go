package state

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Limits for stored operations.
const (
	MaxOperations        = 256 // open ones
	MaxEndedOperations   = 200 // ended ones; the newest are kept
	maxRequestTokenBytes = 64
	MaxWeight            = 100 * ring.DefaultWeight
	maxZoneBytes         = 128
	maxNodeIDBytes       = 128 // as in gossip
)

// Short names for the kinds and states of operations.
const (
	OpJoin        = kringv1.OperationKind_OPERATION_KIND_JOIN
	OpDrain       = kringv1.OperationKind_OPERATION_KIND_DRAIN
	OpRemove      = kringv1.OperationKind_OPERATION_KIND_REMOVE
	OpReplace     = kringv1.OperationKind_OPERATION_KIND_REPLACE
	OpWeight      = kringv1.OperationKind_OPERATION_KIND_SET_WEIGHT
	OpZone        = kringv1.OperationKind_OPERATION_KIND_SET_ZONE
	OpReplication = kringv1.OperationKind_OPERATION_KIND_SET_REPLICATION
	OpUndrain     = kringv1.OperationKind_OPERATION_KIND_UNDRAIN
	OpGroups      = kringv1.OperationKind_OPERATION_KIND_SET_GROUPS
	OpRebalance   = kringv1.OperationKind_OPERATION_KIND_REBALANCE // never stored

	OpRunning  = kringv1.OperationState_OPERATION_STATE_RUNNING
	OpPaused   = kringv1.OperationState_OPERATION_STATE_PAUSED
	OpDone     = kringv1.OperationState_OPERATION_STATE_DONE
	OpCanceled = kringv1.OperationState_OPERATION_STATE_CANCELED
	OpFailed   = kringv1.OperationState_OPERATION_STATE_FAILED
)

// operations holds the operations that operators have started, and one for each node that has joined. Stored messages
// are never modified: a change replaces the message.
type operations struct {
	List    []*kringv1.Operation // sorted by id
	Tokens  map[string]uint64    // operation IDs by the token that started them
	Version uint64               // log index of the last change of List or of the rebalance settings
}

// Ended reports whether an operation is done, canceled or failed.
func Ended(op *kringv1.Operation) bool {
	return op.GetState() != OpRunning && op.GetState() != OpPaused
}

// OfCluster reports whether op changes a setting of the cluster, and so names no node.
func OfCluster(op *kringv1.Operation) bool {
	return op.GetKind() == OpReplication || op.GetKind() == OpGroups
}

// find returns the position of the operation in List, and whether it exists.
func (o *operations) find(id uint64) (int, bool) {
	return slices.BinarySearchFunc(o.List, id, func(op *kringv1.Operation, id uint64) int { return cmp.Compare(op.GetId(), id) })
}

// filterOpen returns the open operations for which want returns true.
func (o *operations) filterOpen(want func(*kringv1.Operation) bool) []*kringv1.Operation {
	var out []*kringv1.Operation
	for _, op := range o.List {
		if !Ended(op) && want(op) {
			out = append(out, op)
		}
	}
	return out
}

// Put adds or replaces op. If too many operations have ended, it removes the one that ended first.
func (o *operations) Put(index uint64, op *kringv1.Operation) {
	o.Version = index
	list := slices.Clone(o.List) // snapshots and readers share the old list
	if at, found := o.find(op.GetId()); found {
		list[at] = op
	} else {
		list = slices.Insert(list, at, op)
	}
	o.List = list
	count := 0
	var oldest *kringv1.Operation
	for _, e := range list {
		if !Ended(e) {
			continue
		}
		count++
		if e.GetId() != op.GetId() && (oldest == nil || e.GetEndedUnixMillis() < oldest.GetEndedUnixMillis()) {
			oldest = e
		}
	}
	if count > MaxEndedOperations {
		o.remove(oldest.GetId())
	}
}

func (o *operations) remove(id uint64) {
	o.List = slices.DeleteFunc(o.List, func(op *kringv1.Operation) bool { return op.GetId() == id })
	for token, of := range o.Tokens {
		if of == id {
			delete(o.Tokens, token)
		}
	}
}

// StartOperation records an operation and applies its setting in the same step. The leader's plans move the copies
// later.
func (s *State) StartOperation(index uint64, now int64, c *kringv1.StartOperationCommand) (*kringv1.Operation, error) {
	op, err := normalizeOperation(c.GetOperation())
	if err != nil {
		return nil, err
	}
	if len(c.GetToken()) > maxRequestTokenBytes {
		return nil, kverr.Newf(kverr.BadRequest, "the token has %d bytes, at most %d", len(c.GetToken()), maxRequestTokenBytes)
	}
	if id, known := s.Operations.Tokens[c.GetToken()]; known {
		return s.resolveRepeatedRequest(id, op)
	}
	if len(s.Operations.filterOpen(func(*kringv1.Operation) bool { return true })) >= MaxOperations {
		return nil, kverr.Newf(kverr.Busy, "%d operations have not ended, more are not kept: wait for some, or cancel them", MaxOperations)
	}
	if err := s.checkOperation(op); err != nil {
		return nil, err
	}
	op.Id, op.State, op.StartedUnixMillis = index, OpRunning, now
	op.CopiesTotal, op.BytesTotal = c.GetOperation().GetCopiesTotal(), c.GetOperation().GetBytesTotal()
	s.startMoveAccounting(op, c.GetOperation())
	s.cancelSupersededOperations(index, now, op)
	s.applyOperationSetting(index, now, op)
	s.Operations.Put(index, op)
	if c.GetToken() != "" {
		s.Operations.Tokens[c.GetToken()] = op.GetId()
	}
	s.recordOperationEvent(op, "began")
	return op, nil
}

// normalizeOperation returns the operation with only the fields that its kind uses.
func normalizeOperation(in *kringv1.Operation) (*kringv1.Operation, error) {
	op := &kringv1.Operation{Kind: in.GetKind(), NodeId: in.GetNodeId()}
	switch in.GetKind() {
	case OpDrain, OpRemove:
		setOperationNodes(op, Subjects(in))
	case OpUndrain:
	case OpReplace:
		op.OtherNodeId = in.GetOtherNodeId()
	case OpWeight:
		op.Weight = in.GetWeight()
	case OpZone:
		op.Zone, op.NoZone = in.GetZone(), in.GetNoZone()
	case OpReplication:
		op.NodeId, op.Replicas, op.MinInSync = "", in.GetReplicas(), in.GetMinInSync()
	case OpGroups:
		op.NodeId, op.GroupSize = "", in.GetGroupSize()
	case OpRebalance:
		return nil, kverr.New(kverr.BadRequest, "the cluster rebalances automatically: rebalance is only for a dry run")
	case OpJoin:
		return nil, kverr.New(kverr.BadRequest, "a node joins by being started: kring node --id ID --data DIR --join ADDRESS")
	default:
		return nil, kverr.Newf(kverr.BadRequest, "operation of kind %d, which is none", in.GetKind())
	}
	return op, nil
}

// resolveRepeatedRequest returns the operation that the token has already started. It returns an error if the new request differs.
func (s *State) resolveRepeatedRequest(id uint64, again *kringv1.Operation) (*kringv1.Operation, error) {
	at, found := s.Operations.find(id)
	if !found {
		return nil, kverr.Newf(kverr.Internal, "operation %d has a token and is not there", id)
	}
	op := s.Operations.List[at]
	if op.GetKind() != again.GetKind() || !slices.Equal(Subjects(op), Subjects(again)) || op.GetOtherNodeId() != again.GetOtherNodeId() ||
		op.GetWeight() != again.GetWeight() || op.GetZone() != again.GetZone() || op.GetNoZone() != again.GetNoZone() ||
		op.GetReplicas() != again.GetReplicas() || op.GetGroupSize() != again.GetGroupSize() ||
		again.GetMinInSync() != 0 && op.GetMinInSync() != again.GetMinInSync() {
		return nil, kverr.Newf(kverr.IdempotencyMismatch, "the token was used for another operation: %d, %s", id, Describe(op))
	}
	return op, nil
}

// startJoin records a join operation for a node that joins a formed cluster. If too many operations are open, the node
// joins without one.
func (s *State) startJoin(index uint64, now int64, id ring.NodeID) {
	if len(s.Operations.filterOpen(func(*kringv1.Operation) bool { return true })) >= MaxOperations {
		return
	}
	op := &kringv1.Operation{Id: index, Kind: OpJoin, NodeId: string(id), State: OpRunning, StartedUnixMillis: now}
	s.startMoveAccounting(op, nil)
	s.Operations.Put(index, op)
	s.recordOperationEvent(op, "began")
}

// cancelSupersededOperations cancels the operations that by replaces. An operation with further nodes continues for those.
func (s *State) cancelSupersededOperations(index uint64, now int64, by *kringv1.Operation) {
	for _, op := range s.Operations.filterOpen(func(op *kringv1.Operation) bool { return supersedes(by, op) }) {
		next := proto.CloneOf(op)
		if rest := slices.DeleteFunc(slices.Clone(op.GetNodeIds()), func(id string) bool { return slices.Contains(Subjects(by), id) }); len(rest) > 0 {
			setOperationNodes(next, rest)
			s.Operations.Put(index, next)
			continue
		}
		next.State, next.EndedUnixMillis = OpCanceled, now
		next.Message = "operation " + IDText(by.GetId()) + " took its place: " + Describe(by)
		s.finishMoveAccounting(next, nil)
		s.Operations.Put(index, next)
		s.recordOperationEvent(next, "ended")
	}
}

// supersedes reports whether a later operation makes an earlier one pointless: it is about the same node or the same
// setting.
func supersedes(later, earlier *kringv1.Operation) bool {
	shared := slices.ContainsFunc(Subjects(later), func(id string) bool { return slices.Contains(Subjects(earlier), id) })
	if !shared && !OfCluster(later) {
		return false
	}
	switch later.GetKind() {
	case OpDrain, OpRemove, OpReplace, OpUndrain:
		return true
	case OpWeight, OpZone, OpReplication, OpGroups:
		return later.GetKind() == earlier.GetKind()
	}
	return false
}

// applyOperationSetting applies op's setting and stores the previous value in op. checkOperation must have accepted op.
func (s *State) applyOperationSetting(index uint64, now int64, op *kringv1.Operation) {
	m := s.Table.Member(ring.NodeID(op.GetNodeId()))
	switch op.GetKind() {
	case OpDrain, OpRemove, OpUndrain:
		s.setOperationNodesDraining(index, now, op)
	case OpReplace:
		s.setOperationNodesDraining(index, now, op)
		s.startReplacement(index, now, op)
	case OpWeight:
		op.WeightBefore = m.Weight
		s.updateNodeOverride(index, now, m, func(o *Override) { o.Weight = op.GetWeight() })
	case OpZone:
		op.ZoneBefore, op.NoZoneBefore = m.Zone, s.Overrides[m.Node].NoZone
		s.updateNodeOverride(index, now, m, func(o *Override) { o.zone, o.NoZone = op.GetZone(), op.GetNoZone() })
	case OpReplication:
		before := s.Table.Settings
		op.ReplicasBefore, op.MinInSyncBefore = before.Replicas, before.MinInSync
		if op.MinInSync == 0 {
			op.MinInSync = min(before.MinInSync, op.GetReplicas())
		}
		s.setReplication(index, now, op.GetReplicas(), op.GetMinInSync())
	case OpGroups:
		op.GroupSizeBefore = s.Table.Settings.GroupSize
		s.setGroupSize(index, op.GetGroupSize())
	}
}

// undoOperationSetting restores the setting from before op. It moves no copies back.
func (s *State) undoOperationSetting(index uint64, now int64, op *kringv1.Operation) {
	m := s.Table.Member(ring.NodeID(op.GetNodeId()))
	switch op.GetKind() {
	case OpDrain, OpRemove, OpReplace, OpUndrain:
		s.undoDrains(index, now, op)
	case OpWeight:
		if m != nil {
			s.updateNodeOverride(index, now, m, func(o *Override) { o.SetWeight(op.GetWeightBefore()) })
		}
	case OpZone:
		if m != nil {
			s.updateNodeOverride(index, now, m, func(o *Override) { s.restoreZone(o, op) })
		}
	case OpReplication:
		s.setReplication(index, now, op.GetReplicasBefore(), op.GetMinInSyncBefore())
	case OpGroups:
		s.setGroupSize(index, op.GetGroupSizeBefore())
	}
}

// setDraining changes whether m drains. A node that stops draining counts as up. If it is down, the leader marks it
// later.
func (s *State) setDraining(index uint64, now int64, m *ring.Member, draining bool) {
	next := *m
	switch {
	case draining:
		next.State = ring.MemberDraining
	case m.State == ring.MemberDraining:
		next.State = ring.MemberUp
	}
	if next != *m {
		s.setMember(index, now, next)
	}
}

func (s *State) setReplication(index uint64, now int64, replicas, minInSync uint32) {
	next := *s.Table
	next.Version = index
	next.Settings.Replicas, next.Settings.MinInSync = replicas, minInSync
	if next.Settings == s.Table.Settings {
		return
	}
	s.Table = &next
	for i := range next.Partitions {
		s.updateUnderReplicatedSince(now, &next.Partitions[i])
	}
}

// changeOperation sets an operation's state, for an operator or for the leader when the operation has ended. If the
// state is unchanged, at most the message changes.
func (s *State) changeOperation(index uint64, now int64, c *kringv1.ChangeOperationCommand) (*kringv1.Operation, error) {
	at, found := s.Operations.find(c.GetId())
	if !found {
		return nil, NoOperation(c.GetId())
	}
	op := s.Operations.List[at]
	if op.GetState() == c.GetState() {
		return s.setOperationMessage(index, op, c.GetMessage()), nil
	}
	if Ended(op) {
		return nil, kverr.Newf(kverr.Conflict, "operation %d, %s, has ended: it is %s", op.GetId(), Describe(op), operationStateText(op.GetState()))
	}
	next := proto.CloneOf(op)
	next.State = c.GetState()
	what := operationStateText(c.GetState())
	switch c.GetState() {
	case OpRunning:
		what = "goes on"
	case OpPaused:
	case OpCanceled:
		if err := s.checkCancel(op); err != nil {
			return nil, err
		}
		s.undoOperationSetting(index, now, op)
		fallthrough
	case OpDone, OpFailed:
		next.EndedUnixMillis = now
		s.finishMoveAccounting(next, c.GetMinimum())
		// A join starts without a total. At its end, the total is the number of copies that the node has.
		if op.GetKind() == OpJoin {
			next.CopiesTotal = uint32(s.CopiesOf(ring.NodeID(op.GetNodeId())))
		}
	default:
		return nil, kverr.Newf(kverr.BadRequest, "state %d is none: running, paused or canceled", c.GetState())
	}
	next.Message = Cut(c.GetMessage(), MaxReasonBytes)
	s.Operations.Put(index, next)
	s.recordOperationEvent(next, what)
	return next, nil
}

// NoOperation returns the error for an ID that no operation has.
func NoOperation(id uint64) error {
	return kverr.Newf(kverr.NotFound, "there is no operation %d, or it has been forgotten: the newest %d that have ended are kept", id,
		MaxEndedOperations)
}

// setOperationMessage replaces op's message unless op has ended.
func (s *State) setOperationMessage(index uint64, op *kringv1.Operation, message string) *kringv1.Operation {
	message = Cut(message, MaxReasonBytes)
	if message == "" || message == op.GetMessage() || Ended(op) {
		return op
	}
	next := proto.CloneOf(op)
	next.Message = message
	s.Operations.Put(index, next)
	return next
}

// setRebalanceSettings replaces the rebalance settings.
func (s *State) setRebalanceSettings(index uint64, c *kringv1.SetRebalanceCommand) error {
	if err := CheckRebalance(c.GetRebalance()); err != nil {
		return err
	}
	next := c.GetRebalance()
	if next == nil {
		next = &kringv1.Rebalance{}
	}
	if proto.Equal(s.rebalanceSettings, next) {
		return nil
	}
	s.recordRebalanceEvent(s.rebalanceSettings, next)
	s.rebalanceSettings, s.Operations.Version = next, index
	return nil
}
