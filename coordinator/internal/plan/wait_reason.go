package plan

import (
	"fmt"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// waitReason is the reason why a move or an operation cannot continue. The zero value means that it can.
// Decisions read the kind, and only String makes a sentence of it.
type waitReason struct {
	kind waitKind
	node ring.NodeID
	op   *kringv1.Operation // the paused operation, or the replacement whose successor is down
	text string             // set for waitUnopened
}

type waitKind uint8

const (
	waitNone waitKind = iota
	waitUnreachable
	waitDown
	waitDownAndNeeded // too few other nodes are up for its removal
	waitSuccessorAbsent
	waitDiskSpace
	waitSidelined
	waitSidelinedBehind
	waitCatchUp
	waitRereplication
	waitUnopened
	waitPaused
	waitOtherMoves
	waitNoReceiver
)

func (w waitReason) blocks() bool { return w.kind != waitNone }

// String tells an operator the reason, and what ends the wait. It is empty for the zero value.
func (w waitReason) String() string {
	switch node := string(w.node); w.kind {
	case waitUnreachable:
		return node + " is stopping or unreachable"
	case waitDown:
		if w.op != nil {
			return fmt.Sprintf("%s is down: start it, or cancel operation %d and remove it", node, w.op.GetId())
		}
		return node + " is down: start it, or remove it"
	case waitDownAndNeeded:
		if w.op != nil {
			return fmt.Sprintf("%s is down: start it, or add a node, cancel operation %d and remove %[1]s",
				node, w.op.GetId())
		}
		return node + " is down: start it, or add a node and then remove " + node
	case waitSuccessorAbsent:
		return node + " has not joined yet: start it (kring node --id " + wording.ShellWord(node) +
			" --data DIR --join ADDRESS)"
	case waitDiskSpace:
		return "the disk of " + node + " has no room for more copies: free space on it, or add a node"
	case waitSidelined:
		return node + " is sidelined: repair its host; 'kring sideline' says why"
	case waitSidelinedBehind:
		return node + " is sidelined, and its copies are behind: if that lasts, repair its host, or add a node"
	case waitCatchUp:
		return "copies on " + node + " are not in sync yet"
	case waitRereplication:
		return "re-replications come first: copies on " + node + " are not in sync yet"
	case waitUnopened:
		return w.text
	case waitPaused:
		return fmt.Sprintf("operation %d, %s, is paused: resume it, or cancel it", w.op.GetId(), state.Describe(w.op))
	case waitOtherMoves:
		return "other copies or primaries move first"
	case waitNoReceiver:
		return "no other node can take a copy: add a node"
	}
	return ""
}
