package node

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/transit"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// frameSender sends the frames of one stream of a link.
type frameSender struct {
	link        *link
	stream      grpc.BidiStreamingClient[kringv1.PeerFrame, kringv1.PeerFrame]
	window      *transit.Sender
	moveLimiter budget.LinkLimiter

	frame        replica.Frame
	encoder      frameEncoder
	frameBudget  replica.Room
	unsentPieces []byte // what is left to send of frameBudget.Unfinished, encoded
}

// run sends a frame whenever something is due. Each frame contains what has collected while the previous one was sent.
func (s *frameSender) run(ctx context.Context, broken <-chan error) error {
	held := time.NewTimer(time.Hour)
	defer held.Stop()
	for {
		held.Stop()
		if s.moveLimiter.Delay > 0 {
			held.Reset(s.moveLimiter.Delay)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-broken:
			return err
		case <-s.link.wakeup:
		case <-held.C:
		case <-s.moveLimiter.LimitsChanged:
		}
		runtime.Gosched() // more entries and acks join the frame
		for more := true; more; {
			var err error
			if more, err = s.sendNext(); err != nil {
				return err
			}
		}
		s.encoder.reset()
	}
}

// timerUpdates is the number of a stream's first receipts at which it tries to shorten TCP's timeout. That depends on
// the shortest round trip so far, and a queue may have delayed the first ones.
const timerUpdates = 32

// receiveReceipts returns when the stream breaks. quickAcks is from the peer's Hello.
func (s *frameSender) receiveReceipts(quickAcks bool) error {
	for receipts := 0; ; receipts++ {
		if quickAcks && receipts < timerUpdates {
			if err := s.link.packetLoss.expectQuickAcks(); err != nil {
				return err
			}
		}
		in, err := s.stream.Recv()
		if err != nil {
			return kverr.FromGRPC(err)
		}
		s.window.HandleReceipt(s.link.node.engine.now(), in.Receipt)
		s.link.wakeSender()
	}
}

// sendNext sends at most one frame, and reports whether another one may follow at once.
func (s *frameSender) sendNext() (more bool, err error) {
	n, f := s.link.node, &s.frame
	*f = replica.Frame{Appends: f.Appends[:0], Acks: f.Acks[:0], Messages: f.Messages[:0], Pace: &s.moveLimiter}
	defer func() { clear(f.Appends); clear(f.Messages) }()
	f.PreferSnapshots = n.moveBudget.HasClients()
	s.moveLimiter.Reset()
	s.frameBudget, f.Room = replica.Room{Unfinished: s.frameBudget.Unfinished}, &s.frameBudget
	small, bulk, whole := s.window.AvailableBytes(n.engine.now())
	s.frameBudget.Small = small
	if s.unsentPieces == nil {
		s.frameBudget.Bulk = bulk
	}
	more, overdue, err := s.link.collectFrame(f)
	if err != nil {
		n.engine.fail(fmt.Errorf("node: the log cannot be read, so this node stops: %w", err))
		return false, err
	}
	s.link.recordJoinerBytes(f)
	if err := s.splitOversized(whole); err != nil {
		return false, err
	}
	out := s.encoder.encode(f, n.bootCount())
	s.addPiece(out, bulk, overdue)
	if f.Empty() && len(out.Piece) == 0 && !out.WantsReceipt {
		return false, nil
	}
	out.DiskPressure, out.ClosedFence = uint32(n.advertisedDiskPressure()), n.fence.ClosedFenceNumber()
	out.OmitsDuplicateReports = n.delayReporter.omitsDuplicateReports.Load()
	if err := s.stream.Send(out); err != nil {
		return false, kverr.FromGRPC(err)
	}
	n.metrics.peerFrames.Inc()
	return more || s.frameBudget.Full || len(out.Piece) > 0, nil
}

// splitOversized moves what is too large to travel whole from the frame to unsentPieces.
func (s *frameSender) splitOversized(whole int) (err error) {
	if s.frameBudget.UsedBulk <= whole {
		return nil
	}
	if large, bytes := transit.Split(&s.frame, whole); bytes > 0 {
		bulk := min(bytes, s.frameBudget.UsedBulk) // the rest are many small entries of one partition
		s.frameBudget.Unfinished, s.frameBudget.UsedBulk, s.frameBudget.UsedSmall = large, s.frameBudget.UsedBulk-bulk, s.frameBudget.UsedSmall-(bytes-bulk)
		s.unsentPieces, err = s.encoder.encode(&large, s.link.node.bootCount()).MarshalVT()
	}
	return err
}

// addPiece adds up to room bytes of unsentPieces to the encoded frame, and counts the frame in the window.
func (s *frameSender) addPiece(out *kringv1.PeerFrame, room int, overdue bool) {
	sent := transit.Frame{SmallBytes: s.frameBudget.UsedSmall, BulkBytes: s.frameBudget.UsedBulk, CollectedAt: s.frame.SentAt, AnswerOverdue: overdue}
	if size := min(room, len(s.unsentPieces)); size > 0 {
		out.Piece, s.unsentPieces = s.unsentPieces[:size], s.unsentPieces[size:]
		out.BytesAfterPiece = uint32(len(s.unsentPieces))
		sent.BulkBytes, sent.CollectedAt = sent.BulkBytes+size, s.frameBudget.Unfinished.SentAt
		if len(s.unsentPieces) == 0 {
			s.unsentPieces, s.frameBudget.Unfinished = nil, replica.Frame{}
		}
	}
	sent.Empty, sent.WindowFull, sent.PartialFrameAt = s.frame.Empty() && len(out.Piece) == 0, s.frameBudget.Full, s.frameBudget.Unfinished.SentAt
	out.WantsReceipt = s.window.RecordSend(s.link.node.engine.now(), sent)
}
