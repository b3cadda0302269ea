package credit

import (
	"context"
	"sync"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Window keeps a client's restores from filling the queues on the way to one node.
type Window chan *flow.Background // a write takes the only element while it waits for room

// Windows has a Window for each node, so that one that fails delays no other. The zero value is ready for use.
type Windows struct{ byNode sync.Map }

// Of returns the window of a node.
func (all *Windows) Of(node ring.NodeID) Window {
	w := make(Window, 1)
	w <- flow.NewBackground(0)
	known, _ := all.byNode.LoadOrStore(node, w)
	return known.(Window)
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
