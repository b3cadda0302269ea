package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const backupPollInterval = 100 * time.Millisecond

var errIsStandby = errors.New("this cluster is a standby, and stays read-only until 'kring restore TARGET --promote'")

// ReadOnlyResult describes a read-only cluster.
type ReadOnlyResult struct {
	ReadOnly bool     `json:"read_only"`
	Down     []string `json:"nodes_down,omitempty"` // they take no write before they know the fence
	Saved    []string `json:"saved_in,omitempty"`   // targets of the continuous backups, which have the last write
	// Behind has the targets whose continuous backups may not have saved that the cluster takes writes again.
	Behind []string `json:"not_saved_in,omitempty"`
}

// DisableWrites stops the writes of clients. It returns nil only when every node refuses them, all earlier ones have ended, and each continuous
// backup has saved them. It waits for those backups for at most timeout.
func DisableWrites(ctx context.Context, c Cluster, timeout time.Duration) (*ReadOnlyResult, error) {
	s, err := readFenceState(ctx, c)
	if err != nil {
		return nil, err
	}
	s, down, err := closeFence(ctx, c, s)
	if err != nil {
		return nil, err
	}
	saved, behind, err := awaitBackups(ctx, c, timeout, func(n *kringv1.StreamNote) bool { return n.GetReadOnlyFence() == fenceOf(s).Number })
	if err == nil && len(behind) > 0 {
		err = fmt.Errorf("the continuous backup into %s has not saved the last write within %s: start it with this release, or read its log. If "+
			"it is no longer wanted, run 'kring backup --abandon-stream TARGET'", strings.Join(behind, ", "), timeout)
	}
	if err != nil {
		return nil, fmt.Errorf("%w\nThe cluster is read-only, but a standby may lack its last writes. Run the command again", err)
	}
	return &ReadOnlyResult{ReadOnly: true, Down: down, Saved: saved}, nil
}

// closeFence makes the fence read-only. That mode says that the nodes have given their proof, so cuts can rely on it.
func closeFence(ctx context.Context, c Cluster, s *kringv1.FenceState) (_ *kringv1.FenceState, down []string, err error) {
	if fenceOf(s).Standby() {
		return nil, nil, errIsStandby
	}
	if !fenceOf(s).Closed() {
		s, err = changeFence(ctx, c, newFenceRequest(s, ring.FenceClosing, 0))
	}
	if err == nil {
		down, err = c.AwaitFence(ctx, fenceOf(s).Number)
	}
	if err == nil && fenceOf(s).Mode == ring.FenceClosing {
		s, err = changeFence(ctx, c, newFenceRequest(s, ring.FenceReadOnly, 0))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w\nSome nodes may refuse writes while others take them. Run the command again, or 'kring readonly off'", err)
	}
	return s, down, nil
}

// awaitBackups waits for at most timeout until the notes of all continuous backups are done. It returns the targets of
// those that are, and of the others.
func awaitBackups(ctx context.Context, c Cluster, timeout time.Duration, done func(*kringv1.StreamNote) bool) (saved, behind []string, _ error) {
	for end := time.Now().Add(timeout); ; saved, behind = nil, nil {
		notes, err := c.UpdateNotes(ctx, new(kringv1.NoteBackupRequest))
		if err != nil {
			return nil, nil, err
		}
		expected := notes.GetStreams()
		if len(expected) == 0 && notes.GetStreamUnixMillis() != 0 {
			expected = []*kringv1.StreamNote{{}}
		}
		for _, n := range expected {
			if name := cmp.Or(n.GetTarget().GetName(), "the target of an older release"); done(n) {
				saved = append(saved, name)
			} else {
				behind = append(behind, name)
			}
		}
		if len(behind) == 0 || time.Now().After(end) {
			return saved, behind, nil
		}
		if !backoff.Sleep(ctx, backupPollInterval) {
			return nil, nil, context.Cause(ctx)
		}
	}
}

// EnableWrites allows the writes of clients again. It returns when all nodes that are up know that. Before that, it waits until no standby
// takes the cluster for read-only any more: see role.ReadOnlyLeaseDuration.
func EnableWrites(ctx context.Context, c Cluster) (*ReadOnlyResult, error) {
	s, err := readFenceState(ctx, c)
	result := new(ReadOnlyResult)
	switch {
	case err != nil:
		return nil, err
	case fenceOf(s).Standby():
		return nil, errIsStandby
	case fenceOf(s).Closed():
		if s, result.Behind, err = expireReadOnlyLease(ctx, c, s); err == nil {
			s, err = changeFence(ctx, c, newFenceRequest(s, ring.FenceOpen, 0))
		}
		if err != nil {
			return nil, err
		}
	}
	return result, awaitOpen(ctx, c, s)
}

// expireReadOnlyLease ends the cuts that call the cluster read-only, and waits until their lease is over. A later cut in the target would not
// do, because a standby may read a replica of the target. It returns the targets whose continuous backups have saved nothing meanwhile.
func expireReadOnlyLease(ctx context.Context, c Cluster, s *kringv1.FenceState) (_ *kringv1.FenceState, behind []string, _ error) {
	before := map[string]int64{}
	without, with, err := awaitBackups(ctx, c, 0, func(n *kringv1.StreamNote) bool {
		before[n.GetTarget().GetId()] = n.GetSavedUnixMillis()
		return n.GetReadOnlyFence() != fenceOf(s).Number
	})
	hasNoBackup := len(without)+len(with) == 0 && !s.GetRestored()
	if err != nil || hasNoBackup {
		return s, with, err
	}
	if s, err = changeFence(ctx, c, newFenceRequest(s, ring.FenceClosing, 0)); err != nil {
		return nil, nil, err
	}
	if !backoff.Sleep(ctx, role.ReadOnlyReleaseDelay) {
		return nil, nil, context.Cause(ctx)
	}
	_, behind, err = awaitBackups(ctx, c, 0, func(n *kringv1.StreamNote) bool { return n.GetSavedUnixMillis() > before[n.GetTarget().GetId()] })
	return s, behind, err
}

func awaitOpen(ctx context.Context, c Cluster, s *kringv1.FenceState) error {
	if _, err := c.AwaitFence(ctx, fenceOf(s).Number); err != nil {
		return fmt.Errorf("%w\nThe cluster takes writes, but some nodes may not know that yet. Run the command again", err)
	}
	return nil
}
