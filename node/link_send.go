package node

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/transit"
	"github.com/kringdb/kring/node/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// frameSender sends the frames of one stream of a link.
type frameSender struct {
	link   *link
	stream grpc.BidiStreamingClient[kringv1.PeerFrame, kringv1.PeerFrame]
	window *transit.Sender // nil: the peer runs an older release, which knows neither receipts nor pieces
	pace   budget.Link

	frame   replica.Frame
	encoder frameEncoder
	room    replica.Room
	rest    []byte // what is left to send of room.Unfinished, encoded
}

// run sends a frame whenever something is due. Each frame contains what has collected while the previous one was sent.
func (s *frameSender) run(ctx context.Context, broken <-chan error) error {
	held := time.NewTimer(time.Hour)
	defer held.Stop()
	for {
		held.Stop()
		if s.pace.Hold > 0 {
			held.Reset(s.pace.Hold)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-broken:
			return err
		case <-s.link.due:
		case <-held.C:
		case <-s.pace.Changed:
		}
		runtime.Gosched() // more entries and acks join the frame
		for more := true; more; {
			var err error
			if more, err = s.sendNext(); err != nil {
				return err
			}
		}
		s.encoder.forget()
	}
}

// receiveReceipts returns when the stream breaks.
func (s *frameSender) receiveReceipts() error {
	for {
		in, err := s.stream.Recv()
		if err != nil {
			return kverr.FromGRPC(err)
		}
		if s.window != nil {
			s.window.Confirm(s.link.node.engine.now(), in.Receipt)
			s.link.signal()
		}
	}
}

// sendNext sends at most one frame, and reports whether another one may follow at once.
func (s *frameSender) sendNext() (more bool, err error) {
	n, f := s.link.node, &s.frame
	*f = replica.Frame{Appends: f.Appends[:0], Acks: f.Acks[:0], Messages: f.Messages[:0], Pace: &s.pace}
	defer func() { clear(f.Appends); clear(f.Messages) }()
	f.PreferSnapshots = n.budget.HasClients()
	s.pace.Reset()
	var bulk, whole int
	if s.window != nil {
		s.room, f.Room = replica.Room{Unfinished: s.room.Unfinished}, &s.room
		s.room.Small, bulk, whole = s.window.Room(n.engine.now())
		if s.rest == nil {
			s.room.Bulk = bulk
		}
	}
	more, overdue, err := s.link.collect(f)
	if err != nil {
		n.engine.fail(fmt.Errorf("node: the log cannot be read, so this node stops: %w", err))
		return false, err
	}
	s.link.count(f)
	if err := s.split(whole); err != nil {
		return false, err
	}
	out := s.encoder.encode(f, n.boot())
	if s.window != nil {
		s.addPiece(out, bulk, overdue)
	}
	if f.Empty() && len(out.Piece) == 0 && !out.WantsReceipt {
		return false, nil
	}
	out.DiskPressure, out.ClosedFence = uint32(n.toldPressure()), n.fence.Tell()
	if err := s.stream.Send(out); err != nil {
		return false, kverr.FromGRPC(err)
	}
	n.metrics.peerFrames.Inc()
	return more || s.room.Full || len(out.Piece) > 0, nil
}

// split moves what is too large to travel whole from the frame to rest.
func (s *frameSender) split(whole int) (err error) {
	if s.room.UsedBulk <= whole {
		return nil
	}
	if large, bytes := transit.Split(&s.frame, whole); bytes > 0 {
		bulk := min(bytes, s.room.UsedBulk) // the rest are many small entries of one partition
		s.room.Unfinished, s.room.UsedBulk, s.room.UsedSmall = large, s.room.UsedBulk-bulk, s.room.UsedSmall-(bytes-bulk)
		s.rest, err = s.encoder.encode(&large, s.link.node.boot()).MarshalVT()
	}
	return err
}

// addPiece adds up to room bytes of rest to the encoded frame, and counts the frame in the window.
func (s *frameSender) addPiece(out *kringv1.PeerFrame, room int, overdue bool) {
	sent := transit.Frame{Small: s.room.UsedSmall, Bulk: s.room.UsedBulk, Collected: s.frame.SentAt, Overdue: overdue}
	if size := min(room, len(s.rest)); size > 0 {
		out.Piece, s.rest = s.rest[:size], s.rest[size:]
		out.BytesAfterPiece = uint32(len(s.rest))
		sent.Bulk, sent.Collected = sent.Bulk+size, s.room.Unfinished.SentAt
		if len(s.rest) == 0 {
			s.rest, s.room.Unfinished = nil, replica.Frame{}
		}
	}
	sent.Empty, sent.Full, sent.Unfinished = s.frame.Empty() && len(out.Piece) == 0, s.room.Full, s.room.Unfinished.SentAt
	out.WantsReceipt = s.window.Send(s.link.node.engine.now(), sent)
}
