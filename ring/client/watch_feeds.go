package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	admitEvery    = 20 * time.Millisecond // at most, so that watches that begin together form a group
	maxWatchScans = 4                     // of all partitions, at a time
	feedSilence   = 3 * time.Second       // a node sends something every second
	// After it has woken some watches, the client rests this long for each. Their next changes then share a batch. Without
	// the rest, a gateway with many watchers of one key would spend all its time on writes of single changes.
	wakeRest = 10 * time.Microsecond
)

// feeds runs a hub: it has the lock, the streams and the clock.
type feeds struct {
	client    *Client
	scans     *admission.Budget
	asked     atomic.Uint64 // scans for the position of all partitions that have begun
	present   atomic.Pointer[present]
	scanStall atomic.Pointer[Stall] // of the last scan of all partitions; nil: it had none
	work      chan struct{}         // capacity 1: watches are due, or the hub has new feeds

	mu      sync.Mutex
	hub     *hub // nil until the first watch
	admits  bool // run will admit waiting groups without a signal
	running map[*feed]context.CancelFunc
}

// present is the result of a scan for the position of all partitions.
type present struct {
	asked uint64
	at    Position
}

func newFeeds(c *Client) *feeds {
	return &feeds{
		client: c, scans: admission.NewTurns(maxWatchScans),
		work: make(chan struct{}, 1), running: map[*feed]context.CancelFunc{},
	}
}

// do calls step with the lock held, and then starts what the hub needs.
func (fs *feeds) do(step func(h *hub)) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.hub == nil {
		fs.hub = newHub(fs.client.cachedRing.Table())
	}
	h := fs.hub
	step(h)
	if len(h.due) > 0 || len(h.waiting) > 0 && !fs.admits || len(h.feeds) != len(fs.running) {
		signal(fs.work)
	}
}

// enter adds a watch to the hub; see hub.enter.
func (fs *feeds) enter(w *watch) (ok bool) {
	fs.do(func(h *hub) {
		h.route(fs.client.cachedRing.Table())
		ok = h.enter(w)
	})
	return ok
}

// take returns the queue of a watch, and why it has left the hub, if it has. If end is not nil, the watch leaves.
func (fs *feeds) take(w *watch, end error) (batch []*Change, left error) {
	fs.do(func(h *hub) {
		if end != nil {
			h.leave(w, end)
			w.left = end
		}
		batch, left = h.take(w), w.left
	})
	if left != nil && !errors.Is(left, errReset) {
		last := &Change{Kind: ChangePosition, Position: w.position(), Stall: w.stall}
		if last.Stall != nil {
			last.Kind = ChangeStalled
		}
		batch = append(batch, last)
	}
	return batch, left
}

// done releases the changes that take has returned.
func (fs *feeds) done(w *watch) { fs.do(func(h *hub) { h.release(w) }) }

// close releases all that a watch holds.
func (fs *feeds) close(w *watch) {
	fs.do(func(h *hub) {
		h.leave(w, errLeft)
		h.take(w)
		h.release(w)
	})
}

// run drives the hub from the first watch on, until ctx ends.
func (fs *feeds) run(ctx context.Context) {
	select {
	case <-fs.work:
	case <-ctx.Done():
		return
	}
	var streams sync.WaitGroup
	defer streams.Wait()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	admitted := time.NewTimer(0)
	defer admitted.Stop()
	for {
		changed, woken := fs.client.cachedRing.Changed(), 0
		fs.do(func(h *hub) {
			h.route(fs.client.cachedRing.Table())
			if len(h.waiting) > 0 && !fs.admits {
				h.admit()
				fs.admits = true
				admitted.Reset(admitEvery)
			}
			fs.reconcile(ctx, &streams)
			woken = h.wake()
		})
		if rest := time.Duration(woken) * wakeRest; rest >= time.Millisecond && !backoff.Pause(ctx, rest) {
			return
		}
		select {
		case <-fs.work:
		case <-changed:
		case <-admitted.C:
			fs.do(func(*hub) { fs.admits = false })
		case <-ticker.C:
			fs.do(func(h *hub) {
				h.mapIsCurrent = fs.client.cachedRing.Connected()
				h.tick()
			})
		case <-ctx.Done():
			return
		}
	}
}

// reconcile keeps the goroutines of each feed of the hub. mu must be held.
func (fs *feeds) reconcile(ctx context.Context, streams *sync.WaitGroup) {
	for f, stop := range fs.running {
		if fs.hub.feeds[f.node] != f {
			stop()
			delete(fs.running, f)
		}
	}
	for _, f := range fs.hub.feeds {
		if fs.running[f] == nil {
			ctx, stop := context.WithCancel(ctx)
			fs.running[f] = stop
			streams.Go(func() { fs.keepOpen(ctx, f) })
			streams.Go(func() { fs.keepConfirming(ctx, f) })
		}
	}
}

// keepOpen opens a stream of f whenever the last one has ended. A refused token and a node without room for
// the feed end the watches.
func (fs *feeds) keepOpen(ctx context.Context, f *feed) {
	for wait := (backoff.Backoff{Base: retryBase, Max: time.Second}); ; {
		err := fs.stream(ctx, f)
		fs.client.cfg.Logger.Debug("a feed of changes has ended", "node", f.node, "error", err)
		fs.do(func(h *hub) {
			if f.heard {
				wait.Reset()
			}
			f.closed()
			switch err.Code {
			case kverr.Unauthenticated, kverr.Forbidden:
				h.endAll(err)
			case kverr.Busy:
				h.endAt(f, err)
			default:
			}
		})
		if !backoff.Pause(ctx, wait.AtLeast(err.RetryAfter)) {
			return
		}
	}
}

// stream runs one stream of f, and returns why it has ended.
func (fs *feeds) stream(ctx context.Context, f *feed) *kverr.Error {
	m := fs.client.cachedRing.Table().Member(f.node)
	if m == nil {
		return errMoved
	}
	n, failure := fs.client.pool.node(m)
	if failure != nil {
		return failure
	}
	err := fs.exchange(ctx, n, f)
	answered := len(status.Convert(err).Details()) > 0
	if !answered && ctx.Err() == nil && m.State != ring.MemberDown && n.ctx.Err() == nil {
		fs.client.pool.detours.look(n) // a client that only watches has no other stream that notices a broken path
	}
	return nodeError(err)
}

func (fs *feeds) exchange(ctx context.Context, n *node, f *feed) error {
	var sender sync.WaitGroup
	defer sender.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := n.feeds.meter.Watch(feedSilence, cancel)
	defer silence.Stop()
	defer n.feeds.keepOpen(ctx, silence.Reset)() // All bytes are those of this feed, so a change may take any time.
	stream, err := kringv1.NewFeedServiceClient(n.feeds).Feed(ctx)
	if err != nil {
		return err
	}
	fs.do(func(h *hub) { h.opened(f) })
	sender.Go(func() { fs.sendRequests(ctx, stream, f) })
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		fs.do(func(h *hub) { h.receive(f, resp) })
		silence.Reset()
	}
}

func (fs *feeds) sendRequests(ctx context.Context, stream kringv1.FeedService_FeedClient, f *feed) {
	for {
		var req *kringv1.FeedRequest
		fs.do(func(h *hub) { req = h.request(f) })
		if req != nil {
			if stream.Send(req) != nil {
				return // Recv returns the reason
			}
			continue
		}
		select {
		case <-f.due:
		case <-ctx.Done():
			return
		}
	}
}

// WatchStats describes the watches of a client.
type WatchStats struct {
	QueuedBytes int    // of changes that wait for their callers
	Resets      uint64 // watches whose position was no longer in the history
	// Stalled has the watched partitions whose primary does not answer, or does not serve them. Only their own changes are delayed.
	Stalled []ring.PartitionID
}

// WatchStats returns the counters since Open, and current values.
func (c *Client) WatchStats() (s WatchStats) {
	c.feeds.do(func(h *hub) {
		s.QueuedBytes, s.Resets = h.bytes, h.resets
		for id := range h.partitions {
			if p := &h.partitions[id]; p.feed != nil && p.doubtful() {
				s.Stalled = append(s.Stalled, ring.PartitionID(id))
			}
		}
	})
	return s
}
