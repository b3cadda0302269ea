package pubsub

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/output"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Cluster has the calls that a Broker makes. *core.Client implements it.
type Cluster interface {
	Level() (level uint32, known bool)
	Get(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	Head(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error)
	Delete(ctx context.Context, key []byte, options ...client.Option) (client.Result, error)
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error]
	WatchBatches(ctx context.Context, r client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error]
}

// Config is what a Broker needs of its gateway. All fields are required.
type Config struct {
	Cluster       Cluster
	Gateway       string // its ID
	Log           *slog.Logger
	Timeout       time.Duration // of a write that the broker makes
	MaxValueBytes int           // Publish joins messages up to this size
	Dropped       func()        // counts a subscriber that the broker has disconnected
}

// MaxTopics bounds the different channels and patterns that have subscribers at a gateway.
const MaxTopics = 50_000

// Topic is a channel or a pattern.
type Topic struct {
	Name    string
	Pattern bool
}

type audience = map[*Subscriber]struct{}

// Broker publishes messages, and delivers them to the subscribers of this gateway. It is safe for concurrent use.
//
// A subscriber never misses a message silently. If it would, the broker disconnects it, and its client subscribes again.
type Broker struct {
	config    Config
	ctx       context.Context
	publisher publisher
	counts    counts
	running   sync.WaitGroup
	warnings  rate.Sometimes

	mu                 sync.Mutex
	subscribers        audience
	channels, patterns map[string]audience
	messages, setting  *feed     // of the messages and of the setting; nil while there is no subscriber
	selection          Selection // as the feed of the setting has it
	watches            map[scope]*keyWatch
	expected           map[string]*parcel // this gateway's parcels whose receivers must be counted, by ID
}

// New returns a Broker whose calls of the cluster end with ctx. It starts nothing before its first use.
func New(ctx context.Context, config Config) *Broker {
	b := &Broker{
		config: config, ctx: ctx, subscribers: audience{}, channels: map[string]audience{}, patterns: map[string]audience{},
		expected: map[string]*parcel{}, watches: map[scope]*keyWatch{}, warnings: rate.Sometimes{Interval: time.Minute},
	}
	b.publisher.broker, b.publisher.room = b, admission.NewBudget(maxUnpublishedBytes)
	b.counts = counts{broker: b, changed: make(chan struct{}, 1), stop: make(chan struct{})}
	return b
}

// Close waits for the broker's goroutines. All subscribers must have left.
func (b *Broker) Close() {
	close(b.counts.stop)
	b.running.Wait()
}

// Stats has the numbers of one gateway.
type Stats struct {
	Subscribers        int
	Channels, Patterns int // different ones that have subscribers
	Watches            int // keys and prefixes with notifications
}

// Stats returns the present numbers.
func (b *Broker) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	return Stats{Subscribers: len(b.subscribers), Channels: len(b.channels), Patterns: len(b.patterns), Watches: len(b.watches)}
}

func (b *Broker) topicsOf(pattern bool) map[string]audience {
	if pattern {
		return b.patterns
	}
	return b.channels
}

// remove ends all subscriptions of s. The last subscriber ends the feeds.
func (b *Broker) remove(s *Subscriber) {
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

func (b *Broker) add(s *Subscriber, t Topic) {
	topics := b.topicsOf(t.Pattern)
	if topics[t.Name] == nil {
		topics[t.Name] = audience{}
		if w := b.watchOf(t); w != nil {
			w.namesOf(t.Pattern)[t.Name] = struct{}{}
		}
	}
	s.topics[t], topics[t.Name][s] = struct{}{}, struct{}{}
}

func (b *Broker) drop(s *Subscriber, t Topic) {
	topics := b.topicsOf(t.Pattern)
	delete(s.topics, t)
	delete(topics[t.Name], s)
	if len(topics[t.Name]) == 0 {
		delete(topics, t.Name)
		if w := b.watchOf(t); w != nil {
			delete(w.namesOf(t.Pattern), t.Name)
			b.adjust(w)
		}
	}
	b.counts.notify()
}

// disconnect ends a subscriber's connection.
func (b *Broker) disconnect(s *Subscriber) {
	b.config.Dropped()
	b.remove(s)
	s.out.Abort()
}

// disconnectAll follows the failure of a feed that all subscribers need.
func (b *Broker) disconnectAll(err error) {
	b.config.Log.Warn("disconnecting Redis subscribers, because they could miss messages", "subscribers", len(b.subscribers), "error", err)
	for s := range b.subscribers {
		if len(s.topics) > 0 {
			b.disconnect(s)
		} else { // its first SUBSCRIBE is waiting, and gets an error
			b.remove(s)
		}
	}
}

func (b *Broker) receiveParcel(f *feed, change *client.Change) {
	if !f.synced || change.Kind != client.ChangePut { // the present state precedes all subscriptions
		return
	}
	texts, ok := resp.ParseStrings(resp.Text(change.Value))
	if !ok || len(texts)%2 != 1 {
		b.config.Log.Warn("ignoring a value that holds no Redis messages", "key", layout.MessagesKey)
		return
	}
	if p := b.expected[texts[0]]; p != nil {
		b.count(p)
	}
	for i := 1; i < len(texts); i += 2 {
		m := Message{texts[i], texts[i+1]}
		for t := range b.audiences(m.Channel) {
			b.deliver(m, t, nil)
		}
	}
}

// audiences returns the subscribers of a channel, and those of each pattern that matches it.
func (b *Broker) audiences(channel string) iter.Seq2[Topic, audience] {
	return func(yield func(Topic, audience) bool) {
		if a := b.channels[channel]; a != nil && !yield(Topic{Name: channel}, a) {
			return
		}
		for pattern, a := range b.patterns {
			if glob.Match(pattern, channel) && !yield(Topic{pattern, true}, a) {
				return
			}
		}
	}
}

// deliver sends a message to the subscribers of a topic. A notification has the stored key that has changed, and goes only to those
// that may read it. Any other message needs the right to its channel.
func (b *Broker) deliver(m Message, t Topic, changed []byte) {
	key := changed
	if key == nil {
		key = resp.Bytes(m.Channel)
	}
	push := resp.Push(resp.Bulk("message"), resp.Bulk(m.Channel), resp.Bulk(m.Text))
	if t.Pattern {
		push = resp.Push(resp.Bulk("pmessage"), resp.Bulk(t.Name), resp.Bulk(m.Channel), resp.Bulk(m.Text))
	}
	var encoded [4]*output.Chunk // by protocol
	for s := range b.topicsOf(t.Pattern)[t.Name] {
		err := s.caller.Read(key)
		if kverr.CodeOf(err) == kverr.Forbidden && (changed != nil || t.forEvents()) {
			continue // the subscription has needed only the right to some keys
		}
		if encoded[s.protocol] == nil {
			encoded[s.protocol] = output.NewChunk(push.Append(make([]byte, 0, m.Bytes()+len(t.Name)+32), s.protocol))
		}
		if err != nil || !s.out.Push(encoded[s.protocol]) {
			b.disconnect(s)
		}
	}
}

// Receivers returns how many times this gateway would deliver a message.
func (b *Broker) Receivers(channel string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.receiversLocked(channel)
}

func (b *Broker) receiversLocked(channel string) (n int) {
	for _, a := range b.audiences(channel) {
		n += len(a)
	}
	return n
}

// expect makes the broker count the receivers of a parcel when it arrives, if any of its messages has one now.
func (b *Broker) expect(p *parcel) {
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
func (b *Broker) stopExpecting(p *parcel) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.counts == nil {
		b.count(p)
	}
}

func (b *Broker) count(p *parcel) {
	for i := 1; i < len(p.texts); i += 2 {
		p.counts = append(p.counts, b.receiversLocked(p.texts[i]))
	}
	delete(b.expected, p.texts[0])
	close(p.counted)
}
