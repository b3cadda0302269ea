package inorder

import (
	"context"
	"sync"

	"github.com/kringdb/kring/proto/kverr"
)

// Consecutive writes of one key would each wait for the sync of the one before. So a write is sent early, and names the
// request of its predecessor. The primary logs it only if that request is in the log. A failover keeps a prefix of the
// log, so no write survives without its predecessor.
//
// An early write gets one attempt. If that fails, the write is deferred: it runs again once its predecessor is done.

// maxPipelined bounds the writes of one key in flight. After a failover, they are retried one at a time, and the last
// must arrive while the primary still remembers their request IDs.
const maxPipelined = 16

// serialAfterFailure is how many writes run one at a time after a failed early attempt. In a replayed batch, no write is
// logged, so every early attempt would be in vain.
const serialAfterFailure = 8 * maxPipelined

// predecessor is the previous task of a key. The zero value stands for none.
type predecessor struct {
	done  chan struct{}
	write *Write // nil unless the task is pipelined
}

func (p predecessor) wait() {
	if p.done != nil {
		<-p.done
	}
}

func (p predecessor) isDone() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Write is the context of a pipelined task. Only the task's goroutine may call the methods that it adds.
type Write struct {
	context.Context //nolint:containedctx // Write is a context itself

	// InDoubt is set if the early attempt may have been logged. The second run must then be a retry of that attempt.
	InDoubt *Attempt

	previous   predecessor // is set while the write is early
	deferred   bool
	serialLeft uint8 // counts down serialAfterFailure

	ready    sync.WaitGroup // ends when the write is sent or done; the fields below are then constant
	request  [16]byte
	position uint8 // its place among the writes in flight, from 1; 0: not sent
}

// Attempt has the fields of a first attempt that its retries repeat.
type Attempt struct {
	Request        [16]byte
	KnownCommitted uint64
}

// newWrite returns nil for a task that is not pipelined.
func newWrite(ctx context.Context, pipelined bool) *Write {
	if !pipelined {
		return nil
	}
	w := &Write{Context: ctx}
	w.ready.Add(1)
	return w
}

type writeKey struct{}

// Value implements context.Context.
func (w *Write) Value(key any) any {
	if key == (writeKey{}) {
		return w
	}
	return w.Context.Value(key)
}

// WriteOf returns nil unless ctx belongs to a pipelined task.
func WriteOf(ctx context.Context) *Write {
	w, _ := ctx.Value(writeKey{}).(*Write)
	return w
}

// begin waits until the task may start.
func (w *Write) begin(previous predecessor) {
	if p := previous.write; p != nil {
		p.ready.Wait()
		if p.position > 0 && p.position < maxPipelined && !previous.isDone() {
			w.previous = previous
			return
		}
	}
	previous.wait()
	if p := previous.write; p != nil {
		w.serialLeft = max(p.serialLeft, 1) - 1
		if p.deferred && p.position > 1 {
			w.serialLeft = serialAfterFailure
		}
	}
}

func (w *Write) awaitPrevious() {
	w.previous.wait()
	w.previous = predecessor{}
}

// end waits for the predecessor, so that a task is done only after all earlier ones of its key.
func (w *Write) end() {
	w.awaitPrevious()
	if w.position == 0 {
		w.ready.Done()
	}
}

// After returns the request that must precede an early write in the log. It returns nil if the write is not early.
func (w *Write) After() []byte {
	if w.previous.write == nil {
		return nil
	}
	return w.previous.write.request[:]
}

// Sent lets the next write of the key start, because this one has its place in a stream. Only the first call counts.
func (w *Write) Sent(request [16]byte) {
	if w.position > 0 || w.serialLeft > 0 {
		return
	}
	w.request, w.position = request, 1
	if p := w.previous.write; p != nil {
		w.position += p.position
	}
	w.ready.Done()
}

// Defer makes Pipeline discard the result of an early write, and run it again.
func (w *Write) Defer() { w.deferred = true }

// Deferred reports whether Pipeline will discard the result of the present run.
func Deferred(ctx context.Context) bool {
	w := WriteOf(ctx)
	return w != nil && w.deferred && w.After() != nil
}

// Pipeline returns the result of run. If the task's write was deferred, it calls run again after the predecessor. Timeouts
// and slots belong inside run, so that the wait between the calls uses neither.
func Pipeline[R any](ctx context.Context, run func() R) R {
	result := run()
	if Deferred(ctx) {
		WriteOf(ctx).awaitPrevious()
		return run()
	}
	return result
}

// Refusal returns the error for a call that err has stopped before its first attempt. If an early attempt may have been
// logged, the outcome is unknown.
func Refusal(ctx context.Context, err *kverr.Error) *kverr.Error {
	if w := WriteOf(ctx); w == nil || w.InDoubt == nil {
		return err
	}
	return kverr.Newf(kverr.OutcomeUnknown, "the request was sent and not answered: %v", err).Because(ctx.Err())
}
