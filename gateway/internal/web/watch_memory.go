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
// the present state count against Core.Answers. Above its share, a watch ends with "busy", and its client resumes.

// changeBytes is the memory of a change without its contents.
const changeBytes = 192

// metered returns the context of the watch. Each value that it reads replaces the one before in w.memory, because a
// large value ends its batch.
func (w *watcher) metered(ctx context.Context) context.Context {
	c := w.server.core
	w.memory = core.Charge{Memory: c.Answers, Caller: w.share}
	ctx = admission.WithReadAhead(admission.WithCaller(ctx, w.share), c.ReadAhead.Budget.Budget)
	return admission.WithMeter(ctx, func(bytes int) bool { return bytes < 0 || w.memory.Try(bytes) && w.memory.Try(-bytes) })
}

// holdState counts a batch of the present state. Watchers do not share such batches.
func (w *watcher) holdState(batch []*client.Change) (release func(), err error) {
	size := 0
	for _, c := range batch {
		size += changeBytes + len(c.Key) + len(c.Value)
	}
	return w.server.core.Answers.Take(w.share, core.Counted(size))
}

// largeChanges has the changes with large values that watchers are sending. Each is encoded and counted once.
type largeChanges struct {
	mu      sync.Mutex
	sending map[largeChange]*largeText
}

type largeChange struct {
	change *client.Change
	lines  bool
}

func (c largeChange) encode() *jsonout.Text {
	text := &jsonout.Text{Inline: inlinePageBytes}
	appendChange(text, c.change, c.lines)
	return text
}

type largeText struct {
	get     func() *jsonout.Text
	release func() // of Core.Answers, where it counts for its first sender
	senders int
}

// holdLarge returns the text of a change. Unless it returns an error, the caller must call releaseLarge.
func (srv *Server) holdLarge(c largeChange, sender admission.Caller) (*largeText, error) {
	all := &srv.watchers.large
	all.mu.Lock()
	defer all.mu.Unlock()
	text := all.sending[c]
	if text == nil {
		release, err := srv.core.Answers.Take(sender, len(c.change.Value))
		if err != nil {
			return nil, err
		}
		text = &largeText{release: release, get: sync.OnceValue(c.encode)}
		if all.sending == nil {
			all.sending = make(map[largeChange]*largeText)
		}
		all.sending[c] = text
	}
	text.senders++
	return text, nil
}

func (srv *Server) releaseLarge(c largeChange) {
	all := &srv.watchers.large
	all.mu.Lock()
	defer all.mu.Unlock()
	text := all.sending[c]
	text.senders--
	if text.senders == 0 {
		delete(all.sending, c)
		text.release()
	}
}

// sendLarge writes a change with a large value. counted says that holdState has counted it.
func (w *watcher) sendLarge(change *client.Change, counted bool) error {
	c := largeChange{change, w.lines}
	if counted {
		return w.writeText(c.encode())
	}
	text, err := w.server.holdLarge(c, w.share)
	if err != nil {
		return w.refuse(err)
	}
	defer w.server.releaseLarge(c)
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
