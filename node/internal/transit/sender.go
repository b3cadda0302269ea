// Package transit carries the protocol's frames over one stream, so that bulk data delays neither acknowledgements nor
// small writes. The receiver confirms frames with receipts, and the sender keeps only as much in flight as the link
// delivers in a moment. What is larger travels in pieces, between which other frames pass.
package transit

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/node/internal/replica"
)

const (
	// targetQueueDelay is about how long a frame waits behind others, beyond two round trips. A write waits once on its way to a
	// follower and once for its ack, and longer whenever another sender takes a share of the link.
	targetQueueDelay = 25 * time.Millisecond
	// minPieceBytes is the least piece. The least window for bulk data has two such pieces, so that it overflows no
	// switch's queue.
	minPieceBytes = 4 << 10
	// minSmallWindowBytes is the least window for small entries. With less, their receipts would cost noticeable CPU time.
	minSmallWindowBytes = 32 << 10
	// maxPieceBytes bounds a piece and a whole append, so that a link that suddenly slows down still shows progress.
	maxPieceBytes = 384 << 10
	// maxTCPEstimateBytes bounds a window that rests on TCP's estimate, because TCP may end at a proxy before a thin link.
	maxTCPEstimateBytes = 1 << 20
	// An idle link may have become slower, and then takes long to deliver a large window. So it retains only what saves
	// round trips: what retainedRate delivers in one, and at most maxRetainedWindow, which fits the default largest value.
	retainedRate      = 250e6 // bytes a second
	maxRetainedWindow = 1<<20 + 64<<10
	// A retained window is sent in retainedPieces, so that a link that has become slower still shows progress.
	retainedPieces = 32
	// An idle link measures its round trip every probeInterval. A full one must empty its queue for that. It does so if it
	// has no measurement from the last drainInterval, or if all receipts have been late for maxLateTime. Drains are at
	// least drainInterval apart, because a probe takes the queues of other senders for distance.
	probeInterval = 2 * time.Second
	drainInterval = 10 * time.Second
	maxLateTime   = 250 * time.Millisecond
)

// lane is the window for one kind of data.
type lane struct {
	flow.Window
	bytesSinceReceiptRequest int
	// retainedLimit is the highest limit since the last late receipt, up to Sender.maxRetainedLimit. The Window itself remembers
	// only the last second.
	retainedLimit int
}

func (l *lane) limit(now time.Duration) int { return max(l.Limit(now), l.retainedLimit) }

func (l *lane) availableBytes(now time.Duration) int { return l.limit(now) - l.InFlight() }

// bytesPerFrame is how much one frame carries, and how much one receipt covers.
func (l *lane) bytesPerFrame(now time.Duration) int {
	return max(l.Limit(now)/4, l.retainedLimit/retainedPieces, l.MinBytes/2)
}

// batch is the frames that one receipt will confirm.
type batch struct {
	lastFrame    uint64       // the number of its last frame
	oldestDataAt replica.Time // when its oldest data was collected; 0: it has none
	bytes        [2]int       // indexed by lane
	marks        [2]flow.Mark
	isRTTProbe   bool // next to nothing was in flight, so the receipt shows the round trip
}

const laneSmall, laneBulk = 0, 1

// Sender is the state of one stream. It is safe for concurrent use.
type Sender struct {
	tcpCapacity func(time.Duration) int64

	mu                 sync.Mutex
	lanes              [2]lane
	framesSent         uint64
	oldestDataAt       replica.Time // becomes oldestDataAt of the next batch
	partialFrameAt     replica.Time // when the frame in pieces was collected; 0: none
	unconfirmedBatches []batch
	windowFull         bool // data waits for a receipt
	maxRetainedLimit   int  // bytes, for the present round trip
	draining           bool
	lastProbeAt        time.Duration
	nextDrain          time.Duration // the earliest time for a drain
	lateSince          time.Duration // all receipts since then were late; 0: the last one was on time
	lastReceiptAt      replica.Time
}

// NewSender returns the state of a new stream. capacity returns the bytes that TCP expects to deliver in a time, or 0.
func NewSender(now replica.Time, roundTrip time.Duration, capacity func(time.Duration) int64) *Sender {
	s := &Sender{tcpCapacity: capacity}
	s.lanes[laneSmall].MinBytes, s.lanes[laneBulk].MinBytes = minSmallWindowBytes, 2*minPieceBytes
	s.setRoundTrip(time.Duration(now), roundTrip)
	return s
}

func (s *Sender) setRoundTrip(now, roundTrip time.Duration) {
	s.maxRetainedLimit = int(min(retainedRate*roundTrip.Seconds(), maxRetainedWindow))
	for i := range s.lanes {
		l := &s.lanes[i]
		l.Span, l.retainedLimit = targetQueueDelay+2*roundTrip, min(l.retainedLimit, s.maxRetainedLimit)
	}
	s.lastProbeAt, s.draining = now, false
}

// needsDrain reports whether a full link must measure its round trip.
func (s *Sender) needsDrain(now time.Duration) bool {
	late := s.lateSince != 0 && time.Duration(s.lastReceiptAt)-s.lateSince > maxLateTime
	return now >= s.nextDrain && (late || now-s.lastProbeAt > drainInterval)
}

// Limits returns how many bytes of small and of bulk data may be in flight.
func (s *Sender) Limits(at replica.Time) (smallBytes, bulkBytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lanes[laneSmall].limit(time.Duration(at)), s.lanes[laneBulk].limit(time.Duration(at))
}

// AvailableBytes returns how many bytes of small and of bulk data the next frame may have. An append or a message above whole
// must travel in pieces.
func (s *Sender) AvailableBytes(at replica.Time) (smallBytes, bulkBytes, whole int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Duration(at)
	var room [2]int
	for i := range s.lanes {
		if l := &s.lanes[i]; l.availableBytes(now) > 0 && !s.draining {
			room[i] = min(max(l.availableBytes(now), minPieceBytes), l.bytesPerFrame(now), maxPieceBytes)
		}
	}
	return room[laneSmall], room[laneBulk], min(max(s.lanes[laneBulk].Limit(now), s.lanes[laneBulk].bytesPerFrame(now)), maxPieceBytes)
}

// Frame describes the next frame of the stream.
type Frame struct {
	SmallBytes, BulkBytes int
	CollectedAt           replica.Time // when its data was collected
	PartialFrameAt        replica.Time // when the frame whose pieces are left was collected; 0: none
	Empty                 bool         // it is sent only if it asks for a receipt
	WindowFull            bool         // more data waits for room
	AnswerOverdue         bool         // an answer of the peer is late, so a receipt must show whether frames arrive
}

// RecordSend counts a frame, and reports whether it must ask for a receipt.
func (s *Sender) RecordSend(at replica.Time, f Frame) (ask bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Duration(at)
	if f.SmallBytes+f.BulkBytes > 0 {
		s.oldestDataAt = earliestNonZero(s.oldestDataAt, f.CollectedAt)
	}
	s.windowFull, s.partialFrameAt = f.WindowFull, f.PartialFrameAt
	b, inFlight := batch{lastFrame: s.framesSent + 1, oldestDataAt: s.oldestDataAt}, 0
	for i, bytes := range [...]int{f.SmallBytes, f.BulkBytes} {
		l := &s.lanes[i]
		l.bytesSinceReceiptRequest += bytes
		b.bytes[i], b.marks[i] = l.bytesSinceReceiptRequest, l.Send(now, bytes)
		inFlight += l.InFlight()
		shut := l.availableBytes(now) <= 0
		if shut && s.needsDrain(now) {
			s.draining, s.nextDrain = true, now+drainInterval
		}
		ask = ask || l.bytesSinceReceiptRequest >= l.bytesPerFrame(now) || l.bytesSinceReceiptRequest > 0 && shut
	}
	b.isRTTProbe = inFlight < minPieceBytes
	probes := len(s.unconfirmedBatches) == 0 && (s.draining || !f.Empty && now-s.lastProbeAt > probeInterval && b.isRTTProbe)
	ask = ask || f.AnswerOverdue || probes
	if ask {
		s.unconfirmedBatches = append(s.unconfirmedBatches, b)
		s.oldestDataAt, s.lanes[laneSmall].bytesSinceReceiptRequest, s.lanes[laneBulk].bytesSinceReceiptRequest = 0, 0, 0
	}
	if ask || !f.Empty {
		s.framesSent++
	}
	return ask
}

// HandleReceipt takes the receipt for so many frames.
func (s *Sender) HandleReceipt(at replica.Time, frames uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastReceiptAt = at
	now, n := time.Duration(at), 0
	for ; n < len(s.unconfirmedBatches) && s.unconfirmedBatches[n].lastFrame <= frames; n++ {
		b := &s.unconfirmedBatches[n]
		took := now - b.marks[laneSmall].At
		late := took > s.lanes[laneSmall].Span
		if b.isRTTProbe || targetQueueDelay+2*took <= s.lanes[laneSmall].Span {
			s.setRoundTrip(now, took)
		}
		expected := 0
		if took > targetQueueDelay/2 { // a busy processor delays receipts too, and a smaller window would not help
			expected = int(min(s.tcpCapacity(targetQueueDelay), maxTCPEstimateBytes))
		}
		for i := range s.lanes {
			l := &s.lanes[i]
			l.Release(b.bytes[i])
			l.RecordDelivery(now, b.marks[i], b.bytes[i])
			l.Raise(now, b.marks[i], expected)
			if late || l.Limit(now) > l.retainedLimit {
				l.retainedLimit = min(l.Limit(now), s.maxRetainedLimit)
			}
		}
		s.lateSince = cmp.Or(s.lateSince, now)
		if !late {
			s.lateSince = 0
		}
	}
	s.unconfirmedBatches = slices.Delete(s.unconfirmedBatches, 0, n)
}

// Progress returns when the oldest data that is still on its way was collected, or 0, and when the last receipt came.
func (s *Sender) Progress() (oldest, confirmed replica.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest = s.partialFrameAt
	for i := range s.unconfirmedBatches {
		oldest = earliestNonZero(oldest, s.unconfirmedBatches[i].oldestDataAt)
	}
	if s.windowFull {
		oldest = cmp.Or(oldest, s.lastReceiptAt)
	}
	return oldest, s.lastReceiptAt
}

// earliestNonZero returns the earlier of two times, of which 0 means none.
func earliestNonZero(a, b replica.Time) replica.Time { return min(cmp.Or(a, b), cmp.Or(b, a)) }
