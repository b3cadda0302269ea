package web

import (
	"context"
	"sync"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/ring/client"
)

// A watcher holds its batch until its client has read it. Thousands of watchers may do that at once. So large values and
// the present state count against Core.AnswerMemory. Above its share, a watch ends with "busy", and its client resumes.

// changeOverheadBytes is the memory of a change without its contents.
const changeOverheadBytes = 192

// meteredContext returns the context of the watch. Each value that it reads replaces the one before in w.memory, because a
// large value ends its batch.
func (w *watcher) meteredContext(ctx context.Context) context.Context {
	c := w.server.core
	w.memory = core.MemoryCharge{Memory: c.AnswerMemory, Caller: w.admissionCaller}
	ctx = admission.WithReadAhead(admission.WithCaller(ctx, w.admissionCaller), c.ReadAheadMemory.Budget.Budget)
	return admission.WithMeter(ctx, func(bytes int) bool { return bytes < 0 || w.memory.TryAdd(bytes) && w.memory.TryAdd(-bytes) })
}

// chargeInitialState counts a batch of the present state. Watchers do not share such batches.
func (w *watcher) chargeInitialState(batch []*client.Change) (release func(), err error) {
	size := 0
	for _, c := range batch {
		size += changeOverheadBytes + len(c.Key) + len(c.Value)
	}
	return w.server.core.AnswerMemory.TryReserve(w.admissionCaller, core.ChargedBytes(size))
}

// largeChanges has the changes with large values that watchers are sending. Each is encoded and counted once.
type largeChanges struct {
	mu      sync.Mutex
	sending map[largeChange]*sharedChangeText
}

type largeChange struct {
	change   *client.Change
	isNDJSON bool
}

func (c largeChange) encode() *jsonout.Text {
	text := &jsonout.Text{MaxInlineBytes: inlinePageBytes}
	appendChange(text, c.change, c.isNDJSON)
	return text
}

type sharedChangeText struct {
	get     func() *jsonout.Text
	release func() // frees its part of Core.AnswerMemory, where it counts for its first sender
	refs    int
}

// acquireLargeChange returns the text of a change. Unless it returns an error, the caller must call releaseLargeChange.
func (srv *Server) acquireLargeChange(c largeChange, sender admission.Caller) (*sharedChangeText, error) {
	all := &srv.watchers.largeChanges
	all.mu.Lock()
	defer all.mu.Unlock()
	text := all.sending[c]
	if text == nil {
		release, err := srv.core.AnswerMemory.TryReserve(sender, len(c.change.Value))
		if err != nil {
			return nil, err
		}
		text = &sharedChangeText{release: release, get: sync.OnceValue(c.encode)}
		if all.sending == nil {
			all.sending = make(map[largeChange]*sharedChangeText)
		}
		all.sending[c] = text
	}
	text.refs++
	return text, nil
}

func (srv *Server) releaseLargeChange(c largeChange) {
	all := &srv.watchers.largeChanges
	all.mu.Lock()
	defer all.mu.Unlock()
	text := all.sending[c]
	text.refs--
	if text.refs == 0 {
		delete(all.sending, c)
		text.release()
	}
}

// sendLarge writes a change with a large value. counted says that chargeInitialState has counted it.
func (w *watcher) sendLarge(change *client.Change, counted bool) error {
	c := largeChange{change, w.isNDJSON}
	if counted {
		return w.writeText(c.encode())
	}
	text, err := w.server.acquireLargeChange(c, w.admissionCaller)
	if err != nil {
		return w.sendError(err)
	}
	defer w.server.releaseLargeChange(c)
	return w.writeText(text.get())
}

func (w *watcher) writeText(text *jsonout.Text) error {
	for piece := range text.Pieces {
		if err := w.write(piece); err != nil {
			return err
		}
	}
	return nil
}
