package state

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// The cluster level (ring.NewestLevel) is part of the replicated settings. The level that each member supports is not:
// coordinators of older releases would drop that field from their copy of the state. Members report it with every
// heartbeat and in gossip. When an operator raises the level, the leader checks these reports. The leader also raises
// the level just before a new cluster forms, as far as its founders allow.

// raiseClusterLevel applies the command. The level never falls. Raising it to the current level changes nothing.
func (s *State) raiseClusterLevel(index uint64, c *kringv1.RaiseLevelCommand) error {
	switch now := s.Table.Settings.Level; {
	case s.Table.Settings.ClusterID == "":
		return kverr.New(kverr.Conflict, "the cluster has no id yet")
	case c.GetLevel() < now:
		return kverr.Newf(kverr.Conflict, "the cluster level is %d and cannot be lowered to %d", now, c.GetLevel())
	case c.GetLevel() == now:
		return nil
	}
	next := *s.Table
	next.Version, next.Settings.Level = index, c.GetLevel()
	s.Table = &next
	if s.supportsStandbyRecord() {
		s.markCopiedTokens(index)
	}
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, Text: fmt.Sprintf(
		"the cluster level is now %d; members that do not support it are refused", c.GetLevel())})
	return nil
}

// RaiseLevelTo returns the command that raises the cluster level.
func RaiseLevelTo(level uint32) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_RaiseLevel{
		RaiseLevel: &kringv1.RaiseLevelCommand{Level: level, StopsOlder: level > clusterlevel.Tokens},
	}}
}

// HasUnknown reports whether m, or a message in it, has fields that this release does not know.
func HasUnknown(m protoreflect.Message) bool {
	if len(m.GetUnknown()) > 0 {
		return true
	}
	found := false
	eachMessage(m, func(inner protoreflect.Message) bool {
		found = HasUnknown(inner)
		return !found
	})
	return found
}

// DiscardUnknown drops the fields that this release does not know from m and from the messages in it.
func DiscardUnknown(m protoreflect.Message) {
	if len(m.GetUnknown()) > 0 {
		m.SetUnknown(nil)
	}
	eachMessage(m, func(inner protoreflect.Message) bool {
		DiscardUnknown(inner)
		return true
	})
}

// eachMessage calls do for every message directly in m, until do returns false. Kring's messages have no maps of
// messages.
func eachMessage(m protoreflect.Message, do func(protoreflect.Message) bool) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Message() == nil, field.IsMap():
			return true
		case !field.IsList():
			return do(v.Message())
		}
		for i, list := 0, v.List(); i < list.Len(); i++ {
			if !do(list.Get(i).Message()) {
				return false
			}
		}
		return true
	})
}
