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
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// reportEvery is how often a holder shows the coordinators that it runs.
const reportEvery = 2 * time.Second

// errChanged means that the answer to a change of the fence was lost, or that restored coordinators have forgotten one that no node knew.
var errChanged = errors.New("the fence has changed meanwhile")

// hold is the right of this process to write into a standby, and the progress that it has made. It is safe for concurrent use.
type hold struct {
	cluster Cluster
	mode    ring.FenceMode
	holder  uint64

	mu       sync.Mutex // also held during calls to the coordinators
	state    *kringv1.FenceState
	progress *kringv1.StandbyProgress
	spoiled  bool // a write under the fence may still be in flight
	proven   bool // the writes of all earlier fences have ended
}

// takeHold replaces the fence of s by one of this process.
func takeHold(ctx context.Context, c Cluster, s *kringv1.FenceState, mode ring.FenceMode) (_ *hold, err error) {
	h := &hold{cluster: c, mode: mode, holder: rand.Uint64() | 1}
	if h.state, err = change(ctx, c, changeTo(s, mode, h.holder)); err != nil {
		return nil, err
	}
	h.progress = cmp.Or(proto.CloneOf(h.state.GetStandby().GetProgress()), new(kringv1.StandbyProgress))
	return h, nil
}

// fence returns the number under which this process may write. No earlier write can be applied after that.
func (h *hold) fence(ctx context.Context) (uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.spoiled {
		s, err := change(ctx, h.cluster, changeTo(h.state, h.mode, h.holder))
		if err != nil {
			return 0, err
		}
		h.state, h.spoiled, h.proven = s, fenceOf(s).Number <= fenceOf(h.state).Number, false
		if h.spoiled {
			return 0, errChanged
		}
	}
	number := fenceOf(h.state).Number
	if !h.proven {
		if _, err := h.cluster.AwaitFence(ctx, number); err != nil {
			return 0, err
		}
		h.proven = true
	}
	return number, nil
}

// spoil notes that a write has failed. It could still arrive after later writes of its key, so those need a new fence.
func (h *hold) spoil() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.spoiled = true
}

// adopt takes the coordinators' answer to a request under the present fence. It returns an error unless that still holds.
func (h *hold) adopt(s *kringv1.FenceState) error {
	f := fenceOf(s)
	if f.Holder != h.holder || f.Mode != h.mode {
		return errReplaced
	}
	same := f.Number == fenceOf(h.state).Number
	h.spoiled = h.spoiled || f.Number < fenceOf(h.state).Number // under that number, writes may be in flight
	h.state, h.proven = s, h.proven && same
	if !same {
		return errChanged
	}
	return nil
}

// look returns a copy of the progress.
func (h *hold) look() *kringv1.StandbyProgress {
	h.mu.Lock()
	defer h.mu.Unlock()
	return proto.CloneOf(h.progress)
}

// known returns the coordinators' last answer, which must not be modified.
func (h *hold) known() *kringv1.FenceState {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.state
}

// update changes the progress. A later report carries the change.
func (h *hold) update(change func(*kringv1.StandbyProgress)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change(h.progress)
}

// report returns when the coordinators have the progress. checked says that it takes account of all recoveries.
func (h *hold) report(ctx context.Context, checked bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.progress.Report++
	p := proto.CloneOf(h.progress)
	if !keepsRecord(h.state) {
		p.TokensStale = false
	}
	s, err := h.cluster.NoteStandby(ctx, &kringv1.NoteStandbyRequest{
		Number: fenceOf(h.state).Number, Progress: p, BeginsLoad: checked,
		NewestLevel: ring.NewestLevel,
	})
	if err != nil {
		return err
	}
	return h.adopt(s)
}

// sendTokens replaces the tokens that came from the source.
func (h *hold) sendTokens(ctx context.Context, list *kringv1.AccessList) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !keepsRecord(h.state) {
		list = &kringv1.AccessList{Tokens: list.GetTokens()}
	}
	s, err := h.cluster.ChangeFence(ctx, &kringv1.ChangeFenceRequest{Number: fenceOf(h.state).Number, Tokens: list})
	if err != nil {
		return err
	}
	return h.adopt(s)
}

// keepReporting reports regularly until stop is called. The returned context ends with errReplaced if the hold is lost.
func (h *hold) keepReporting(parent context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	var running sync.WaitGroup
	running.Go(func() {
		for backoff.Pause(ctx, reportEvery) {
			if err := h.report(ctx, false); errors.Is(err, errReplaced) { // the work meets other errors itself
				cancel(err)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		running.Wait()
	}
}

// leave replaces the fence by one that no process holds.
func (h *hold) leave(ctx context.Context, mode ring.FenceMode, abandon bool) (*kringv1.FenceState, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	req := changeTo(h.state, mode, 0)
	req.Abandon = abandon
	return change(ctx, h.cluster, req)
}
