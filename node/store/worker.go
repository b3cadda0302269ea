package store

import (
	"context"
	"errors"
	"sync"

	"github.com/kringdb/kring/node/store/internal/wal"
)

// worker is a background goroutine of the store that others can wake.
type worker struct {
	wakeCh chan struct{} // capacity 1: there may be work
	stop   context.CancelFunc
	done   sync.WaitGroup
}

func newWorker() worker { return worker{wakeCh: make(chan struct{}, 1)} }

func (w *worker) wake() { notify(w.wakeCh) }

// run runs loop until close ends its context. If loop returns an error before that, the store stops.
func (w *worker) run(log *wal.Log, loop func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	w.done.Go(func() {
		if err := loop(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, ErrClosed) {
			log.Fail(err)
		}
	})
}

func (w *worker) close() {
	w.stop()
	w.done.Wait()
}

// notify puts a token into a channel of capacity 1, unless it has one.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
