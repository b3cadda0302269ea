package transit

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Split takes the appends and messages with more than whole bytes out of f. It returns them as a frame, with their
// bytes. Later messages of the same transaction go with them.
func Split(f *replica.Frame, whole int) (large replica.Frame, bytes int) {
	f.Appends = slices.DeleteFunc(f.Appends, func(a replica.Append) bool {
		size := entryBytes(&a)
		if size > whole {
			large.Appends, bytes = append(large.Appends, a), bytes+size
		}
		return size > whole
	})
	f.Messages = slices.DeleteFunc(f.Messages, func(m *txn.Message) bool {
		size := m.Bytes()
		if size <= whole && !slices.ContainsFunc(large.Messages, func(l *txn.Message) bool { return l.Run == m.Run }) {
			return false
		}
		large.Messages, bytes = append(large.Messages, m), bytes+size
		return true
	})
	if bytes > 0 {
		large.SentAt = f.SentAt
	}
	return large, bytes
}

func entryBytes(a *replica.Append) (size int) {
	for i := range a.Entries {
		size += len(a.Entries[i].Bytes)
	}
	return size
}

// Receiver is the other end of a stream.
type Receiver struct {
	framesReceived uint64
	lastReceiptAt  replica.Time
	partialFrame   []byte // the pieces so far; its capacity is the size of their frame
}

// receiptInterval is how often the receiver of large frames shows progress without being asked.
const receiptInterval = 100 * time.Millisecond

// Receipt counts a frame, and returns the receipt to send, or nil.
func (r *Receiver) Receipt(now replica.Time, in *kringv1.PeerFrame) *kringv1.PeerFrame {
	r.framesReceived++
	if !in.WantsReceipt && (now-r.lastReceiptAt < replica.Time(receiptInterval) || in.SizeVT() < minPieceBytes) {
		return nil
	}
	r.lastReceiptAt = now
	return &kringv1.PeerFrame{Receipt: r.framesReceived}
}

// Reassemble takes the piece of a frame, if it has one. After the last piece, it returns the frame that they make up.
func (r *Receiver) Reassemble(in *kringv1.PeerFrame) (*kringv1.PeerFrame, error) {
	if len(in.Piece) == 0 {
		return nil, nil
	}
	rest := int64(len(in.Piece)) + int64(in.BytesAfterPiece)
	if r.partialFrame == nil && rest <= codec.MaxMessageBytes {
		r.partialFrame = make([]byte, 0, rest)
	}
	if want := cap(r.partialFrame) - len(r.partialFrame); rest != int64(want) {
		return nil, fmt.Errorf("node: the pieces of a frame have %d more bytes, and %d are expected", rest, want)
	}
	r.partialFrame = append(r.partialFrame, in.Piece...)
	if in.BytesAfterPiece > 0 {
		return nil, nil
	}
	whole, encoded := new(kringv1.PeerFrame), r.partialFrame
	r.partialFrame = nil
	return whole, whole.UnmarshalVTUnsafe(encoded)
}
