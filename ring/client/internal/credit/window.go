package credit

import (
	"context"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/proto/kverr"
)

// Window keeps the restores of a client from filling the queues of its links.
type Window chan *flow.Background // a write takes the only element while it waits for room

// NewWindow returns an empty Window.
func NewWindow() Window {
	w := make(Window, 1)
	w <- flow.NewBackground(0)
	return w
}

// Do calls write once the window has room. It is safe for concurrent use.
func (w Window) Do(ctx context.Context, bytes int, write func() error) error {
	window := <-w         // the end of any write makes room, so this wait is bounded too
	if window.IsStale() { // the round trip may have changed since the last restore
		window = flow.NewBackground(0)
	}
	if _, err := window.Await(ctx); err != nil {
		w <- window
		return kverr.As(err)
	}
	window.RecordSend(bytes, true)
	w <- window
	defer window.HandleReceipt(0)
	return write()
}
