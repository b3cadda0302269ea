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
	// The longest wait, so that watches that begin together form a group.
	groupAdmitInterval      = 20 * time.Millisecond
	maxConcurrentWatchScans = 4               // counts only scans of all partitions
	feedSilenceTimeout      = 3 * time.Second // a node sends something every second
	// After it has woken some watches, the client pauses this long for each. Their next changes then share a batch.
	// Without the pause, a gateway with many watchers of one key would spend all its time on writes of single changes.
	pausePerWokenWatch = 10 * time.Microsecond
)

// feedManager runs a hub: it has the lock, the streams and the clock.
type feedManager struct {
	client            *Client
	scanSlots         *admission.Budget
	positionScanCount atomic.Uint64 // scans for the position of all partitions that have begun
	lastPosition      atomic.Pointer[scannedPosition]
	scanStall         atomic.Pointer[Stall] // the stall of the last scan of all partitions; nil: it had none
	wakeCh            chan struct{}         // capacity 1: watches are due, or the hub has new feeds

	mu             sync.Mutex
	hub            *watchHub // nil until the first watch
	admitScheduled bool      // run will admit waiting groups without a signal
	cancelByFeed   map[*feed]context.CancelFunc
}

// scannedPosition is the result of a scan for the position of all partitions.
type scannedPosition struct {
	scanNumber uint64
	position   Position
}

func newFeedManager(c *Client) *feedManager {
	return &feedManager{
		client: c, scanSlots: admission.NewUncappedBudget(maxConcurrentWatchScans),
		wakeCh: make(chan struct{}, 1), cancelByFeed: map[*feed]context.CancelFunc{},
	}
}

// withHub calls step with the lock held, and then starts what the hub needs.
func (fs *feedManager) withHub(step func(h *watchHub)) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.hub == nil {
		fs.hub = newWatchHub(fs.client.cachedRing.Table())
	}
	h := fs.hub
	step(h)
	if len(h.watchesToWake) > 0 || len(h.pendingCatchUpGroups) > 0 && !fs.admitScheduled || len(h.feeds) != len(fs.cancelByFeed) {
		signal(fs.wakeCh)
	}
}

// addWatch adds a watch to the hub; see watchHub.addWatch.
func (fs *feedManager) addWatch(w *watch) (ok bool) {
	fs.withHub(func(h *watchHub) {
		h.applyMap(fs.client.cachedRing.Table())
		ok = h.addWatch(w)
	})
	return ok
}

// takeChanges returns the queue of a watch, and why it has left the hub, if it has. If end is not nil, the watch leaves.
func (fs *feedManager) takeChanges(w *watch, end error) (batch []*Change, left error) {
	fs.withHub(func(h *watchHub) {
		if end != nil {
			h.removeWatch(w, end)
			w.removeReason = end
		}
		batch, left = h.takeChanges(w), w.removeReason
	})
	if left != nil && !errors.Is(left, errWatchReset) {
		last := &Change{Kind: ChangePosition, Position: w.position(), Stall: w.stall}
		if last.Stall != nil {
			last.Kind = ChangeStalled
		}
		batch = append(batch, last)
	}
	return batch, left
}

// releaseChanges releases the changes that takeChanges has returned.
func (fs *feedManager) releaseChanges(w *watch) {
	fs.withHub(func(h *watchHub) { h.releaseChanges(w) })
}

// closeWatch releases all that a watch holds.
func (fs *feedManager) closeWatch(w *watch) {
	fs.withHub(func(h *watchHub) {
		h.removeWatch(w, errConsumerStopped)
		h.takeChanges(w)
		h.releaseChanges(w)
	})
}

// run drives the hub from the first watch on, until ctx ends.
func (fs *feedManager) run(ctx context.Context) {
	select {
	case <-fs.wakeCh:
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
		fs.withHub(func(h *watchHub) {
			h.applyMap(fs.client.cachedRing.Table())
			if len(h.pendingCatchUpGroups) > 0 && !fs.admitScheduled {
				h.admitPendingGroups()
				fs.admitScheduled = true
				admitted.Reset(groupAdmitInterval)
			}
			fs.reconcile(ctx, &streams)
			woken = h.wakeWatches()
		})
		if rest := time.Duration(woken) * pausePerWokenWatch; rest >= time.Millisecond && !backoff.Sleep(ctx, rest) {
			return
		}
		select {
		case <-fs.wakeCh:
		case <-changed:
		case <-admitted.C:
			fs.withHub(func(*watchHub) { fs.admitScheduled = false })
		case <-ticker.C:
			fs.withHub(func(h *watchHub) {
				h.mapIsCurrent = fs.client.cachedRing.Connected()
				h.tick()
			})
		case <-ctx.Done():
			return
		}
	}
}

// reconcile keeps the goroutines of each feed of the hub. mu must be held.
func (fs *feedManager) reconcile(ctx context.Context, streams *sync.WaitGroup) {
	for f, stop := range fs.cancelByFeed {
		if fs.hub.feeds[f.node] != f {
			stop()
			delete(fs.cancelByFeed, f)
		}
	}
	for _, f := range fs.hub.feeds {
		if fs.cancelByFeed[f] == nil {
			ctx, stop := context.WithCancel(ctx)
			fs.cancelByFeed[f] = stop
			streams.Go(func() { fs.streamLoop(ctx, f) })
			streams.Go(func() { fs.confirmLoop(ctx, f) })
		}
	}
}

// streamLoop opens a stream of f whenever the last one has ended. A refused token and a node without room for
// the feed end the watches.
func (fs *feedManager) streamLoop(ctx context.Context, f *feed) {
	for wait := (backoff.Backoff{Base: retryBase, Max: time.Second}); ; {
		err := fs.connectAndStream(ctx, f)
		fs.client.cfg.Logger.Debug("a feed of changes has ended", "node", f.node, "error", err)
		fs.withHub(func(h *watchHub) {
			if f.responded {
				wait.Reset()
			}
			f.markClosed()
			switch err.Code {
			case kverr.Unauthenticated, kverr.Forbidden:
				h.removeAllWatches(err)
			case kverr.Busy:
				h.removeWatchesOfFeed(f, err)
			default:
			}
		})
		if !backoff.Sleep(ctx, wait.NextAtLeast(err.RetryAfter)) {
			return
		}
	}
}

// connectAndStream runs one stream of f, and returns why it has ended.
func (fs *feedManager) connectAndStream(ctx context.Context, f *feed) *kverr.Error {
	m := fs.client.cachedRing.Table().Member(f.node)
	if m == nil {
		return errNodeGone
	}
	n, failure := fs.client.pool.node(m)
	if failure != nil {
		return failure
	}
	err := fs.runStream(ctx, n, f)
	answered := len(status.Convert(err).Details()) > 0
	if !answered && ctx.Err() == nil && m.State != ring.MemberDown && n.ctx.Err() == nil {
		fs.client.pool.detours.startSearch(n) // a client that only watches has no other stream that notices a broken path
	}
	return nodeError(err)
}

func (fs *feedManager) runStream(ctx context.Context, n *node, f *feed) error {
	var sender sync.WaitGroup
	defer sender.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := n.feedConn.meter.Watch(feedSilenceTimeout, cancel)
	defer silence.Stop()
	defer n.feedConn.keepOpen(ctx, silence.Reset)() // All bytes are those of this feed, so a change may take any time.
	stream, err := kringv1.NewFeedServiceClient(n.feedConn).Feed(ctx)
	if err != nil {
		return err
	}
	fs.withHub(func(h *watchHub) { h.onStreamOpened(f) })
	sender.Go(func() { fs.sendRequests(ctx, stream, f) })
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		fs.withHub(func(h *watchHub) { h.receive(f, resp) })
		silence.Reset()
	}
}

func (fs *feedManager) sendRequests(ctx context.Context, stream kringv1.FeedService_FeedClient, f *feed) {
	for {
		var req *kringv1.FeedRequest
		fs.withHub(func(h *watchHub) { req = h.nextRequest(f) })
		if req != nil {
			if stream.Send(req) != nil {
				return // Recv returns the reason
			}
			continue
		}
		select {
		case <-f.wakeCh:
		case <-ctx.Done():
			return
		}
	}
}

// WatchStats describes the watches of a client.
type WatchStats struct {
	QueuedBytes int    // size of changes that wait for their callers
	Resets      uint64 // watches whose position was no longer in the history
	// Stalled has the watched partitions whose primary does not answer, or does not serve them. Only their own changes are delayed.
	Stalled []ring.PartitionID
}

// WatchStats returns the counters since Open, and current values.
func (c *Client) WatchStats() (s WatchStats) {
	c.feeds.withHub(func(h *watchHub) {
		s.QueuedBytes, s.Resets = h.queuedBytes, h.resets
		for id := range h.partitions {
			if p := &h.partitions[id]; p.feed != nil && p.isSuspect() {
				s.Stalled = append(s.Stalled, ring.PartitionID(id))
			}
		}
	})
	return s
}
