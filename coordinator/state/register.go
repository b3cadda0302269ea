package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/removal"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// registerNode records a node's start. The store ID identifies the disk, and the boot count the start:
//
//   - A new node is added.
//   - A known disk with a higher boot count that remembers its last accepted start is a restart. The member is updated.
//     In the same step, every partition whose primary it is gets a new epoch. A restarted primary may have forgotten
//     part of the old epoch, so it never continues in it.
//   - A known disk with the same boot count and no other difference is a repeated call whose answer was lost.
//   - Any other start of a known disk is refused: the directory is a copy or was restored from a backup. The boot count
//     alone cannot show that, since a copy catches up after enough starts. So every start also has a random number
//     (store.Starts).
//   - Another disk under a known name is a new replica. It replaces the old disk if every partition with the old one in
//     sync has another live in-sync copy. The old disk is retired.
//   - A retired disk is refused permanently: it lacks later writes, or it was removed with its node.
//
// After a replacement, failover and re-replication change the partitions that still name the old disk.
func (s *State) registerNode(index uint64, now int64, c *kringv1.RegisterMemberCommand) error {
	reported := ringpb.ToMember(c.GetMember())
	reported.State = ring.MemberUp
	old := s.Table.Member(reported.Node)
	reported.Sidelined, reported.Full, reported.Reluctant, reported.Group = false, false, false, 0
	if old != nil { // a restart does not show that the host is healthy
		reported.Sidelined, reported.Full, reported.Reluctant, reported.Group = old.Sidelined, old.Full, old.Reluctant, old.Group
	}
	if err := s.admitMember(index, now, c, s.Overridden(reported)); err != nil {
		return err
	}
	s.recordRegisteredValues(reported)
	return nil
}

func (s *State) admitMember(index uint64, now int64, c *kringv1.RegisterMemberCommand, m ring.Member) error {
	if err := s.checkClusterID(c.GetClusterId()); err != nil {
		return err
	}
	if m.Node == "" || m.Store == 0 || m.Boot == 0 || m.Address == "" || m.Weight == 0 {
		return kverr.New(kverr.BadRequest, "a node registers with its id, store id, boot count, address and weight")
	}
	if len(s.Table.Members) >= ring.MaxMembers && s.Table.Member(m.Node) == nil {
		return kverr.Newf(kverr.Conflict, "the cluster has %d nodes, more it cannot hold", ring.MaxMembers)
	}
	if of, retired := s.Retired[m.Store]; retired {
		return of.refusalError(m.Store)
	}
	for i := range s.Table.Members {
		if other := &s.Table.Members[i]; other.Store == m.Store && other.Node != m.Node {
			return kverr.Newf(kverr.WrongStore, "this data directory is node %s's: start it under that id, or give node %s a "+
				"directory of its own", other.Node, m.Node)
		}
	}
	old := s.Table.Member(m.Node)
	if old == nil {
		s.setMember(index, now, m)
		if c.GetStartsJoin() && s.Table.Formed() && !s.resumeReplacementBy(index, now, m.Node) {
			s.startJoin(index, now, m.Node)
		}
		s.recordMemberEvent(kringv1.Event_TYPE_NODE_JOINED, m.Node, "has joined, at "+m.Address)
		return nil
	}
	if old.State == ring.MemberDraining {
		m.State = ring.MemberDraining
	}
	if old.Store != m.Store {
		return s.replaceStore(index, now, old, m, c.GetMayReplace())
	}
	return s.registerRestart(index, now, old, m, c.GetStartsBefore())
}

func (r retiredStore) refusalError(id ring.StoreID) error {
	if r.removed {
		return removal.Refusal(string(r.node))
	}
	return kverr.Newf(kverr.WrongStore, "this data directory (store %x) was node %s's until another one replaced it, and lacks "+
		"later writes: start the node with its present directory, or empty this one", uint64(id), r.node)
}

func (s *State) checkClusterID(id string) error {
	own := s.Table.Settings.ClusterID
	switch {
	case own == "":
		return kverr.New(kverr.Unavailable, "the cluster has no id yet")
	case id != "" && id != own:
		return kverr.Newf(kverr.WrongCluster, "the data directory belongs to cluster %s, this is cluster %s: join the other one, or "+
			"start with an empty directory", id, own)
	}
	return nil
}

func (s *State) replaceStore(index uint64, now int64, old *ring.Member, m ring.Member, mayReplace bool) error {
	if copies := s.CopiesOf(m.Node); copies > 0 && !mayReplace {
		return kverr.Newf(kverr.WrongStore, "node %s has %d copies on another data directory (store %x, this one is %x): start it "+
			"with that one, or give the empty one a node id of its own", m.Node, copies, uint64(old.Store), uint64(m.Store))
	}
	needed, first := 0, (*ring.Partition)(nil)
	for i := range s.Table.Partitions {
		if p := &s.Table.Partitions[i]; p.IsInSync(old.Replica()) && len(LivingBeside(s.Table, p, old.Replica())) == 0 {
			needed++
			if first == nil {
				first = p
			}
		}
	}
	if needed > 0 {
		return kverr.Newf(kverr.WrongStore, "node %s's other data directory (store %x, this one is %x) holds the last living copy of %d "+
			"partitions, such as %d, which is in sync on %s: start the node with that directory, or bring the others back first; kring recover is for when neither can be", m.Node, uint64(old.Store), uint64(m.Store), needed, first.ID, NodesOf(first.InSync))
	}
	s.Retired[old.Store] = retiredStore{node: old.Node}
	s.setMember(index, now, m)
	s.recordMemberEvent(kringv1.Event_TYPE_NODE_REPLACED, m.Node, "has come with another data directory, which takes the old one's place")
	return nil
}

// LivingBeside returns p's in-sync copies other than r that are on their node's current disk and not on a down node.
func LivingBeside(t *ring.Table, p *ring.Partition, r ring.Replica) []ring.Replica {
	var living []ring.Replica
	for _, other := range p.InSync {
		if other != r && t.Holds(other) && t.Member(other.Node).State != ring.MemberDown {
			living = append(living, other)
		}
	}
	return living
}

// NodesOf returns the nodes of a set as text for messages.
func NodesOf(set []ring.Replica) string {
	ids := make([]string, len(set))
	for i, r := range set {
		ids[i] = string(r.Node)
	}
	return strings.Join(ids, ", ")
}

func (s *State) registerRestart(index uint64, now int64, old *ring.Member, m ring.Member, startsBefore []uint64) error {
	if m.Boot <= old.Boot {
		repeat := *old
		repeat.State = m.State
		if repeat == m {
			return nil
		}
		return kverr.Newf(kverr.WrongStore, "node %s starts for the %d. time by its data directory, but the %d. start is known: the "+
			"directory is a copy or was set back; start the original, or give this one a new id and an empty directory",
			m.Node, m.Boot, old.Boot)
	}
	if old.Start != 0 && !slices.Contains(startsBefore, old.Start) {
		// A node forgets its earlier starts once the cluster has accepted a newer one. So either side can be the outdated one.
		return kverr.Newf(kverr.WrongStore, "the data directory of node %s (store %x) does not continue from the last start that the "+
			"coordinators know: if their directories are old copies, keep this one and run 'kring coordinator rebuild'; otherwise this "+
			"one is a copy or was set back: start the original, or empty this one", m.Node, uint64(m.Store))
	}
	reopened, err := s.reopenPartitions(m.Replica())
	if err != nil {
		return err
	}
	s.setMember(index, now, m)
	if len(reopened) > 0 {
		s.setPartitions(index, now, reopened)
	}
	s.recordMemberEvent(kringv1.Event_TYPE_NODE_UP, m.Node, fmt.Sprintf("has started for the %d. time", m.Boot))
	return nil
}

// reopenPartitions returns every partition whose primary is r, with its next epoch.
func (s *State) reopenPartitions(r ring.Replica) ([]ring.Partition, error) {
	var reopened []ring.Partition
	for i := range s.Table.Partitions {
		if s.Table.Partitions[i].Primary != r {
			continue
		}
		p, err := ring.Reopen(s.Table.Partitions[i])
		if err != nil {
			return nil, ChangeError(err)
		}
		reopened = append(reopened, p)
	}
	return reopened, nil
}

// CopiesOf counts the partitions whose configuration names the node, with any of its disks.
func (s *State) CopiesOf(id ring.NodeID) int {
	copies := 0
	for i := range s.Table.Partitions {
		p := &s.Table.Partitions[i]
		if NamesNode(p.InSync, id) || NamesNode(p.Joining, id) {
			copies++
		}
	}
	return copies
}

// NamesNode reports whether a set has a copy on the node.
func NamesNode(set []ring.Replica, id ring.NodeID) bool {
	for _, r := range set {
		if r.Node == id {
			return true
		}
	}
	return false
}

// ByNode compares replicas by node, the order of in-sync sets.
func ByNode(a, b ring.Replica) int { return cmp.Compare(a.Node, b.Node) }

// ChangeError converts an error of package ring to a *kverr.Error with the matching code.
func ChangeError(err error) error {
	code := kverr.Conflict // the current state does not allow the change, but a later one may
	switch {
	case errors.Is(err, ring.ErrStaleEpoch):
		code = kverr.StaleEpoch
	case errors.Is(err, ring.ErrNoSuchPartition), errors.Is(err, ring.ErrWrongPartition),
		errors.Is(err, ring.ErrUnnamedReplica), errors.Is(err, ring.ErrDuplicateNode), errors.Is(err, ring.ErrTooManyCopies),
		errors.Is(err, ring.ErrPrimaryNotInSync):
		code = kverr.BadRequest
	case errors.Is(err, ring.ErrEpochsSpent):
		code = kverr.Internal
	}
	return kverr.New(code, err.Error())
}
