package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const savedPoll = 100 * time.Millisecond

var errIsStandby = errors.New("this cluster is a standby, and stays read-only until 'kring restore TARGET --promote'")

// Closed describes a read-only cluster.
type Closed struct {
	ReadOnly bool     `json:"read_only"`
	Down     []string `json:"nodes_down,omitempty"` // they take no write before they know the fence
	Saved    []string `json:"saved_in,omitempty"`   // targets of the continuous backups, which have the last write
}

// Close stops the writes of clients. It returns nil only when every node refuses them, all earlier ones have ended, and each continuous
// backup has saved them. It waits for those backups for at most patience.
func Close(ctx context.Context, c Cluster, patience time.Duration) (*Closed, error) {
	s, err := readState(ctx, c)
	if err != nil {
		return nil, err
	}
	s, down, err := closeFence(ctx, c, s)
	if err != nil {
		return nil, err
	}
	saved, err := awaitSaved(ctx, c, fenceOf(s).Number, patience)
	if err != nil {
		return nil, fmt.Errorf("%w\nThe cluster is read-only, but a standby may lack its last writes. Run the command again", err)
	}
	return &Closed{ReadOnly: true, Down: down, Saved: saved}, nil
}

// closeFence makes the fence read-only. That mode says that the nodes have given their proof, so cuts can rely on it.
func closeFence(ctx context.Context, c Cluster, s *kringv1.FenceState) (_ *kringv1.FenceState, down []string, err error) {
	if fenceOf(s).Standby() {
		return nil, nil, errIsStandby
	}
	if !fenceOf(s).Closed() {
		s, err = change(ctx, c, changeTo(s, ring.FenceClosing, 0))
	}
	if err == nil {
		down, err = c.AwaitFence(ctx, fenceOf(s).Number)
	}
	if err == nil && fenceOf(s).Mode == ring.FenceClosing {
		s, err = change(ctx, c, changeTo(s, ring.FenceReadOnly, 0))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w\nSome nodes may refuse writes while others take them. Run the command again, or 'kring readonly off'", err)
	}
	return s, down, nil
}

// awaitSaved returns the targets of all continuous backups, once each has a cut that was taken under a read-only fence.
func awaitSaved(ctx context.Context, c Cluster, fence uint64, patience time.Duration) ([]string, error) {
	for end := time.Now().Add(patience); ; {
		notes, err := c.Note(ctx, new(kringv1.NoteBackupRequest))
		if err != nil {
			return nil, err
		}
		expected := notes.GetStreams()
		if len(expected) == 0 && notes.GetStreamUnixMillis() != 0 {
			expected = []*kringv1.StreamNote{{}}
		}
		var saved, behind []string
		for _, n := range expected {
			name := cmp.Or(n.GetTarget().GetName(), "the target of an older release")
			if n.GetReadOnlyFence() == fence {
				saved = append(saved, name)
			} else {
				behind = append(behind, name)
			}
		}
		switch {
		case len(behind) == 0:
			return saved, nil
		case time.Now().After(end):
			return nil, fmt.Errorf("the continuous backup into %s has not saved the last write within %s: start it with this release, or read "+
				"its log. If it is no longer wanted, run 'kring backup --abandon-stream TARGET'", strings.Join(behind, ", "), patience)
		case !backoff.Pause(ctx, savedPoll):
			return nil, context.Cause(ctx)
		}
	}
}

// Open allows the writes of clients again. It returns when all nodes that are up know that.
func Open(ctx context.Context, c Cluster) error {
	s, err := readState(ctx, c)
	switch {
	case err != nil:
		return err
	case fenceOf(s).Standby():
		return errIsStandby
	case fenceOf(s).Closed():
		if s, err = change(ctx, c, changeTo(s, ring.FenceOpen, 0)); err != nil {
			return err
		}
	}
	return awaitOpen(ctx, c, s)
}

func awaitOpen(ctx context.Context, c Cluster, s *kringv1.FenceState) error {
	if _, err := c.AwaitFence(ctx, fenceOf(s).Number); err != nil {
		return fmt.Errorf("%w\nThe cluster takes writes, but some nodes may not know that yet. Run the command again", err)
	}
	return nil
}
