package state

import (
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/machine"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// The size of groups is a setting, which an operation changes. The leader computes the group of each member (ring.Groups), so later
// releases can improve that rule without changing the meaning of old logs.

func (s *State) checkGroupSize(size uint32) error {
	switch settings := s.Table.Settings; {
	case settings.Level < clusterlevel.Groups:
		return kverr.Newf(kverr.UpgradeFirst, "groups need cluster level %d, and the level is %d: once all members run this release, "+
			"run 'kring level raise'", clusterlevel.Groups, settings.Level)
	case size != 0 && (size < settings.Replicas || size > ring.MaxGroupSize):
		return kverr.Newf(kverr.BadRequest, "groups of %d nodes: write %d (the number of copies) to %d", size, settings.Replicas, ring.MaxGroupSize)
	}
	return nil
}

func (s *State) setGroupSize(index uint64, size uint32) {
	next := *s.Table
	next.Version, next.Settings.GroupSize = index, size
	s.Table = &next
}

// setNodeGroups applies the command. It ignores nodes that are no longer members.
func (s *State) setNodeGroups(index uint64, now int64, c *kringv1.SetGroupsCommand) {
	for _, m := range c.GetMembers() {
		s.setNodeGroup(index, now, ring.NodeID(m.GetNodeId()), m.GetGroup())
	}
}

func (s *State) setNodeGroup(index uint64, now int64, id ring.NodeID, group uint32) {
	if m := s.Table.Member(id); m != nil && m.Group != group {
		next := *m
		next.Group = group
		s.setMember(index, now, next)
	}
}

// Regroup returns the command that gives each member of t the group that it should have; nil: all have it.
func Regroup(t *ring.Table) *kringv1.CoordinatorCommand {
	c := &kringv1.SetGroupsCommand{}
	for i, group := range ring.Groups(machine.Resolve(t)) {
		if m := &t.Members[i]; m.Group != group {
			c.Members = append(c.Members, &kringv1.Member{NodeId: string(m.Node), Group: group})
		}
	}
	if len(c.Members) == 0 {
		return nil
	}
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetGroups{SetGroups: c}}
}
