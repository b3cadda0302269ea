package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Bounds of one stream. The window is what a node accepts unanswered on a stream by default, so the node has no reason
// to refuse. Requests above the window wait here, where they can still be withdrawn.
const (
	maxFrameRequests  = 1024
	maxFrameBytes     = 256 << 10 // size of keys and values; a larger request has its own frame
	maxWindowRequests = 4096
	maxWindowBytes    = 16 << 20 // a larger request waits until nothing else is unanswered

	reopenBackoffBase = 10 * time.Millisecond
	reopenBackoffMax  = 500 * time.Millisecond
)

// batchStream carries requests to one node, many in a frame:
//
//  1. do queues the caller's waiter, wakes the sender if it sleeps, and waits.
//  2. The sender yields once, so that more requests join. It moves the due ones into a frame, encodes it and sends it.
//     Meanwhile, and while many requests are unanswered, more gather for the next frame (see stream_queue.go).
//  3. The receiver finds each answer's waiter and wakes its caller.
//
// The stream opens at the first request, and again after a failure if requests are queued. When it breaks, the requests
// in frames fail as sent. Queued requests go out on the next stream. They fail as unsent if a stream fails before the
// node has answered anything, or if the node hangs.
//
// A node that ends the stream in good order (io.EOF) has answered all requests that it accepted. So the unanswered ones
// then fail as unsent too. If a node hangs, detectHang breaks the stream. If a partition moves to another primary,
// withdrawMisrouted returns its requests to their callers.
type batchStream struct {
	node           ring.NodeID
	open           func(context.Context) (grpc.BidiStreamingClient[kringv1.BatchRequest, kringv1.BatchResponse], error)
	healthCheck    func(context.Context) error
	meter          *flow.Meter   // measures the connection
	silenceTimeout time.Duration // time without any answer after which healthCheck is called
	onFailure      func()        // called after each stream on which the node has answered nothing; nil: none
	framesSent     *atomic.Uint64

	wake chan struct{} // capacity 1: a token makes the sender check again

	mu               sync.Mutex
	table            *ring.Table          // the map of the last withdrawMisrouted; nil before
	lanes            [laneCount]lane      // the queued requests
	laneRotation     int                  // calls of fillFrame: the lanes come first in turn, so none starves
	onWire           map[uint64]wireEntry // indexed by Request.id
	wireBytes        int                  // sum of the bytes in onWire
	lastID           uint64
	peer             nodeState
	framesReceived   uint64       // frames with answers received; only compared with its own earlier values
	senderSleeping   bool         // the sender waits for wake
	broken           bool         // the receiver has ended
	refuseErr        *kverr.Error // set while the stream is closed and will not reopen soon, and permanently once run ends
	expiryTimer      *time.Timer  // calls expireRequests at nextExpiryAt; nil until it is needed
	nextExpiryAt     time.Time    // zero: not set
	lingerTimer      *time.Timer  // calls endLingering; nil until it is needed
	lingerTimerArmed bool         // lingerTimer is running

	// encodeMu is held from when the sender takes waiters until it has encoded their frame, because it reads them in
	// that time. It is locked with mu held. Callers that leave early lock and unlock it before they reuse their key and
	// value.
	encodeMu      sync.Mutex
	frame         kringv1.BatchRequest // used only by the sender, and reused
	lastEncodedID atomic.Uint64        // the highest Request.id whose frame is encoded
}

// wireEntry is a request that was sent and not answered. waiter is nil if the caller has left. The node still works on
// such a request, so it counts until it is answered.
type wireEntry struct {
	waiter     *waiter
	bytes      int
	lane       int       // index in batchStream.lanes
	releasedAt time.Time // when the partition map first said that the node released the partition; zero: never
}

func newBatchStream(node ring.NodeID, conn connection, silent time.Duration, frames *atomic.Uint64) *batchStream {
	return &batchStream{
		node: node,
		open: func(ctx context.Context) (grpc.BidiStreamingClient[kringv1.BatchRequest, kringv1.BatchResponse], error) {
			return kringv1.NewDataServiceClient(conn).Batch(ctx)
		},
		healthCheck:    func(ctx context.Context) error { return checkHealth(ctx, conn) },
		meter:          conn.meter,
		silenceTimeout: silent,
		framesSent:     frames,
		lanes:          [laneCount]lane{laneReserved: {noLinger: true}},
		wake:           make(chan struct{}, 1),
		onWire:         map[uint64]wireEntry{},
	}
}

// run serves the stream until ctx ends. Then every waiter has failed, and later ones fail at once.
func (s *batchStream) run(ctx context.Context) {
	b := backoff.Backoff{Base: reopenBackoffBase, Max: reopenBackoffMax}
	for s.awaitWork(ctx) {
		answered, err := s.runSession(ctx)
		if ctx.Err() != nil {
			break
		}
		if answered {
			b.Reset()
			continue
		}
		d := b.Next()
		s.refuseRequests(kverr.Retry(kverr.Unavailable, d, err.Error()))
		if s.onFailure != nil {
			s.onFailure()
		}
		if !backoff.Sleep(ctx, d) {
			break
		}
		if errors.Is(err, errNodeUnresponsive) && !s.awaitHealthy(ctx) {
			break
		}
		s.acceptRequests()
	}
	s.refuseRequests(errNodeGone)
	s.stopTimers()
}

// awaitWork sleeps until something is queued, and reports whether ctx is alive.
func (s *batchStream) awaitWork(ctx context.Context) bool {
	for {
		s.mu.Lock()
		if !s.idle() {
			s.mu.Unlock()
			return ctx.Err() == nil
		}
		s.senderSleeping = true
		s.mu.Unlock()
		select {
		case <-s.wake:
		case <-ctx.Done():
			return false
		}
	}
}

// runSession opens one stream, serves it until it breaks, and fails the requests on the wire. answered reports whether the
// node answered anything; it is false if the node hangs.
func (s *batchStream) runSession(ctx context.Context) (answered bool, err error) {
	closed := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := s.open(ctx)
	if err != nil {
		return false, kverr.FromGRPC(err)
	}
	s.mu.Lock()
	s.broken, s.peer = false, nodeState{} // the node may have restarted
	s.mu.Unlock()
	var watching sync.WaitGroup
	hangs := false
	watching.Go(func() {
		if hangs = s.detectHang(ctx); hangs {
			cancel()
		}
	})
	received := make(chan error, 1)
	go func() {
		var err error
		answered, err = s.receiveLoop(stream)
		s.markBroken()
		cancel() // unblocks the sender if the node has stopped reading
		received <- err
	}()
	s.sendLoop(ctx, stream)
	cancel()
	// The receiver's error says why the stream ended; the sender only learns that it did.
	ended := <-received
	// A node of another cluster refuses the stream before it reads any request.
	lost, sent := streamLostError(ended), !errors.Is(ended, io.EOF) && !isWrongCluster(ended)
	watching.Wait()
	switch {
	case closed.Err() != nil:
		lost = errNodeGone
	case hangs:
		answered, lost = false, errNodeUnresponsive
	}
	s.failOnWire(lost, sent)
	return answered, lost
}

// sendLoop sends frames until the stream is broken or ctx ends.
func (s *batchStream) sendLoop(ctx context.Context, stream grpc.ClientStream) {
	for {
		runtime.Gosched()
		frame, ok, err := s.nextFrame()
		if !ok || err != nil {
			return
		}
		if frame == nil {
			select {
			case <-s.wake:
				continue
			case <-ctx.Done():
				return
			}
		}
		if err := stream.SendMsg(frame); err != nil {
			return
		}
		s.framesSent.Add(1)
	}
}

// receiveLoop dispatches answers until the stream ends, and reports whether there was any.
func (s *batchStream) receiveLoop(stream grpc.ClientStream) (answered bool, err error) {
	var m kringv1.BatchResponse
	var ready []*waiter
	for {
		responses := m.Responses
		clear(responses)
		m.Reset()
		m.Responses = responses[:0]
		if err := stream.RecvMsg(&m); err != nil {
			return answered, err
		}
		answered = true
		ready = s.dispatch(&m, ready[:0])
		for i, w := range ready {
			w.done <- struct{}{}
			ready[i] = nil
		}
	}
}

// dispatch gives answers to their waiters and returns the waiters to wake.
func (s *batchStream) dispatch(m *kringv1.BatchResponse, ready []*waiter) []*waiter {
	responses, through := m.Responses, s.lastEncodedID.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.framesReceived++
	s.peer.observe(m, time.Now())
	for _, id := range m.Parked {
		if w := s.onWire[id].waiter; w != nil {
			w.turn.Leave()
		}
	}
	// A disk serves many reads at once, so a request that is held back would only leave it idle.
	s.lanes[laneReads].noLinger, s.lanes[laneWrites].noLinger = m.WaitsForDisk, m.WaitsForDisk
	for _, r := range responses {
		e, ok := s.onWire[r.GetId()]
		if !ok || r.GetId() > through {
			continue // a second answer, or one to an unknown request: no caller waits for it
		}
		delete(s.onWire, r.GetId())
		s.wireBytes -= e.bytes
		s.lanes[e.lane].onWire--
		if w := e.waiter; w != nil {
			w.turn.Granted(s.peer.grant)
			w.response, w.sharesFrame, w.state = r, len(responses) > 1, waiterDone
			ready = append(ready, w)
		}
	}
	if s.readyToSend() {
		s.wakeSender()
	}
	return ready
}

// wakeSender wakes the sender if it sleeps. Called with mu held.
func (s *batchStream) wakeSender() {
	if s.senderSleeping {
		s.senderSleeping = false
		select {
		case s.wake <- struct{}{}:
		default: // a token is there already
		}
	}
}

// markBroken tells the sender that the stream has ended, so that it takes no more requests.
func (s *batchStream) markBroken() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken = true
	s.wakeSender()
}

// nextFrame makes the next frame from queued requests. A nil frame means that nothing can be sent now. If ok is false, the
// stream is broken.
func (s *batchStream) nextFrame() (frame any, ok bool, err error) {
	s.mu.Lock()
	if s.broken {
		s.mu.Unlock()
		return nil, false, nil
	}
	if n := s.fillFrame(); n == 0 {
		s.senderSleeping = true
		s.mu.Unlock()
		return nil, true, nil
	}
	s.encodeMu.Lock()
	last := s.lastID
	s.mu.Unlock()
	defer s.encodeMu.Unlock()
	buffers, err := codec.Encode(&s.frame)
	clear(s.frame.Requests)
	s.frame.Requests = s.frame.Requests[:0]
	if err != nil {
		return nil, false, fmt.Errorf("encoding a frame: %w", err)
	}
	s.lastEncodedID.Store(last)
	return buffers, true, nil
}

// fillFrame moves due requests into frame, within the bounds of a frame and of the window. It returns the number of
// requests in the frame. Called with mu held.
func (s *batchStream) fillFrame() int {
	var now time.Time
	bytes := 0
	s.laneRotation++
	for i := range s.lanes {
		n := (i + s.laneRotation) % laneCount
		l := &s.lanes[n]
		due := l.readyToSend()
		for w := l.first; due && w != nil && s.fits(w, bytes); w = l.first {
			if now.IsZero() {
				now = time.Now()
				s.frame.SentAtMillis = s.peer.clockMillis(now)
			}
			l.remove(w)
			s.lastID++
			w.state, w.id = waiterOnWire, s.lastID
			w.request.Id = s.lastID
			w.request.TimeoutMillis = timeoutMillis(w.deadline.Sub(now))
			s.onWire[w.id] = wireEntry{waiter: w, bytes: w.bytes, lane: n}
			l.recordSent(now)
			s.wireBytes += w.bytes
			bytes += w.bytes
			s.frame.Requests = append(s.frame.Requests, &w.request)
		}
		s.startLinger(l)
	}
	return len(s.frame.Requests)
}

// fits reports whether the frame and the window have room for w. bytes is the size of the keys and values in the frame.
// Called with mu held.
func (s *batchStream) fits(w *waiter, bytes int) bool {
	if n := len(s.frame.Requests); n >= maxFrameRequests || n > 0 && bytes+w.bytes > maxFrameBytes {
		return false
	}
	return len(s.onWire) < maxWindowRequests && (s.wireBytes == 0 || s.wireBytes+w.bytes <= maxWindowBytes)
}

// timeoutMillis returns how long the node should try. It is at least 1, because 0 would mean no bound.
func timeoutMillis(left time.Duration) uint32 {
	return uint32(max(left.Milliseconds(), 1))
}
