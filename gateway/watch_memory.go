package gateway

import (
	"sync"

	"github.com/kringdb/kring/ring/client"
)

// A watcher holds its batch until its client has read it. Thousands of watchers may do that at once. So large values and
// the present state count against Config.MaxAnswerBytes. Above that limit, a watch ends with "busy", and its client resumes.

// changeBytes is the memory of a change without its contents.
const changeBytes = 192

// holdState counts a batch of the present state, and returns how many bytes it has counted. Watchers do not share such
// batches.
func (g *Gateway) holdState(batch []*client.Change) (int64, error) {
	size := 0
	for _, c := range batch {
		size += changeBytes + len(c.Key) + len(c.Value)
	}
	return g.hold(size)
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

type largeText struct {
	get     func() []byte
	held    int64 // counted in Gateway.answerBytes
	senders int
}

// holdLarge returns the text of a change. Unless it returns an error, the caller must call releaseLarge.
func (g *Gateway) holdLarge(c largeChange) (*largeText, error) {
	all := &g.watchers.large
	all.mu.Lock()
	defer all.mu.Unlock()
	text := all.sending[c]
	if text == nil {
		held, err := g.hold(len(c.change.Value))
		if err != nil {
			return nil, err
		}
		text = &largeText{held: held, get: sync.OnceValue(func() []byte { return appendChange(nil, c.change, c.lines) })}
		if all.sending == nil {
			all.sending = make(map[largeChange]*largeText)
		}
		all.sending[c] = text
	}
	text.senders++
	return text, nil
}

func (g *Gateway) releaseLarge(c largeChange) {
	all := &g.watchers.large
	all.mu.Lock()
	defer all.mu.Unlock()
	text := all.sending[c]
	if text.senders--; text.senders == 0 {
		delete(all.sending, c)
		g.answerBytes.Add(-text.held)
	}
}

// sendLarge writes a change with a large value.
func (w *watcher) sendLarge(change *client.Change) error {
	c := largeChange{change, w.lines}
	text, err := w.gateway.holdLarge(c)
	if err != nil {
		return w.refuse(err)
	}
	defer w.gateway.releaseLarge(c)
	return w.write(text.get())
}
