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
// Any goroutine may append answers to sendQueue. One goroutine at a time sends them: the one that has set sending. For
// reads, that is the goroutine that received the frame, so that a frame of reads costs no wake-up. For mutations, it
// is the session's writer.
type session struct {
	node       *Node
	caller     *caller
	stream     grpc.ServerStream
	writerWake chan struct{} // capacity 1

	fromGateway bool   // a gateway observes its clients itself
	address     string // the client's address

	inFlight atomic.Int64 // requests received whose answers are not sent yet, including refused ones

	handleMu    sync.Mutex // held while a frame is handled; locked before mu
	inputClosed bool       // no more frames are handled; guarded by handleMu

	mu             sync.Mutex
	sentCond       sync.Cond // signalled when sendQueue gets shorter; uses mu
	sendQueue      []*request
	sendQueueBytes int      // encoded size
	parked         []uint64 // for the next frame
	sending        bool
	closed         bool

	frame kringv1.BatchResponse // being sent; used only by the goroutine that has set sending
	batch []*request

	// Only the receiving goroutine uses these.
	events eventBatch
	ages   frameAges // any goroutine may read its least
}

const (
	maxFrameBytes = 1 << 20 // size of a frame with more than one answer
	// Bytes of unsent answers; above that, the session waits before it handles more requests.
	maxSendQueueBytes  = 8 << 20
	maxAnswersPerFrame = 4096
	// dedicatedFrameBytes is the size from which an answer has its own frame. A client must copy a value out of a shared frame.
	dedicatedFrameBytes = 64 << 10
)

func newSession(n *Node, stream grpc.ServerStream) *session {
	s := &session{node: n, caller: callerOf(stream.Context()), stream: stream, writerWake: make(chan struct{}, 1)}
	s.sentCond.L, s.fromGateway, s.address = &s.mu, guard.FromGateway(stream.Context()), guard.AddressOf(stream.Context())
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
	s.node.streamReceivers.Go(func() { received <- s.receive() })
	select {
	case err := <-received:
		if !errors.Is(err, io.EOF) {
			return err
		}
	case <-s.node.closeClientStreams:
	}
	return s.drainResponses()
}

// receive handles frames until the stream ends or drainResponses was called.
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
		if !s.handleFrameIfOpen(frame) {
			return kverr.ToGRPC(kverr.New(kverr.Canceled, "the stream has ended"))
		}
	}
}

// handleFrameIfOpen calls handleFrame, unless drainResponses was called.
func (s *session) handleFrameIfOpen(frame *kringv1.BatchRequest) bool {
	s.handleMu.Lock()
	defer s.handleMu.Unlock()
	return !s.inputClosed && s.handleFrame(frame)
}

// drainResponses stops the handling of frames, and waits until all answers are sent. It returns an error if the stream ends
// before.
func (s *session) drainResponses() error {
	s.handleMu.Lock()
	s.inputClosed = true
	s.handleMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.inFlight.Load() > 0 && !s.closed {
		wake(s.writerWake)
		s.sentCond.Wait()
	}
	if s.closed {
		return kverr.ToGRPC(kverr.New(kverr.Canceled, "the stream has ended"))
	}
	return nil
}

// handleFrame handles one frame: it reads the values for reads, asks the protocol, and sends the answers that are ready.
// Before it reads many more values, it sends those that it has. It reports whether the stream is still open.
func (s *session) handleFrame(frame *kringv1.BatchRequest) bool {
	n := s.node
	n.metrics.frames.Inc()
	n.metrics.frameRequests.Observe(float64(len(frame.Requests)))
	b := &s.events
	partitions := n.partitionCount()
	at := n.cfg.Clock()
	s.ages.observe(frame, at)
	// Two allocations for each frame. They live until the last request of the frame is answered.
	requests, mutated := make([]request, len(frame.Requests)), make([]mutation, countMutations(frame))
	unsent := 0
	for i, req := range frame.Requests {
		r := &requests[i]
		if isMutation(req.Op) {
			r.mutation, mutated = &mutated[0], mutated[1:]
		}
		r.sink, r.req, r.response.Id = s, req, req.Id
		if refusal := s.admit(r, req, partitions); refusal != nil {
			r.refuse(refusal)
			continue
		}
		if i == 0 {
			r.arrivedAt = at
			if !s.fromGateway {
				r.directClientRequests = int32(len(requests))
			}
		}
		unsent += n.prepareRequest(b, r, req, at)
		if unsent > maxFrameBytes {
			if !s.submitAndFlush() {
				return false
			}
			unsent, at = 0, n.cfg.Clock()
		}
	}
	return s.submitAndFlush()
}

// submitAndFlush passes the prepared requests to the protocol, and sends what is ready. It reports whether the stream
// is still open.
func (s *session) submitAndFlush() bool {
	b := &s.events
	s.node.submitBatch(b)
	if len(b.parked) > 0 {
		s.mu.Lock()
		s.parked, b.parked = append(s.parked, b.parked...), b.parked[:0]
		s.mu.Unlock()
	}
	s.flush(1)
	return s.waitForQueueSpace()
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
	if len(r.response.States) > 0 || r.waitedForDisk {
		s.refuseIfSendQueueFull(r)
	}
	if !r.willRepeatAsLargeRead() {
		s.node.metrics.recordAnswer(r.response.Code)
	}
	s.node.recordLatencyAndFailure(r)
	s.node.releaseInFlight(r)
	r.responseBytes = r.response.SizeVT()
	s.recordTraffic(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		s.inFlight.Add(-1)
		return
	}
	s.sendQueue = append(s.sendQueue, r)
	s.sendQueueBytes += r.responseBytes
}

// refuseIfSendQueueFull replaces values with Busy if too many answers wait for the client. waitForQueueSpace cannot
// limit the values from other partitions or from a cold disk: they arrive after the session has accepted the whole
// frame.
func (s *session) refuseIfSendQueueFull(r *request) {
	s.mu.Lock()
	full := s.sendQueueBytes > s.node.cfg.MaxInFlightBytes
	s.mu.Unlock()
	if full && r.response.Code == 0 { // a successful answer has states only if the transaction writes nothing
		r.response.States, r.response.Value = nil, nil
		fillRefusal(&r.response, kverr.Retry(kverr.Busy, busyRetryAfter, "too many answers of this stream are unread"))
	}
}

func (s *session) wakeWriter() { wake(s.writerWake) }

// writeLoop sends the answers that come from other goroutines than the receiving one.
func (s *session) writeLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.writerWake:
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
	for len(s.sendQueue)+len(s.parked) > 0 && frames > 0 && !s.closed {
		frames--
		s.fillNextFrame()
		s.mu.Unlock()
		err := s.stream.SendMsg(&s.frame)
		s.inFlight.Add(int64(-len(s.batch)))
		clear(s.batch)
		s.mu.Lock()
		s.sentCond.Broadcast()
		if err != nil {
			s.closeLocked()
		}
	}
	s.sending = false
	rest := len(s.sendQueue)+len(s.parked) > 0 && !s.closed
	s.mu.Unlock()
	if rest {
		wake(s.writerWake)
	}
}

// fillNextFrame moves answers from sendQueue into the next frame.
func (s *session) fillNextFrame() {
	n, bytes := 0, 0
	for n < len(s.sendQueue) && n < maxAnswersPerFrame {
		size := s.sendQueue[n].responseBytes
		if n > 0 && (bytes+size > maxFrameBytes || max(size, s.sendQueue[0].responseBytes) >= dedicatedFrameBytes) {
			break
		}
		bytes += size
		n++
	}
	s.batch = append(s.batch[:0], s.sendQueue[:n]...)
	rest := copy(s.sendQueue, s.sendQueue[n:])
	clear(s.sendQueue[rest:])
	s.sendQueue = s.sendQueue[:rest]
	s.sendQueueBytes -= bytes
	s.frame.WaitsForDisk = s.node.diskReads.likelyToWait()
	s.frame.Parked, s.parked = s.parked, nil
	s.node.overload.addGrant(&s.frame, s.node.cfg.Clock(), &s.ages)
	clear(s.frame.Responses)
	s.frame.Responses = s.frame.Responses[:0]
	for _, r := range s.batch {
		s.frame.Responses = append(s.frame.Responses, &r.response)
	}
}

// waitForQueueSpace waits while the client does not read its answers. It returns false if the stream has ended.
func (s *session) waitForQueueSpace() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for (s.sendQueueBytes > min(maxSendQueueBytes, s.node.cfg.MaxStreamInFlightBytes) || len(s.sendQueue) > s.node.cfg.MaxStreamInFlight) && !s.closed {
		wake(s.writerWake)
		s.sentCond.Wait()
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
	s.inFlight.Add(int64(-len(s.sendQueue)))
	s.sendQueue, s.sendQueueBytes = nil, 0
	s.sentCond.Broadcast()
}
