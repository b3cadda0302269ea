package redis

import (
	"context"
	"iter"
	"sync"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// maxTopics bounds the different channels and patterns that have subscribers at a gateway.
const maxTopics = 50_000

// topic is a channel or a pattern.
type topic struct {
	name    string
	pattern bool
}

// subscriber is a connection with subscriptions. The hub's mutex guards its fields.
type subscriber struct {
	out      *output
	caller   *core.Caller
	protocol int
	topics   map[topic]struct{}
	feed     *feed
}

type audience = map[*subscriber]struct{}

// hub delivers messages to the subscribers of this gateway.
//
// A subscriber never misses a message silently. If it would, the hub disconnects it, and its client subscribes again.
type hub struct {
	server  *Server
	counts  counts
	running sync.WaitGroup

	mu                 sync.Mutex
	subscribers        audience
	channels, patterns map[string]audience
	feed               *feed              // nil while there is no subscriber
	expected           map[string]*parcel // this gateway's parcels whose receivers must be counted, by ID
}

// feed is one watch of messagesKey. The hub's mutex guards its fields.
type feed struct {
	cancel  context.CancelFunc
	synced  bool
	version uint64 // every message up to this version is delivered, or precedes all subscriptions
	err     error
	changed chan struct{} // closed and replaced when another field changes
}

func newHub(s *Server) *hub {
	h := &hub{
		server: s, subscribers: audience{}, channels: map[string]audience{}, patterns: map[string]audience{}, expected: map[string]*parcel{},
	}
	h.counts = counts{hub: h, changed: make(chan struct{}, 1), stop: make(chan struct{})}
	return h
}

// close waits for the hub's goroutines. All connections have ended before.
func (h *hub) close() {
	close(h.counts.stop)
	h.running.Wait()
}

func (h *hub) size() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.subscribers)
}

// countTopics returns the numbers of the subscriptions of s, which may be nil.
func (h *hub) countTopics(s *subscriber) (channels, patterns int) {
	if s == nil {
		return 0, 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for t := range s.topics {
		if t.pattern {
			patterns++
		}
	}
	return len(s.topics) - patterns, patterns
}

func (h *hub) topicsOf(pattern bool) map[string]audience {
	if pattern {
		return h.patterns
	}
	return h.channels
}

// join returns a subscriber without topics. The first one starts the feed.
func (h *hub) join(c *conn) *subscriber {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.feed == nil {
		ctx, cancel := context.WithCancel(h.server.ctx)
		f := &feed{cancel: cancel, changed: make(chan struct{})}
		h.feed = f
		h.running.Go(func() { h.follow(ctx, f) })
		h.counts.started.Do(func() { h.running.Go(h.counts.run) })
	}
	s := &subscriber{out: c.out, caller: c.caller, protocol: c.protocol, topics: map[topic]struct{}{}, feed: h.feed}
	h.subscribers[s] = struct{}{}
	return s
}

// update tells the hub that a connection has another caller or protocol.
func (h *hub) update(c *conn) {
	if c.subscriber != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		c.subscriber.caller, c.subscriber.protocol = c.caller, c.protocol
	}
}

// leave ends all subscriptions of s, which may be nil. The last subscriber ends the feed.
func (h *hub) leave(s *subscriber) {
	if s != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.remove(s)
	}
}

func (h *hub) remove(s *subscriber) {
	for t := range s.topics {
		h.drop(s, t)
	}
	delete(h.subscribers, s)
	if len(h.subscribers) == 0 && h.feed != nil {
		h.feed.cancel()
		h.feed = nil
	}
}

func (h *hub) drop(s *subscriber, t topic) {
	topics := h.topicsOf(t.pattern)
	delete(s.topics, t)
	delete(topics[t.name], s)
	if len(topics[t.name]) == 0 {
		delete(topics, t.name)
	}
	h.counts.notify()
}

// disconnect ends a subscriber's connection.
func (h *hub) disconnect(s *subscriber) {
	h.server.metrics.dropped.Inc()
	h.remove(s)
	s.out.abort()
}

// follow delivers the versions of messagesKey until the feed is canceled or cannot continue without a gap.
func (h *hub) follow(ctx context.Context, f *feed) {
	r := client.OneKey([]byte(messagesKey))
	r.Values = true
	var failure error
	for changes, err := range h.server.Client.WatchBatches(ctx, r, client.WatchOptions{Initial: true}) {
		failure = err
		if failure == nil {
			failure = h.receive(f, changes)
		}
		if failure != nil {
			break
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	f.err = kverr.Newf(kverr.Unavailable, "the gateway cannot receive messages: %v", failure)
	f.notify()
	if h.feed != f {
		return
	}
	f.cancel()
	h.feed = nil
	h.server.Log.Warn("disconnecting Redis subscribers, because they could miss messages", "subscribers", len(h.subscribers), "error", failure)
	for s := range h.subscribers {
		if len(s.topics) > 0 {
			h.disconnect(s)
		} else { // its first SUBSCRIBE is waiting, and gets f.err
			delete(h.subscribers, s)
		}
	}
}

func (f *feed) notify() {
	close(f.changed)
	f.changed = make(chan struct{})
}

func (h *hub) receive(f *feed, changes []*client.Change) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	defer f.notify()
	for _, change := range changes {
		switch {
		case h.feed != f:
			return context.Canceled
		case change.Kind == client.ChangeSynced:
			f.synced = true
		case change.Kind == client.ChangeReset && f.synced:
			return kverr.New(kverr.Unavailable, "the nodes no longer have the messages that this gateway lacks")
		case change.Kind == client.ChangeStalled:
			return kverr.New(kverr.Unavailable, "the partition of messages has sent nothing for 10 s")
		case change.Kind == client.ChangePut && f.synced:
			h.deliverParcel(change.Value)
		}
		f.version = max(f.version, change.Version)
	}
	return nil
}

func (h *hub) deliverParcel(value []byte) {
	texts, ok := resp.ParseStrings(resp.Text(value))
	if !ok || len(texts)%2 != 1 {
		h.server.Log.Warn("ignoring a value that holds no Redis messages", "key", messagesKey)
		return
	}
	if p := h.expected[texts[0]]; p != nil {
		h.count(p)
	}
	for i := 1; i < len(texts); i += 2 {
		m := message{texts[i], texts[i+1]}
		for t, receivers := range h.audiences(m.channel) {
			h.deliver(m, t, receivers)
		}
	}
}

// audiences returns the subscribers of a channel, and those of each pattern that matches it.
func (h *hub) audiences(channel string) iter.Seq2[topic, audience] {
	return func(yield func(topic, audience) bool) {
		if a := h.channels[channel]; a != nil && !yield(topic{name: channel}, a) {
			return
		}
		for pattern, a := range h.patterns {
			if command.Match(pattern, channel) && !yield(topic{pattern, true}, a) {
				return
			}
		}
	}
}

func (h *hub) deliver(m message, t topic, receivers audience) {
	push := resp.Push(resp.Bulk("message"), resp.Bulk(m.channel), resp.Bulk(m.text))
	if t.pattern {
		push = resp.Push(resp.Bulk("pmessage"), resp.Bulk(t.name), resp.Bulk(m.channel), resp.Bulk(m.text))
	}
	var encoded [4]*chunk // by protocol
	for s := range receivers {
		if encoded[s.protocol] == nil {
			encoded[s.protocol] = &chunk{data: push.Append(make([]byte, 0, m.bytes()+len(t.name)+32), s.protocol)}
		}
		if s.caller.Read(resp.Bytes(m.channel)) != nil || !s.out.push(encoded[s.protocol]) {
			h.disconnect(s)
		}
	}
}

// receivers returns how many times this gateway would deliver a message.
func (h *hub) receivers(channel string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.receiversLocked(channel)
}

func (h *hub) receiversLocked(channel string) (n int) {
	for _, a := range h.audiences(channel) {
		n += len(a)
	}
	return n
}

// expect makes the hub count the receivers of a parcel when it arrives, if any of its messages has one now.
func (h *hub) expect(p *parcel) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := 1; i < len(p.texts); i += 2 {
		if h.receiversLocked(p.texts[i]) > 0 {
			p.counted, h.expected[p.texts[0]] = make(chan struct{}), p
			return
		}
	}
}

// stopExpecting counts the receivers of a parcel that has not arrived.
func (h *hub) stopExpecting(p *parcel) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p.counts == nil {
		h.count(p)
	}
}

func (h *hub) count(p *parcel) {
	for i := 1; i < len(p.texts); i += 2 {
		p.counts = append(p.counts, h.receiversLocked(p.texts[i]))
	}
	delete(h.expected, p.texts[0])
	close(p.counted)
}
