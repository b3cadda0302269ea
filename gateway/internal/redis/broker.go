package redis

import (
	"iter"
	"sync"
	"time"

	"golang.org/x/time/rate"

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

// subscriber is a connection with subscriptions. The broker's mutex guards its fields.
type subscriber struct {
	out      *output
	caller   *core.Caller
	protocol int
	topics   map[topic]struct{}
	// The broker's feeds when the subscriber joined. They never change.
	messages, setting *feed
}

type audience = map[*subscriber]struct{}

// broker delivers messages to the subscribers of this gateway.
//
// A subscriber never misses a message silently. If it would, the broker disconnects it, and its client subscribes again.
type broker struct {
	server   *Server
	counts   counts
	running  sync.WaitGroup
	warnings rate.Sometimes

	mu                 sync.Mutex
	subscribers        audience
	channels, patterns map[string]audience
	messages, setting  *feed     // of messagesKey and settingKey; nil while there is no subscriber
	selection          selection // as the feed of the setting has it
	watches            map[scope]*keyWatch
	expected           map[string]*parcel // this gateway's parcels whose receivers must be counted, by ID
}

func newBroker(s *Server) *broker {
	b := &broker{
		server: s, subscribers: audience{}, channels: map[string]audience{}, patterns: map[string]audience{}, expected: map[string]*parcel{},
		watches: map[scope]*keyWatch{}, warnings: rate.Sometimes{Interval: time.Minute},
	}
	b.counts = counts{broker: b, changed: make(chan struct{}, 1), stop: make(chan struct{})}
	return b
}

// close waits for the broker's goroutines. All connections have ended before.
func (b *broker) close() {
	close(b.counts.stop)
	b.running.Wait()
}

func (b *broker) size() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.subscribers)
}

// countNames returns the numbers of the different channels and patterns that have subscribers.
func (b *broker) countNames() (channels, patterns int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.channels), len(b.patterns)
}

// countTopics returns the numbers of the subscriptions of s, which may be nil.
func (b *broker) countTopics(s *subscriber) (channels, patterns int) {
	if s == nil {
		return 0, 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for t := range s.topics {
		if t.pattern {
			patterns++
		}
	}
	return len(s.topics) - patterns, patterns
}

func (b *broker) topicsOf(pattern bool) map[string]audience {
	if pattern {
		return b.patterns
	}
	return b.channels
}

// join returns a subscriber without topics. The first one starts the feeds.
func (b *broker) join(c *conn) *subscriber {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.messages == nil {
		b.messages = b.start(&feed{keys: valuesOf(messagesKey), initial: true, receive: b.receiveParcel, fail: b.disconnectAll})
		b.setting = b.start(&feed{keys: valuesOf(settingKey), initial: true, receive: b.receiveSetting, fail: b.disconnectAll})
		b.counts.started.Do(func() { b.running.Go(b.counts.run) })
	}
	s := &subscriber{out: c.out, caller: c.caller, protocol: c.protocol, topics: map[topic]struct{}{}, messages: b.messages, setting: b.setting}
	b.subscribers[s] = struct{}{}
	return s
}

// update tells the broker that a connection has another caller or protocol.
func (b *broker) update(c *conn) {
	if c.subscriber != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		c.subscriber.caller, c.subscriber.protocol = c.caller, c.protocol
	}
}

// leave ends all subscriptions of s, which may be nil. The last subscriber ends the feeds.
func (b *broker) leave(s *subscriber) {
	if s != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.remove(s)
	}
}

func (b *broker) remove(s *subscriber) {
	for t := range s.topics {
		b.drop(s, t)
	}
	delete(b.subscribers, s)
	if len(b.subscribers) == 0 {
		b.messages.stop()
		b.setting.stop()
		b.messages, b.setting, b.selection = nil, nil, ""
	}
}

func (b *broker) add(s *subscriber, t topic) {
	topics := b.topicsOf(t.pattern)
	if topics[t.name] == nil {
		topics[t.name] = audience{}
		if w := b.watchOf(t); w != nil {
			w.namesOf(t.pattern)[t.name] = struct{}{}
		}
	}
	s.topics[t], topics[t.name][s] = struct{}{}, struct{}{}
}

func (b *broker) drop(s *subscriber, t topic) {
	topics := b.topicsOf(t.pattern)
	delete(s.topics, t)
	delete(topics[t.name], s)
	if len(topics[t.name]) == 0 {
		delete(topics, t.name)
		if w := b.watchOf(t); w != nil {
			delete(w.namesOf(t.pattern), t.name)
			b.adjust(w)
		}
	}
	b.counts.notify()
}

// disconnect ends a subscriber's connection.
func (b *broker) disconnect(s *subscriber) {
	b.server.metrics.dropped.Inc()
	b.remove(s)
	s.out.abort()
}

// disconnectAll follows the failure of a feed that all subscribers need.
func (b *broker) disconnectAll(err error) {
	b.server.Log.Warn("disconnecting Redis subscribers, because they could miss messages", "subscribers", len(b.subscribers), "error", err)
	for s := range b.subscribers {
		if len(s.topics) > 0 {
			b.disconnect(s)
		} else { // its first SUBSCRIBE is waiting, and gets an error
			b.remove(s)
		}
	}
}

func (b *broker) receiveParcel(f *feed, change *client.Change) {
	if !f.synced || change.Kind != client.ChangePut { // the present state precedes all subscriptions
		return
	}
	texts, ok := resp.ParseStrings(resp.Text(change.Value))
	if !ok || len(texts)%2 != 1 {
		b.server.Log.Warn("ignoring a value that holds no Redis messages", "key", messagesKey)
		return
	}
	if p := b.expected[texts[0]]; p != nil {
		b.count(p)
	}
	for i := 1; i < len(texts); i += 2 {
		m := message{texts[i], texts[i+1]}
		for t := range b.audiences(m.channel) {
			b.deliver(m, t, nil)
		}
	}
}

// audiences returns the subscribers of a channel, and those of each pattern that matches it.
func (b *broker) audiences(channel string) iter.Seq2[topic, audience] {
	return func(yield func(topic, audience) bool) {
		if a := b.channels[channel]; a != nil && !yield(topic{name: channel}, a) {
			return
		}
		for pattern, a := range b.patterns {
			if command.Match(pattern, channel) && !yield(topic{pattern, true}, a) {
				return
			}
		}
	}
}

// deliver sends a message to the subscribers of a topic. A notification has the stored key that has changed, and goes only to those
// that may read it. Any other message needs the right to its channel.
func (b *broker) deliver(m message, t topic, changed []byte) {
	key := changed
	if key == nil {
		key = resp.Bytes(m.channel)
	}
	push := resp.Push(resp.Bulk("message"), resp.Bulk(m.channel), resp.Bulk(m.text))
	if t.pattern {
		push = resp.Push(resp.Bulk("pmessage"), resp.Bulk(t.name), resp.Bulk(m.channel), resp.Bulk(m.text))
	}
	var encoded [4]*chunk // by protocol
	for s := range b.topicsOf(t.pattern)[t.name] {
		err := s.caller.Read(key)
		if kverr.CodeOf(err) == kverr.Forbidden && (changed != nil || t.forEvents()) {
			continue // the subscription has needed only the right to some keys
		}
		if encoded[s.protocol] == nil {
			encoded[s.protocol] = &chunk{data: push.Append(make([]byte, 0, m.bytes()+len(t.name)+32), s.protocol)}
		}
		if err != nil || !s.out.push(encoded[s.protocol]) {
			b.disconnect(s)
		}
	}
}

// receivers returns how many times this gateway would deliver a message.
func (b *broker) receivers(channel string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.receiversLocked(channel)
}

func (b *broker) receiversLocked(channel string) (n int) {
	for _, a := range b.audiences(channel) {
		n += len(a)
	}
	return n
}

// expect makes the broker count the receivers of a parcel when it arrives, if any of its messages has one now.
func (b *broker) expect(p *parcel) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := 1; i < len(p.texts); i += 2 {
		if b.receiversLocked(p.texts[i]) > 0 {
			p.counted, b.expected[p.texts[0]] = make(chan struct{}), p
			return
		}
	}
}

// stopExpecting counts the receivers of a parcel that has not arrived.
func (b *broker) stopExpecting(p *parcel) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.counts == nil {
		b.count(p)
	}
}

func (b *broker) count(p *parcel) {
	for i := 1; i < len(p.texts); i += 2 {
		p.counts = append(p.counts, b.receiversLocked(p.texts[i]))
	}
	delete(b.expected, p.texts[0])
	close(p.counted)
}
