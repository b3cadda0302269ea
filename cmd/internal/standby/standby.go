// Package standby makes a cluster follow the continuous backup of another one, promotes it, and makes a cluster read-only.
//
// The coordinators keep the fence, which says who may write. The record of what a standby has lies among its keys, and the coordinators
// have a copy. So this package keeps no state of its own, and a command may be killed at any time. docs/internals/standby.md has the
// invariants.
package standby

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Cluster is what this package needs of a cluster. rest.BackupClient implements it. Each call but ApplyChanges retries for a limited time.
type Cluster interface {
	archive.Cluster
	ChangeFence(ctx context.Context, req *kringv1.ChangeFenceRequest) (*kringv1.FenceState, error)
	ReportStandby(ctx context.Context, req *kringv1.NoteStandbyRequest) (*kringv1.FenceState, error)
	AwaitFence(ctx context.Context, number uint64) (down []string, err error)
	ReadStandbyRecord(ctx context.Context, number uint64) ([]*kringv1.BackupRecord, error)
	ApplyChanges(ctx context.Context, req *kringv1.ApplyChangesRequest) error
}

// Source is a continuous backup. *readback.Tail implements it.
type Source interface {
	Base(ctx context.Context, wanted, minMoment time.Time) (*readback.Base, error)
	Follow(ctx context.Context, from readback.ReaderState, visit func(*readback.Step) error) (readback.FollowResult, error)
	CheckNoNewerBackup(ctx context.Context) (*archive.SavedSettings, error)
	CheckLosses(ctx context.Context, r readback.ReaderState) error
}

// Options are the options of Follow and Promote.
type Options struct {
	archive.RunOptions
	Target  string        // the location of the source
	Timeout time.Duration // how long copies may take to catch up after versions were raised
}

// errFenceTakenOver means that another process has changed the fence.
var errFenceTakenOver = errors.New("another command has taken over this cluster: see kring status")

func readFenceState(ctx context.Context, c Cluster) (*kringv1.FenceState, error) {
	s, err := c.ReportStandby(ctx, new(kringv1.NoteStandbyRequest))
	if err == nil && s.GetLevel() < clusterlevel.Floor { // only gateways of older releases serve such a cluster
		return nil, fmt.Errorf("this release needs cluster level %d: upgrade the cluster, or use its own release",
			clusterlevel.Floor)
	}
	return s, err
}

func fenceOf(s *kringv1.FenceState) ring.Fence { return ringpb.ToFence(s.GetFence()) }

// newFenceRequest returns the request that replaces the fence of s. A new standby begins with its keys closed.
func newFenceRequest(s *kringv1.FenceState, mode ring.FenceMode, holder uint64) *kringv1.ChangeFenceRequest {
	return &kringv1.ChangeFenceRequest{Number: fenceOf(s).Number, Next: &kringv1.Fence{
		Mode: kringv1.Fence_Mode(mode), Holder: holder, Loading: mode == ring.FenceStandby && !fenceOf(s).Standby(),
	}}
}

// changeFence sends a request of newFenceRequest. It returns errFenceTakenOver unless the fence is then the requested one.
func changeFence(ctx context.Context, c Cluster, req *kringv1.ChangeFenceRequest) (*kringv1.FenceState, error) {
	s, err := c.ChangeFence(ctx, req)
	if err != nil {
		return nil, err
	}
	if f := s.GetFence(); f.GetMode() != req.GetNext().GetMode() || f.GetHolder() != req.GetNext().GetHolder() {
		return nil, errFenceTakenOver
	}
	return s, nil
}
