package pubsub

import (
	"context"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/output"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// Output is the socket of a subscriber. *output.Queue implements it.
type Output interface {
	Send(data []byte) (kept bool)
	Push(message *output.Chunk) (keepsUp bool)
	Abort()
}

// Caller has the present rights of a subscriber. *core.Caller implements it.
type Caller interface {
	CheckToken() error // nil while the token is valid
	CheckRead(key []byte) error
}

// Memory counts the bytes of a connection's subscriptions. Only the methods of its Subscriber call it.
type Memory interface {
	Reserve(bytes int) error
	Release(bytes int)
}

// Subscriber is a connection with subscriptions. Only the connection's goroutine may call its methods, except for Count.
type Subscriber struct {
	broker        *Broker
	out           Output
	memory        Memory
	reservedBytes int // taken from memory
	// The broker's feeds when the subscriber joined. They never change.
	messageFeed, settingFeed *feed

	// Guarded by the broker's mutex.
	caller   Caller
	protocol int
	topics   map[Topic]struct{}
}

// NewSubscriber returns a subscriber without topics, which must call Close. The first one starts the feeds.
func (b *Broker) NewSubscriber(out Output, memory Memory, caller Caller, protocol int) *Subscriber {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.messageFeed == nil {
		b.messageFeed = b.startFeed(&feed{keys: keyRangeWithValues(layout.MessagesKey), withInitialState: true, onChange: b.receiveBatch, onFailure: b.disconnectAll})
		b.settingFeed = b.startFeed(&feed{keys: keyRangeWithValues(layout.NotifySettingKey), withInitialState: true, onChange: b.receiveSetting, onFailure: b.disconnectAll})
		b.countReporter.startOnce.Do(func() { b.running.Go(b.countReporter.run) })
	}
	s := &Subscriber{
		broker: b, out: out, memory: memory, messageFeed: b.messageFeed, settingFeed: b.settingFeed,
		caller: caller, protocol: protocol, topics: map[Topic]struct{}{},
	}
	b.subscribers[s] = struct{}{}
	return s
}

// Update says that the connection has another caller or protocol. s may be nil.
func (s *Subscriber) Update(caller Caller, protocol int) {
	if s != nil {
		s.broker.mu.Lock()
		defer s.broker.mu.Unlock()
		s.caller, s.protocol = caller, protocol
	}
}

// Close ends all subscriptions, and releases their memory. s may be nil.
func (s *Subscriber) Close() {
	if s == nil {
		return
	}
	s.broker.mu.Lock()
	s.broker.removeSubscriber(s)
	s.broker.mu.Unlock()
	s.memory.Release(s.reservedBytes)
	s.reservedBytes = 0
}

// Idle reports whether the client has ended all its subscriptions, or has made none.
func (s *Subscriber) Idle() bool { return s.reservedBytes == 0 }

// Count returns the numbers of the subscriptions. s may be nil.
func (s *Subscriber) Count() (channels, patterns int) {
	if s == nil {
		return 0, 0
	}
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	for t := range s.topics {
		if t.IsPattern {
			patterns++
		}
	}
	return len(s.topics) - patterns, patterns
}

// CatchUp waits until the subscriber's output has the messages that were published before the call.
func (s *Subscriber) CatchUp(ctx context.Context) error { return s.broker.catchUp(ctx, s.messageFeed) }

// Subscribe adds topics, and sends their confirmations with the name of the command. After an error, it has added none. The caller
// checks the topics first.
func (s *Subscriber) Subscribe(ctx context.Context, name string, topics []Topic) error {
	held, err := s.broker.acquireWatches(ctx, s, topics)
	defer s.broker.releaseWatches(held)
	if err != nil {
		return err
	}
	if err := s.CatchUp(ctx); err != nil {
		return err
	}
	return s.addTopics(name, topics, held)
}

// bytes returns the memory of one subscription.
func (t Topic) bytes() int { return len(t.Name) + 384 }

// Check returns an error unless the caller may subscribe to the topic. A channel needs the right to the key of that name. For
// notifications, the right to one of their keys is enough.
func (t Topic) Check(rights *access.Holder) error {
	if len(t.Name) > ring.MaxKeyBytes {
		return kverr.Newf(kverr.ValueTooLarge, "the channel or pattern has %d bytes: give at most %d", len(t.Name), ring.MaxKeyBytes)
	}
	err := rights.Read(resp.Bytes(t.Name))
	if t.IsPattern {
		err = rights.List([]byte(t.literalPrefix()), nil, nil)
	}
	if err != nil && t.isKeyspaceTopic() {
		keys, _ := t.scope()
		return keys.checkReadable(rights)
	}
	return err
}

// addTopics subscribes and confirms under the broker's mutex. So no message precedes its confirmation, and none is missed after it.
func (s *Subscriber) addTopics(name string, topics []Topic, held []*keyWatch) error {
	b := s.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, joined := b.subscribers[s]; !joined || slices.ContainsFunc(held, func(w *keyWatch) bool { return b.watches[w.scope] != w }) {
		return kverr.New(kverr.Unavailable, "the gateway has stopped receiving messages: subscribe again")
	}
	bytes, added := 0, 0
	for _, t := range topics {
		bytes += t.bytes()
		if b.topicsOf(t.IsPattern)[t.Name] == nil {
			added++
		}
	}
	if len(b.channels)+len(b.patterns)+added > MaxTopics {
		return kverr.Newf(kverr.ValueTooLarge, "this gateway has reached its limit of %d subscribed channels and patterns: use fewer, or another gateway", MaxTopics)
	}
	if err := s.memory.Reserve(bytes); err != nil {
		return err
	}
	var confirmations []byte
	for _, t := range topics {
		if _, known := s.topics[t]; known {
			s.memory.Release(t.bytes())
		} else {
			s.reservedBytes += t.bytes()
		}
		b.addSubscription(s, t)
		confirmations = s.confirmation(name, resp.Bulk(t.Name)).Append(confirmations, s.protocol)
	}
	s.out.Send(confirmations)
	b.countReporter.notify()
	return nil
}

// Unsubscribe drops topics, and sends their confirmations with the name of the command. Without topics, it drops all channels, or for
// PUNSUBSCRIBE all patterns.
func (s *Subscriber) Unsubscribe(name string, topics []Topic) {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	if len(topics) == 0 {
		for t := range s.topics {
			if t.IsPattern == (name[0] == 'p') {
				topics = append(topics, t)
			}
		}
		slices.SortFunc(topics, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	}
	var confirmations []byte
	for _, t := range topics {
		if _, known := s.topics[t]; known {
			s.broker.removeSubscription(s, t)
			s.memory.Release(t.bytes())
			s.reservedBytes -= t.bytes()
		}
		confirmations = s.confirmation(name, resp.Bulk(t.Name)).Append(confirmations, s.protocol)
	}
	if len(topics) == 0 {
		confirmations = s.confirmation(name, resp.Null).Append(nil, s.protocol)
	}
	s.out.Send(confirmations)
}

// UnsubscribeNone is Unsubscribe for a connection that has no Subscriber. It only sends the confirmations.
func (b *Broker) UnsubscribeNone(out Output, protocol int, name string, topics []Topic) {
	(&Subscriber{broker: b, out: out, protocol: protocol}).Unsubscribe(name, topics)
}

// confirmation returns the answer of a command for one topic. The caller holds the broker's mutex.
func (s *Subscriber) confirmation(name string, topic resp.Value) resp.Value {
	return resp.Push(resp.Bulk(name), topic, resp.Int(len(s.topics)))
}
