package adopt

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// ErrMissingNodes means that nodes did not answer whose records are needed.
var ErrMissingNodes = errors.New("coordinator: not all nodes answered")

// Result is the conclusion from the evidence.
type Result struct {
	Table        *ring.Table // has the epochs and the version that were found
	Overrides    map[ring.NodeID]state.Override
	RestoreCount uint16 // the highest restore count of all known epochs
	// Version is the highest version that a partition map has or that a node no longer accepts.
	Version         uint64
	AnsweredNodes   []string             // ids of the nodes that answered, sorted
	Access          *kringv1.KnownAccess // the newest list of tokens; nil: no node knows it
	AwaitedNodes    []ring.NodeID        // nodes whose records are missing, sorted; never nil
	LossWarnings    []string             // what may be lost without the records of nodes that did not answer
	SettingsWarning string               // what an operator must check in the settings; empty: they are the newest

	// What prevents the adoption.
	missingNodes []string // AwaitedNodes, with the reason if the node answered
	conflicts    []string // problems that waiting does not solve
}

// Ready reports whether the coordinators may adopt the result. If not, WaitingFor and RebuildError give the reason.
func (r *Result) Ready() bool { return len(r.missingNodes) == 0 && len(r.conflicts) == 0 }

// CheckVersion prevents the adoption if the nodes would refuse the next partition map. Its version will follow last,
// the newest index of the coordinators' log.
func (r *Result) CheckVersion(last uint64) {
	if r.Version > last {
		r.conflicts = append(r.conflicts, fmt.Sprintf("nodes know of tables up to version %d, above %d: the clock was behind when these coordinators "+
			"were restored; set it right and restore them again", r.Version, last))
	}
}

// WaitingFor tells operators what restored coordinators wait for, if the result is not ready.
func (r *Result) WaitingFor() string {
	if len(r.conflicts) > 0 {
		return "an operator: these coordinators were restored, and the records of the nodes contradict each other: " + strings.Join(r.conflicts, "; ")
	}
	names := make([]string, len(r.AwaitedNodes))
	for i, id := range r.AwaitedNodes {
		names[i] = wording.ShellWord(string(id))
	}
	return "the records of " + strings.Join(r.missingNodes, ", ") + ": these coordinators were restored, and ask every node before they decide; start " +
		"the missing nodes or, if they are permanently lost: kring coordinator accept-missing " + strings.Join(names, " ")
}

// RebuildError returns the reason why coordinators cannot be rebuilt from the result, or nil.
func (r *Result) RebuildError() error {
	switch {
	case len(r.conflicts) > 0:
		return fmt.Errorf("coordinator: what the nodes know does not fit together: %s", strings.Join(r.conflicts, "; "))
	case len(r.missingNodes) > 0:
		text := ""
		if len(r.LossWarnings) > 0 {
			text = ": " + strings.Join(r.LossWarnings, "; ")
		}
		return fmt.Errorf("%w: %d did, and %s did not%s; start them, or accept permanently lost ones as missing", ErrMissingNodes,
			len(r.AnsweredNodes), strings.Join(r.missingNodes, ", "), text)
	case r.Table.Settings.ClusterID == "":
		return errors.New("coordinator: none of the nodes belongs to a cluster, or none knows its settings: give the number of partitions, " +
			"replicas and min-insync that the cluster was begun with")
	case !r.Table.Formed():
		return errors.New("coordinator: no node knows of any partition: the cluster had not formed; begin a new one")
	}
	return nil
}

// Command returns the command that adopts the result. Every partition gets a new epoch. If all nodes answered, the
// restore count of the epoch is higher than any before. atLeast is the restore count that the restore itself chose.
//
// An operator may have accepted a node as missing that alone knew of an earlier restore. Then the restore count may
// repeat. Therefore the number of the epoch continues from the log index, which starts higher after each restore.
func (r *Result) Command(atLeast uint16, index uint64) (*kringv1.AdoptCommand, error) {
	if r.RestoreCount == math.MaxUint16 {
		return nil, fmt.Errorf("coordinator: the restore count of epochs is at its end, %d", r.RestoreCount)
	}
	restores := max(r.RestoreCount+1, atLeast)
	cmd := &kringv1.AdoptCommand{Settings: ringpb.FromSettings(r.Table.Settings), MemberOverrides: state.EncodeOverrides(r.Overrides)}
	for i := range r.Table.Members {
		cmd.Members = append(cmd.Members, ringpb.FromMember(&r.Table.Members[i]))
	}
	for i := range r.Table.Partitions {
		p := r.Table.Partitions[i].Clone()
		p.Epoch = ring.NewEpoch(restores, max(p.Epoch.Number(), index)+1)
		cmd.Partitions = append(cmd.Partitions, ringpb.FromPartition(&p))
	}
	return cmd, nil
}
