package transit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// saturate sends bulk data for a minute. For the second half, it returns the used part of the link, and its longest queue.
func saturate(s *Sender, rate float64, roundTrip time.Duration) (used float64, queue time.Duration) {
	type receipt struct {
		at     time.Duration
		frames uint64
	}
	var receipts []receipt
	for now, free := time.Duration(1), time.Duration(0); now < time.Minute; {
		_, bytes, _ := s.AvailableBytes(replica.Time(now))
		ask := s.RecordSend(replica.Time(now), Frame{BulkBytes: bytes, CollectedAt: replica.Time(now), Empty: bytes == 0, WindowFull: true})
		free = max(free, now) + time.Duration(float64(bytes)/rate*1e9)
		if now > time.Minute/2 {
			used, queue = used+float64(bytes)/rate/30, max(queue, free-now)
		}
		if ask {
			receipts = append(receipts, receipt{free + roundTrip, s.framesSent})
		} else if bytes == 0 {
			now = receipts[0].at
			s.HandleReceipt(replica.Time(now), receipts[0].frames)
			receipts = receipts[1:]
		}
	}
	return used, queue
}

func carries(rate float64) func(time.Duration) int64 {
	return func(span time.Duration) int64 { return int64(rate * span.Seconds()) }
}

func TestLateReceiptsShrinkOnlyTheWindowOfAThinLink(t *testing.T) {
	limit := func(rate float64) int {
		s, now := NewSender(0, time.Millisecond, carries(rate)), replica.Time(1)
		for range 5 { // after that, the sender would measure the round trip
			for _, bytes, _ := s.AvailableBytes(now); bytes > 0; _, bytes, _ = s.AvailableBytes(now) {
				s.RecordSend(now, Frame{BulkBytes: bytes, CollectedAt: now})
			}
			now += replica.Time(2 * targetQueueDelay)
			s.HandleReceipt(now, s.framesSent)
		}
		_, bytes := s.Limits(now)
		return bytes
	}
	assert.Equal(t, 256<<10, limit(1e9), "it doubles from 8 KiB")
	assert.Less(t, limit(100e3), 24<<10)
}

// A token bucket passes a burst at once, so TCP's estimate is far too high whenever a thin link has been idle briefly.
func TestWrongEstimateDoesNotFloodAThinLink(t *testing.T) {
	const rate = 2.5e6
	calls := 0
	used, queue := saturate(NewSender(0, time.Millisecond, func(time.Duration) int64 {
		calls++
		if calls%50 == 0 {
			return 1 << 30
		}
		return 0
	}), rate, time.Millisecond)
	assert.Greater(t, used, 0.85)
	assert.Less(t, queue, 3*targetQueueDelay)
}

func TestSenderFillsEachLinkWithAShortQueue(t *testing.T) {
	for _, rate := range []float64{250e3, 2.5e6, 125e6} {
		for _, roundTrip := range []time.Duration{200 * time.Microsecond, 20 * time.Millisecond, 150 * time.Millisecond} {
			for _, atFirst := range []time.Duration{roundTrip, 0, time.Second} { // the path may have changed
				used, queue := saturate(NewSender(0, atFirst, carries(rate)), rate, roundTrip)
				assert.Greater(t, used, 0.85, "%v %v %v", rate, roundTrip, atFirst)
				assert.Less(t, queue, 2*targetQueueDelay+3*roundTrip+time.Duration(5*minPieceBytes/rate*1e9), "%v %v %v", rate, roundTrip, atFirst)
			}
		}
	}
}

func TestProgressEndsWithTheReceipt(t *testing.T) {
	s := NewSender(0, time.Millisecond, carries(0))
	require.False(t, s.RecordSend(5, Frame{SmallBytes: 100, CollectedAt: 5}), "small frames share a receipt")
	require.True(t, s.RecordSend(6, Frame{BulkBytes: minPieceBytes, CollectedAt: 6}))
	for frames, want := range []replica.Time{5, 5, 0} {
		s.HandleReceipt(7, uint64(frames))
		oldest, _ := s.Progress()
		require.Equal(t, want, oldest)
	}
}

func TestOneDirectionCountsOnlyBesideBulkData(t *testing.T) {
	for _, c := range []struct {
		bytes int
		piece bool
		want  replica.Time
	}{{100, false, 0}, {100, true, 9}, {minPieceBytes, false, 9}} {
		var b BulkActivity
		b.ObserveFrame(5, &replica.Frame{Appends: []replica.Append{{Entries: []replica.Encoded{{Bytes: make([]byte, c.bytes)}}}}}, c.piece)
		assert.Equal(t, c.want, b.LastOneWayProgress(9, 1))
		assert.Equal(t, c.want, b.LastOneWayProgress(1, 9))
		assert.Zero(t, b.LastOneWayProgress(1, replica.Time(2*bulkActiveDuration)))
	}
}

// FuzzJoin cuts a frame in two. If the first piece names a wrong size, the frame must be refused.
func FuzzJoin(f *testing.F) {
	for _, wrong := range []uint32{0, 1, 1 << 31, 1<<32 - 1} {
		f.Add([]byte("an entry"), uint(3), wrong)
	}
	f.Fuzz(func(t *testing.T, entry []byte, cut uint, wrong uint32) {
		encoded, err := (&kringv1.PeerFrame{Appends: []*kringv1.Append{{Entries: [][]byte{entry}}}}).MarshalVT()
		require.NoError(t, err)
		cut = 1 + cut%uint(len(encoded)-1)
		var r Receiver
		whole, err := r.Reassemble(&kringv1.PeerFrame{Piece: encoded[:cut], BytesAfterPiece: uint32(len(encoded[cut:])) + wrong})
		if err == nil {
			require.Nil(t, whole)
			whole, err = r.Reassemble(&kringv1.PeerFrame{Piece: encoded[cut:]})
		}
		require.Equal(t, wrong != 0, err != nil, err)
		if err == nil {
			require.Equal(t, string(entry), string(whole.Appends[0].Entries[0]))
		}
	})
}

// path is a link without a limit on its bandwidth.
type path struct {
	*Sender
	now       replica.Time
	roundTrip time.Duration
	maxFrame  int
}

func newPath(roundTrip time.Duration) *path {
	return &path{Sender: NewSender(0, roundTrip, carries(0)), now: 1, roundTrip: roundTrip}
}

// deliver returns the number of round trips that so many bytes of bulk data take.
func (p *path) deliver(bytes int) (roundTrips int) {
	for p.maxFrame = 0; bytes > 0; roundTrips++ {
		for room := 1; room > 0 && bytes > 0; bytes -= room {
			_, room, _ = p.AvailableBytes(p.now)
			room = min(room, bytes)
			p.maxFrame = max(p.maxFrame, room)
			p.RecordSend(p.now, Frame{BulkBytes: room, CollectedAt: p.now, Empty: room == 0, WindowFull: room < bytes})
		}
		p.now += replica.Time(p.roundTrip)
		p.HandleReceipt(p.now, p.framesSent)
	}
	return roundTrips
}

// idle sends only beacons for a minute.
func (p *path) idle() {
	for range 60 {
		p.RecordSend(p.now, Frame{})
		p.HandleReceipt(p.now+replica.Time(p.roundTrip), p.framesSent)
		p.now += replica.Time(time.Second)
	}
}

func TestIdleLinkRetainsItsWindow(t *testing.T) {
	for _, roundTrip := range []time.Duration{5 * time.Millisecond, 70 * time.Millisecond, 300 * time.Millisecond} {
		for _, size := range []int{20 << 10, 100_000, 256 << 10, 1<<20 + 100} {
			p := newPath(roundTrip)
			p.deliver(size)
			p.deliver(size)
			for range 8 {
				p.idle()
				p.deliver(2 * minPieceBytes) // a smaller value says nothing about the bandwidth
				p.idle()
				require.Equal(t, 1, p.deliver(size), "%v, %d bytes", roundTrip, size)
				require.LessOrEqual(t, p.maxFrame, 40<<10, "a link that has become slower must show progress")
			}
		}
	}
}

func TestRetainedWindowIsBounded(t *testing.T) {
	for roundTrip, want := range map[time.Duration]int{200 * time.Microsecond: 50_000, 70 * time.Millisecond: maxRetainedWindow} {
		p := newPath(roundTrip)
		p.deliver(64 << 20)
		p.idle()
		_, limit := p.Limits(p.now)
		require.Equal(t, want, limit)

		p.roundTrip = 10 * time.Second // the link has become slow
		p.deliver(40 << 10)
		_, limit = p.Limits(p.now)
		require.Less(t, limit, 3*minPieceBytes)
	}
}

func TestWindowRecoversFromALongerRoundTrip(t *testing.T) {
	for _, roundTrip := range []time.Duration{40 * time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond} {
		p := newPath(2 * time.Millisecond)
		p.deliver(100_000)
		p.roundTrip = roundTrip
		require.LessOrEqual(t, p.deliver(4<<20), 13+int(maxLateTime/roundTrip), roundTrip)
	}
}
