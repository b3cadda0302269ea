package inorder

import (
	"context"
	"fmt"
	"hash/maphash"
	"sync"

	"github.com/kringdb/kring/proto/kverr"
)

// The retry of a batch replays the writes that the cluster remembers, and runs the others. That keeps the order of a
// key only if the remembered writes precede all others. So no write with an idempotency key may follow a failure that
// a retry could turn into a success.

// maxFailedKeys bounds the memory of Failures. Beyond it, a failure holds back the later writes of all keys.
const maxFailedKeys = 4096

var keySeed = maphash.MakeSeed()

// Failures has the first failed write of each key of a batch. The zero value is ready, and safe for concurrent use.
type Failures struct {
	// Reserve charges the memory of a further failure. Without that memory, the failure holds back the later writes of
	// all keys. nil: only maxFailedKeys applies.
	Reserve func(bytes int) bool

	mu       sync.Mutex
	byKey    map[uint64]*failure // keyed by a hash, because keys can be long
	overflow *failure            // the first failure that byKey had no room for
}

type failure struct {
	number uint64 // the write's place in the batch
	err    *kverr.Error
}

// IsRepeatable reports whether a retry of a batch gets this refusal of a single write again: the write itself is
// invalid, or the cluster remembers the refusal.
func IsRepeatable(code kverr.Code) bool {
	switch code {
	case kverr.PreconditionFailed, kverr.NotFound, kverr.NotANumber, kverr.IdempotencyMismatch,
		kverr.BadRequest, kverr.KeyTooLong, kverr.ValueTooLarge, kverr.Forbidden:
		return true
	}
	return false
}

// Record notes the failure of a write. Its task must call it with the result of Pipeline, before it returns.
func (f *Failures) Record(key []byte, number uint64, err *kverr.Error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	hash := maphash.Bytes(keySeed, key)
	switch known := f.byKey[hash]; {
	case known.precedes(number):
	case known != nil || f.hasRoomFor(err):
		if f.byKey == nil {
			f.byKey = map[uint64]*failure{}
		}
		f.byKey[hash] = &failure{number, err}
	case !f.overflow.precedes(number):
		f.overflow = &failure{number, err}
	}
}

func (f *Failures) hasRoomFor(err *kverr.Error) bool {
	const overheadBytes = 192
	return len(f.byKey) < maxFailedKeys && (f.Reserve == nil || f.Reserve(overheadBytes+len(err.Message)))
}

func (f *failure) precedes(number uint64) bool { return f != nil && f.number < number }

// Check returns the error of a write that must not be sent, or nil. It belongs inside the run of Pipeline. The error
// is retryable if the earlier failure is.
func (f *Failures) Check(ctx context.Context, key []byte, number uint64) *kverr.Error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byKey == nil && f.overflow == nil {
		return nil
	}
	first, which := f.byKey[maphash.Bytes(keySeed, key)], "an earlier write of this key has"
	if !first.precedes(number) {
		first, which = f.overflow, "too many earlier writes have"
	}
	if !first.precedes(number) {
		return nil
	}
	e := &kverr.Error{
		Code: first.err.Code, RetryAfter: first.err.RetryAfter,
		Message: fmt.Sprintf("held back, because %s failed: %v", which, first.err),
	}
	switch {
	case kverr.OutcomeOf(e.Code) != kverr.Unknown && !IsRepeatable(e.Code): // the code is true of this write too
	case kverr.Retryable(e.Code):
		e.Code = kverr.Unavailable
	default:
		e.Code = kverr.Conflict
	}
	return Refusal(ctx, e)
}
