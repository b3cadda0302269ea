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
	"github.com/kringdb/kring/node/replica"
)

const (
	// horizon is about how long a frame waits behind others, beyond two round trips. A write waits once on its way to a
	// follower and once for its ack, and longer whenever another sender takes a share of the link.
	horizon = 25 * time.Millisecond
	// step is the least piece. The least window for bulk data has two steps, so that it overflows no switch's queue.
	step = 4 << 10
	// leastSmall is the least window for small entries. With less, their receipts would cost noticeable CPU time.
	leastSmall = 32 << 10
	// longestPiece bounds a piece and a whole append, so that a link that suddenly slows down still shows progress.
	longestPiece = 384 << 10
	// mostExpected bounds a window that rests on TCP's estimate, because TCP may end at a proxy before a thin link.
	mostExpected = 1 << 20
	// An idle link may have become slower, and then takes long to deliver a large window. So it retains only what saves
	// round trips: what retainedRate delivers in one, and at most maxRetained, which fits the default largest value.
	retainedRate = 250e6 // bytes a second
	maxRetained  = 1<<20 + 64<<10
	// A retained window is sent in retainedPieces, so that a link that has become slower still shows progress.
	retainedPieces = 32
	// An idle link measures its round trip every probeEvery. A full one must empty its queue for that. It does so if it
	// has no measurement from the last drainAfter, or if all receipts have been late for maxLateTime. Drains are at
	// least drainAfter apart, because a probe takes the queues of other senders for distance.
	probeEvery  = 2 * time.Second
	drainAfter  = 10 * time.Second
	maxLateTime = 250 * time.Millisecond
)

// lane is the window for one kind of data.
type lane struct {
	flow.Window
	unasked int // bytes since the last request for a receipt
	// retained is the highest limit since the last late receipt, up to Sender.retainable. The Window itself remembers
	// only the last second.
	retained int
}

func (l *lane) limit(now time.Duration) int { return max(l.Limit(now), l.retained) }

func (l *lane) room(now time.Duration) int { return l.limit(now) - l.InFlight() }

// portion is how much one frame carries, and how much one receipt covers.
func (l *lane) portion(now time.Duration) int {
	return max(l.Limit(now)/4, l.retained/retainedPieces, l.Least/2)
}

// batch is the frames that one receipt will confirm.
type batch struct {
	through uint64       // the number of its last frame
	oldest  replica.Time // when its oldest data was collected; 0: it has none
	bytes   [2]int       // by lane
	marks   [2]flow.Mark
	probe   bool // next to nothing was in flight, so the receipt shows the round trip
}

const small, bulk = 0, 1

// Sender is the state of one stream. It is safe for concurrent use.
type Sender struct {
	capacity func(time.Duration) int64

	mu         sync.Mutex
	lanes      [2]lane
	frames     uint64       // sent
	oldest     replica.Time // of the next batch
	unfinished replica.Time // when the frame in pieces was collected; 0: none
	pending    []batch
	full       bool // data waits for a receipt
	retainable int  // bytes, for the present round trip
	draining   bool
	probed     time.Duration
	nextDrain  time.Duration // the earliest time for it
	lateSince  time.Duration // all receipts since then were late; 0: the last one was on time
	confirmed  replica.Time  // when the last receipt came
}

// NewSender returns the state of a new stream. capacity returns the bytes that TCP expects to deliver in a time, or 0.
func NewSender(now replica.Time, roundTrip time.Duration, capacity func(time.Duration) int64) *Sender {
	s := &Sender{capacity: capacity}
	s.lanes[small].Least, s.lanes[bulk].Least = leastSmall, 2*step
	s.setRoundTrip(time.Duration(now), roundTrip)
	return s
}

func (s *Sender) setRoundTrip(now, roundTrip time.Duration) {
	s.retainable = int(min(retainedRate*roundTrip.Seconds(), maxRetained))
	for i := range s.lanes {
		l := &s.lanes[i]
		l.Span, l.retained = horizon+2*roundTrip, min(l.retained, s.retainable)
	}
	s.probed, s.draining = now, false
}

// needsDrain reports whether a full link must measure its round trip.
func (s *Sender) needsDrain(now time.Duration) bool {
	late := s.lateSince != 0 && time.Duration(s.confirmed)-s.lateSince > maxLateTime
	return now >= s.nextDrain && (late || now-s.probed > drainAfter)
}

// Limits returns how many bytes of small and of bulk data may be in flight.
func (s *Sender) Limits(at replica.Time) (smallBytes, bulkBytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lanes[small].limit(time.Duration(at)), s.lanes[bulk].limit(time.Duration(at))
}

// Room returns how many bytes of small and of bulk data the next frame may have. An append or a message above whole
// must travel in pieces.
func (s *Sender) Room(at replica.Time) (smallBytes, bulkBytes, whole int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Duration(at)
	var room [2]int
	for i := range s.lanes {
		if l := &s.lanes[i]; l.room(now) > 0 && !s.draining {
			room[i] = min(max(l.room(now), step), l.portion(now), longestPiece)
		}
	}
	return room[small], room[bulk], min(max(s.lanes[bulk].Limit(now), s.lanes[bulk].portion(now)), longestPiece)
}

// Frame describes the next frame of the stream.
type Frame struct {
	Small, Bulk int          // bytes
	Collected   replica.Time // of its data
	Unfinished  replica.Time // when the frame whose pieces are left was collected; 0: none
	Empty       bool         // it is sent only if it asks for a receipt
	Full        bool         // more data waits for room
	Overdue     bool         // an answer of the peer is late, so a receipt must show whether frames arrive
}

// Send counts a frame, and reports whether it must ask for a receipt.
func (s *Sender) Send(at replica.Time, f Frame) (ask bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Duration(at)
	if f.Small+f.Bulk > 0 {
		s.oldest = earlier(s.oldest, f.Collected)
	}
	s.full, s.unfinished = f.Full, f.Unfinished
	b, inFlight := batch{through: s.frames + 1, oldest: s.oldest}, 0
	for i, bytes := range [...]int{f.Small, f.Bulk} {
		l := &s.lanes[i]
		l.unasked += bytes
		b.bytes[i], b.marks[i] = l.unasked, l.Send(now, bytes)
		inFlight += l.InFlight()
		shut := l.room(now) <= 0
		if shut && s.needsDrain(now) {
			s.draining, s.nextDrain = true, now+drainAfter
		}
		ask = ask || l.unasked >= l.portion(now) || l.unasked > 0 && shut
	}
	b.probe = inFlight < step
	probes := len(s.pending) == 0 && (s.draining || !f.Empty && now-s.probed > probeEvery && b.probe)
	ask = ask || f.Overdue || probes
	if ask {
		s.pending = append(s.pending, b)
		s.oldest, s.lanes[small].unasked, s.lanes[bulk].unasked = 0, 0, 0
	}
	if ask || !f.Empty {
		s.frames++
	}
	return ask
}

// Confirm takes the receipt for so many frames.
func (s *Sender) Confirm(at replica.Time, frames uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed = at
	now, n := time.Duration(at), 0
	for ; n < len(s.pending) && s.pending[n].through <= frames; n++ {
		b := &s.pending[n]
		took := now - b.marks[small].At
		late := took > s.lanes[small].Span
		if b.probe || horizon+2*took <= s.lanes[small].Span {
			s.setRoundTrip(now, took)
		}
		expected := 0
		if took > horizon/2 { // a busy processor delays receipts too, and a smaller window would not help
			expected = int(min(s.capacity(horizon), mostExpected))
		}
		for i := range s.lanes {
			l := &s.lanes[i]
			l.Release(b.bytes[i])
			l.Delivered(now, b.marks[i], b.bytes[i])
			l.Raise(now, b.marks[i], expected)
			if late || l.Limit(now) > l.retained {
				l.retained = min(l.Limit(now), s.retainable)
			}
		}
		s.lateSince = cmp.Or(s.lateSince, now)
		if !late {
			s.lateSince = 0
		}
	}
	s.pending = slices.Delete(s.pending, 0, n)
}

// Progress returns when the oldest data that is still on its way was collected, or 0, and when the last receipt came.
func (s *Sender) Progress() (oldest, confirmed replica.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest = s.unfinished
	for i := range s.pending {
		oldest = earlier(oldest, s.pending[i].oldest)
	}
	if s.full {
		oldest = cmp.Or(oldest, s.confirmed)
	}
	return oldest, s.confirmed
}

// earlier returns the earlier of two times, of which 0 means none.
func earlier(a, b replica.Time) replica.Time { return min(cmp.Or(a, b), cmp.Or(b, a)) }
