package standby

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// reportInterval is how often a holder shows the coordinators that it runs.
const reportInterval = 2 * time.Second

// errFenceChanged means that the answer to a change of the fence was lost, or that restored coordinators have forgotten one
// that no node knew.
var errFenceChanged = errors.New("the fence has changed meanwhile")

// writeLease is the right of this process to write into a standby, and the progress that it has made. It is safe for
// concurrent use.
type writeLease struct {
	cluster Cluster
	mode    ring.FenceMode
	holder  uint64

	mu                 sync.Mutex // also held during calls to the coordinators
	state              *kringv1.FenceState
	progress           *kringv1.StandbyProgress
	needsNewFence      bool // a write under the fence may still be in flight
	earlierWritesEnded bool // the writes of all earlier fences have ended
}

// takeWriteLease replaces the fence of s by one of this process.
func takeWriteLease(ctx context.Context, c Cluster, s *kringv1.FenceState, mode ring.FenceMode) (_ *writeLease, err error) {
	lease := &writeLease{cluster: c, mode: mode, holder: rand.Uint64() | 1}
	if lease.state, err = changeFence(ctx, c, newFenceRequest(s, mode, lease.holder)); err != nil {
		return nil, err
	}
	lease.progress = cmp.Or(proto.CloneOf(lease.state.GetStandby().GetProgress()), new(kringv1.StandbyProgress))
	return lease, nil
}

// ensureFence returns the number under which this process may write. No earlier write can be applied after that.
func (lease *writeLease) ensureFence(ctx context.Context) (uint64, error) {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	if lease.needsNewFence {
		s, err := changeFence(ctx, lease.cluster, newFenceRequest(lease.state, lease.mode, lease.holder))
		if err != nil {
			return 0, err
		}
		lease.state, lease.needsNewFence, lease.earlierWritesEnded = s, fenceOf(s).Number <= fenceOf(lease.state).Number, false
		if lease.needsNewFence {
			return 0, errFenceChanged
		}
	}
	number := fenceOf(lease.state).Number
	if !lease.earlierWritesEnded {
		if _, err := lease.cluster.AwaitFence(ctx, number); err != nil {
			return 0, err
		}
		lease.earlierWritesEnded = true
	}
	return number, nil
}

// invalidateFence records that a write has failed. It could still arrive after later writes of its key, so those need
// a new fence.
func (lease *writeLease) invalidateFence() {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	lease.needsNewFence = true
}

// adoptFenceState takes the coordinators' answer to a request under the present fence. It returns an error unless that still
// holds.
func (lease *writeLease) adoptFenceState(s *kringv1.FenceState) error {
	f := fenceOf(s)
	if f.Holder != lease.holder || f.Mode != lease.mode {
		return errFenceTakenOver
	}
	same := f.Number == fenceOf(lease.state).Number
	lease.needsNewFence = lease.needsNewFence || f.Number < fenceOf(lease.state).Number // under that number, writes may be in flight
	lease.state, lease.earlierWritesEnded = s, lease.earlierWritesEnded && same
	if !same {
		return errFenceChanged
	}
	return nil
}

// cloneProgress returns a copy of the progress.
func (lease *writeLease) cloneProgress() *kringv1.StandbyProgress {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	return proto.CloneOf(lease.progress)
}

// lastFenceState returns the coordinators' last answer, which must not be modified.
func (lease *writeLease) lastFenceState() *kringv1.FenceState {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	return lease.state
}

// updateProgress changes the progress. A later report carries the change.
func (lease *writeLease) updateProgress(change func(*kringv1.StandbyProgress)) {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	change(lease.progress)
}

// reportProgress returns when the coordinators have the progress. checked says that it takes account of all recoveries.
func (lease *writeLease) reportProgress(ctx context.Context, checked bool) error {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	lease.progress.Report++
	p := proto.CloneOf(lease.progress)
	s, err := lease.cluster.ReportStandby(ctx, &kringv1.NoteStandbyRequest{
		Number: fenceOf(lease.state).Number, Progress: p, BeginsLoad: checked,
		NewestLevel: ring.NewestLevel,
	})
	if err != nil {
		return err
	}
	return lease.adoptFenceState(s)
}

// sendTokens replaces the tokens that came from the source.
func (lease *writeLease) sendTokens(ctx context.Context, list *kringv1.AccessList) error {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	s, err := lease.cluster.ChangeFence(ctx, &kringv1.ChangeFenceRequest{Number: fenceOf(lease.state).Number, Tokens: list})
	if err != nil {
		return err
	}
	return lease.adoptFenceState(s)
}

// setClosedRanges replaces the fence by one that closes these ranges, if the cluster's level allows that.
func (lease *writeLease) setClosedRanges(ctx context.Context, closed string) error {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	if fenceOf(lease.state).Restoring == closed || lease.state.GetLevel() < clusterlevel.RestoreOwners {
		return nil
	}
	req := newFenceRequest(lease.state, lease.mode, lease.holder)
	req.ReplacesRanges, req.Next.Restoring = true, []byte(closed)
	s, err := changeFence(ctx, lease.cluster, req)
	if err != nil {
		return err
	}
	if err := lease.adoptFenceState(s); fenceOf(s).Restoring != closed {
		return cmp.Or(err, errFenceChanged)
	}
	return nil
}

// keepReporting reports regularly until stop is called. The returned context ends with errFenceTakenOver if the write lease
// is lost.
func (lease *writeLease) keepReporting(parent context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	var running sync.WaitGroup
	running.Go(func() {
		for backoff.Sleep(ctx, reportInterval) {
			if err := lease.reportProgress(ctx, false); errors.Is(err, errFenceTakenOver) { // the work meets other errors itself
				cancel(err)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		running.Wait()
	}
}

// release replaces the fence by one that no process holds.
func (lease *writeLease) release(ctx context.Context, mode ring.FenceMode, abandon bool) (*kringv1.FenceState, error) {
	lease.mu.Lock()
	defer lease.mu.Unlock()
	req := newFenceRequest(lease.state, mode, 0)
	req.Abandon = abandon
	return changeFence(ctx, lease.cluster, req)
}
