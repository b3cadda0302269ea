package listing

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// Each read of the store seeks in all partitions, however few keys it returns. A long listing with small answers
// therefore reads as much as one with large answers, and the node buffers the rest for its next requests. A buffer is
// newer than the start of its listing, so it lacks no write that the listing must show. The client reuses an ID only
// after an answer without refusals, so the node has confirmed its leases since it filled the buffer. On a slow disk,
// the store leaves the buffer partly empty, so that the answer does not wait for it.

// The limits of one read of the store, and so of an answer.
const (
	MaxKeys  = 8192
	MaxBytes = 4 << 20 // size of keys, values and attributes
)

const (
	maxBufferedBytes = 4 * MaxBytes // the total of all listings
	minBufferBytes   = 128 << 10
	bufferTimeout    = 10 * time.Second // a buffer without a request is dropped after this time
)

// buffer has the keys of a listing that were read and not yet sent.
type buffer struct {
	store.Scanned
	partitions []ring.PartitionID
	next       store.ScanRange // the request that continues the listing
	reserved   int             // its share of maxBufferedBytes
	expiry     *time.Timer
}

// buffers is safe for concurrent use. A request removes its buffer from idle while it uses it.
type buffers struct {
	mu              sync.Mutex
	idle            map[uint64]*buffer // keyed by the ID of the listing
	count, reserved int                // both include the buffers in use
}

// Continue is Read for a request of the long listing with this ID; 0: of no such listing.
func (r *Reader) Continue(
	ctx context.Context, id uint64, partitions []ring.PartitionID, in store.ScanRange,
) (store.Scanned, error) {
	if id == 0 || in.Count || len(in.Separator) > 0 || in.LastHash != 0 {
		return r.Read(ctx, partitions, in)
	}
	b := r.buffers.takeIdle(id, func(b *buffer) bool { return b.continues(partitions, &in) })
	if b == nil {
		if b = r.buffers.reserve(in.Bytes); b == nil {
			return r.Read(ctx, partitions, in)
		}
		larger := in
		larger.Bytes, larger.Keys = b.reserved, max(in.Keys, b.reserved/(MaxBytes/MaxKeys))
		larger.ReadAheadBytes = b.reserved - in.Bytes
		var err error
		b.partitions = partitions
		if b.Scanned, err = r.Read(ctx, partitions, larger); err != nil {
			r.buffers.release(b)
			return store.Scanned{}, err
		}
		if b.reserved < MaxBytes {
			b.detach()
		}
	}
	answer := b.takeAnswer(&in)
	if len(b.Keys) == 0 || !r.buffers.putIdle(id, b) {
		r.buffers.release(b)
	}
	return answer, nil
}

// detach copies the keys and values. They share their memory with all that the store has read ahead in each partition,
// which can be many times the size of a small buffer.
func (b *buffer) detach() {
	for i := range b.Keys {
		k := &b.Keys[i]
		k.Key, k.Value.Value = bytes.Clone(k.Key), bytes.Clone(k.Value.Value)
	}
}

func (b *buffer) continues(partitions []ring.PartitionID, in *store.ScanRange) bool {
	return bytes.Equal(in.From, b.next.From) && bytes.Equal(in.To, b.next.To) &&
		in.Reverse == b.next.Reverse && in.Values == b.next.Values && slices.Equal(partitions, b.partitions)
}

// takeAnswer removes the answer to a request from the buffer.
func (b *buffer) takeAnswer(in *store.ScanRange) store.Scanned {
	n := 0
	for size := 0; n < min(len(b.Keys), in.Keys) && size < in.Bytes; n++ {
		size += b.Keys[n].Bytes()
	}
	answer := store.Scanned{Keys: b.Keys[:n], More: b.More || n < len(b.Keys)}
	b.Keys = b.Keys[n:]
	b.next = store.ScanRange{From: bytes.Clone(in.From), To: bytes.Clone(in.To), Reverse: in.Reverse, Values: in.Values}
	if n > 0 && in.Reverse {
		b.next.To = answer.Keys[n-1].Key
	} else if n > 0 {
		b.next.From = append(bytes.Clone(answer.Keys[n-1].Key), 0)
	}
	return answer
}

// reserve returns an empty buffer with an equal share of the memory, or nil if that is no more than one answer. The
// share leaves room for a further listing.
func (bs *buffers) reserve(answerBytes int) *buffer {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	size := min(MaxBytes, maxBufferedBytes/(bs.count+2), maxBufferedBytes-bs.reserved)
	if size <= max(answerBytes, minBufferBytes) {
		return nil
	}
	bs.count, bs.reserved = bs.count+1, bs.reserved+size
	return &buffer{reserved: size}
}

func (bs *buffers) release(b *buffer) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.count, bs.reserved = bs.count-1, bs.reserved-b.reserved
}

// takeIdle returns the idle buffer of a listing if it matches, and otherwise nil.
func (bs *buffers) takeIdle(id uint64, matches func(*buffer) bool) *buffer {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.idle[id]
	if b == nil || !matches(b) {
		return nil
	}
	delete(bs.idle, id)
	b.expiry.Stop()
	return b
}

func (bs *buffers) drop(id uint64) {
	if b := bs.takeIdle(id, func(*buffer) bool { return true }); b != nil {
		bs.release(b)
	}
}

// putIdle stores a buffer for the next request, unless the listing already has one.
func (bs *buffers) putIdle(id uint64, b *buffer) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if bs.idle[id] != nil {
		return false
	}
	if bs.idle == nil {
		bs.idle = map[uint64]*buffer{}
	}
	bs.idle[id], b.expiry = b, time.AfterFunc(bufferTimeout, func() { bs.drop(id) })
	return true
}
