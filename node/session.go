package node

import (
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// session is one client's batch stream.
//
// Any goroutine may append answers to out. One goroutine at a time sends them: the one that has set sending. For reads,
// that is the goroutine that received the frame, so that a frame of reads costs no wake-up. For mutations, it is the
// session's writer.
type session struct {
	node   *Node
	caller *caller
	stream grpc.ServerStream
	wake   chan struct{} // capacity 1

	ofGateway bool   // a gateway observes its clients itself
	address   string // of the client

	inFlight atomic.Int64 // requests received whose answers are not sent yet, including refused ones

	taking sync.Mutex // held while a frame is handled; locked before mu
	ended  bool       // no more frames are handled; guarded by taking

	mu       sync.Mutex
	sent     sync.Cond // signalled when out gets shorter; uses mu
	out      []*request
	outBytes int // encoded
	sending  bool
	closed   bool

	frame kringv1.BatchResponse // being sent; used only by the goroutine that has set sending
	batch []*request
	work  frameWork // used only by the receiving goroutine
}

const (
	maxFrameBytes  = 1 << 20 // of a frame with more than one answer
	maxOutBytes    = 8 << 20 // of unsent answers; above that, the session waits before it handles more requests
	maxFrameAnswer = 4096
	// aloneBytes is the size from which an answer has its own frame. A client must copy a value out of a shared frame.
	aloneBytes = 64 << 10
)

func newSession(n *Node, stream grpc.ServerStream) *session {
	s := &session{node: n, caller: callerOf(stream.Context()), stream: stream, wake: make(chan struct{}, 1)}
	s.sent.L, s.ofGateway, s.address = &s.mu, guard.FromGateway(stream.Context()), guard.AddressOf(stream.Context())
	return s
}

// serve receives frames until the client ends the stream, the stream breaks, or the node stops. It returns nil only if
// every request that it accepted is answered. Clients rely on that: after status OK, an unanswered request was never
// executed.
func (s *session) serve() error {
	// gRPC cancels the stream's context only after serve returns. So the writer gets its own context, which ends before
	// serve waits for the writer.
	ctx, cancel := context.WithCancel(s.stream.Context())
	var writer sync.WaitGroup
	writer.Go(func() { s.writeLoop(ctx) })
	defer writer.Wait()
	defer cancel()
	defer context.AfterFunc(ctx, s.close)()
	defer s.close()
	received := make(chan error, 1)
	// receive has its own goroutine, because only the end of the stream interrupts its wait for a frame.
	s.node.receiving.Go(func() { received <- s.receive() })
	select {
	case err := <-received:
		if !errors.Is(err, io.EOF) {
			return err
		}
	case <-s.node.closing:
	}
	return s.finish()
}

// receive handles frames until the stream ends or finish was called.
func (s *session) receive() error {
	for {
		frame := new(kringv1.BatchRequest)
		if err := s.stream.RecvMsg(frame); err != nil {
			return err
		}
		if len(frame.Requests) > s.node.cfg.MaxStreamInFlight {
			return kverr.ToGRPC(kverr.Newf(kverr.BadRequest, "the frame holds %d requests, the most is %d",
				len(frame.Requests), s.node.cfg.MaxStreamInFlight))
		}
		if !s.handleUnlessEnded(frame) {
			return kverr.ToGRPC(kverr.New(kverr.Canceled, "the stream has ended"))
		}
	}
}

// handleUnlessEnded calls handle, unless finish was called.
func (s *session) handleUnlessEnded(frame *kringv1.BatchRequest) bool {
	s.taking.Lock()
	defer s.taking.Unlock()
	return !s.ended && s.handle(frame)
}

// finish stops the handling of frames, and waits until all answers are sent. It returns an error if the stream ends
// before.
func (s *session) finish() error {
	s.taking.Lock()
	s.ended = true
	s.taking.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.inFlight.Load() > 0 && !s.closed {
		wake(s.wake)
		s.sent.Wait()
	}
	if s.closed {
		return kverr.ToGRPC(kverr.New(kverr.Canceled, "the stream has ended"))
	}
	return nil
}

// handle handles one frame: it reads the values for reads, asks the protocol, and sends the answers that are ready.
// Before it reads many more values, it sends those that it has. It reports whether the stream is still open.
func (s *session) handle(frame *kringv1.BatchRequest) bool {
	n := s.node
	n.metrics.frames.Inc()
	n.metrics.frameRequests.Observe(float64(len(frame.Requests)))
	b := &s.work
	partitions := n.partitionCount()
	at := n.cfg.Clock()
	// Two allocations for each frame. They live until the last request of the frame is answered.
	requests, mutated := make([]request, len(frame.Requests)), make([]mutation, countMutations(frame))
	unsent := 0
	for i, req := range frame.Requests {
		r := &requests[i]
		if isMutation(req.Op) {
			r.mutation, mutated = &mutated[0], mutated[1:]
		}
		r.sink, r.asked, r.response.Id = s, req, req.Id
		if refusal := s.admit(r, req, partitions, at); refusal != nil {
			r.refuse(refusal)
			continue
		}
		if i == 0 {
			r.arrived = at
			if !s.ofGateway {
				r.direct = int32(len(requests))
			}
		}
		unsent += n.prepare(b, r, req, at)
		if unsent > maxFrameBytes {
			n.ask(b)
			s.flush(1)
			if !s.throttle() {
				return false
			}
			unsent, at = 0, n.cfg.Clock()
		}
	}
	n.ask(b)
	s.flush(1)
	return s.throttle()
}

func countMutations(frame *kringv1.BatchRequest) int {
	count := 0
	for _, req := range frame.Requests {
		if isMutation(req.Op) {
			count++
		}
	}
	return count
}

// respond queues an answer. The caller must then call flush or wake the writer.
func (s *session) respond(r *request) {
	if len(r.response.States) > 0 || r.late {
		s.refuseIfUnread(r)
	}
	if !r.willRepeat() {
		s.node.metrics.answered(r.response.Code)
	}
	s.node.measure(r)
	s.node.discharge(r)
	r.size = r.response.SizeVT()
	s.observe(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		s.inFlight.Add(-1)
		return
	}
	s.out = append(s.out, r)
	s.outBytes += r.size
}

// refuseIfUnread replaces values with Busy if too many answers wait for the client. throttle cannot limit the values
// from other partitions or from a cold disk: they arrive after the session has accepted the whole frame.
func (s *session) refuseIfUnread(r *request) {
	s.mu.Lock()
	full := s.outBytes > s.node.cfg.MaxInFlightBytes
	s.mu.Unlock()
	if full && r.response.Code == 0 { // a successful answer has states only if the transaction writes nothing
		r.response.States, r.response.Value = nil, nil
		fillRefusal(&r.response, kverr.Retry(kverr.Busy, busyRetryAfter, "too many answers of this stream are unread"))
	}
}

func (s *session) wakeWriter() { wake(s.wake) }

// writeLoop sends the answers that come from other goroutines than the receiving one.
func (s *session) writeLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			runtime.Gosched() // more answers join the frame
			s.flush(1 << 30)
		}
	}
}

// flush sends at most this many frames of waiting answers, unless another goroutine is already sending. It leaves the
// rest to the writer.
func (s *session) flush(frames int) {
	s.mu.Lock()
	if s.sending {
		s.mu.Unlock()
		return
	}
	s.sending = true
	for len(s.out) > 0 && frames > 0 && !s.closed {
		frames--
		s.take()
		s.mu.Unlock()
		err := s.stream.SendMsg(&s.frame)
		s.inFlight.Add(int64(-len(s.batch)))
		clear(s.batch)
		s.mu.Lock()
		s.sent.Broadcast()
		if err != nil {
			s.closeLocked()
		}
	}
	s.sending = false
	rest := len(s.out) > 0
	s.mu.Unlock()
	if rest {
		wake(s.wake)
	}
}

// take moves answers from out into the next frame.
func (s *session) take() {
	n, bytes := 0, 0
	for n < len(s.out) && n < maxFrameAnswer {
		size := s.out[n].size
		if n > 0 && (bytes+size > maxFrameBytes || max(size, s.out[0].size) >= aloneBytes) {
			break
		}
		bytes += size
		n++
	}
	s.batch = append(s.batch[:0], s.out[:n]...)
	rest := copy(s.out, s.out[n:])
	clear(s.out[rest:])
	s.out = s.out[:rest]
	s.outBytes -= bytes
	s.frame.WaitsForDisk = s.node.diskReads.inUse()
	clear(s.frame.Responses)
	s.frame.Responses = s.frame.Responses[:0]
	for _, r := range s.batch {
		s.frame.Responses = append(s.frame.Responses, &r.response)
	}
}

// throttle waits while the client does not read its answers. It returns false if the stream has ended.
func (s *session) throttle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for (s.outBytes > min(maxOutBytes, s.node.cfg.MaxStreamInFlightBytes) || len(s.out) > s.node.cfg.MaxStreamInFlight) && !s.closed {
		wake(s.wake)
		s.sent.Wait()
	}
	return !s.closed
}

func (s *session) close() {
	s.mu.Lock()
	s.closeLocked()
	s.mu.Unlock()
}

// closeLocked drops the waiting answers. Answers that come later are dropped too. mu must be held.
func (s *session) closeLocked() {
	s.closed = true
	s.inFlight.Add(int64(-len(s.out)))
	s.out, s.outBytes = nil, 0
	s.sent.Broadcast()
}
