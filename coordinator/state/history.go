package state

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// appendToDecisionHistory adds a command that has succeeded to the history. It omits reports, which their senders repeat: coordinators
// that have lost only those need no recovery.
func (s *State) appendToDecisionHistory(index uint64, cmd *kringv1.CoordinatorCommand) {
	switch cmd.GetCommand().(type) {
	case *kringv1.CoordinatorCommand_NoteBackup, *kringv1.CoordinatorCommand_NoteStandby,
		*kringv1.CoordinatorCommand_NoteEvents, *kringv1.CoordinatorCommand_SetWeights,
		*kringv1.CoordinatorCommand_RecordImpact:
		return
	case *kringv1.CoordinatorCommand_Adopt: // it replaces all earlier decisions, also those that the backup lacks
		s.Decisions = nil
	}
	if s.Table.Settings.Level >= clusterlevel.History {
		s.Decisions = s.Decisions.appendBounded(&kringv1.Decision{Index: index, UnixMillis: cmd.GetUnixMillis()})
	}
}

const maxDecisions = 1024

// decisions are the newest decisions, by rising index. Their elements are never modified.
type decisions []*kringv1.Decision

// appendBounded appends a decision, and drops the oldest one if there are too many.
func (d decisions) appendBounded(next *kringv1.Decision) decisions {
	return append(d[max(len(d)+1-maxDecisions, 0):], next)
}

// Newest returns nil if there is no decision.
func (d decisions) Newest() *kringv1.Decision {
	if len(d) == 0 {
		return nil
	}
	return d[len(d)-1]
}

// Lacks reports whether a decision, which may be nil, belongs to another history. A decision that is older than all
// recorded ones proves nothing.
func (d decisions) Lacks(known *kringv1.Decision) bool {
	if known == nil || len(d) > 0 && known.GetIndex() < d[0].GetIndex() {
		return false
	}
	i, found := slices.BinarySearchFunc(d, known.GetIndex(), func(own *kringv1.Decision, index uint64) int {
		return cmp.Compare(own.GetIndex(), index)
	})
	return !found || d[i].GetUnixMillis() != known.GetUnixMillis()
}
