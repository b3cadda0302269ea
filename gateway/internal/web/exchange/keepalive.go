package exchange

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/progress"
)

// KeepAlive shows a client that the gateway is receiving data for its answer. The handler holds the lock while it uses
// the answer, and must call Stop before the answer ends.
type KeepAlive struct {
	sync.Mutex
	stopped bool
}

// OnProgress returns the context of a job whose progress calls send, under the lock and at most once in each interval.
func (k *KeepAlive) OnProgress(ctx context.Context, interval time.Duration, send func()) context.Context {
	last := time.Now()
	return progress.WithListener(ctx, func() {
		if !k.TryLock() {
			return
		}
		defer k.Unlock()
		if !k.stopped && time.Since(last) >= interval {
			last = time.Now()
			send()
		}
	})
}

// Stop waits for a running call of send, and prevents further ones.
func (k *KeepAlive) Stop() {
	k.Lock()
	defer k.Unlock()
	k.stopped = true
}

// WantsProgress reports whether the client understands reports of progress.
func (x *Exchange) WantsProgress() bool { return x.Request.Header.Get(progress.Header) == "true" }
