package pubsub

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/kringdb/kring/gateway/internal/core"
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
	GatewayID     string
	Log           *slog.Logger
	Timeout       time.Duration // bounds a write that the broker makes
	MaxValueBytes int           // Publish joins messages up to this size
	WatchMemory   *core.Budget  // has the watches for notifications
	OnDisconnect  func()        // counts a subscriber that the broker has disconnected
}

// MaxTopics bounds the different channels and patterns that have subscribers at a gateway.
const MaxTopics = 50_000

// Topic is a channel or a pattern.
type Topic struct {
	Name      string
	IsPattern bool
}

type subscriberSet = map[*Subscriber]struct{}

// Broker publishes messages, and delivers them to the subscribers of this gateway. It is safe for concurrent use.
//
// A subscriber never misses a message silently. If it would, the broker disconnects it, and its client subscribes again.
type Broker struct {
	config         Config
	ctx            context.Context
	publisher      publisher
	countReporter  countReporter
	running        sync.WaitGroup
	warningLimiter rate.Sometimes

	mu                       sync.Mutex
	subscribers              subscriberSet
	channels, patterns       map[string]subscriberSet
	messageFeed, settingFeed *feed       // nil while there is no subscriber
	notifyFlags              NotifyFlags // the last value from settingFeed
	watches                  map[keyScope]*keyWatch
	awaitedBatches           map[string]*messageBatch // this gateway's batches whose receivers must be counted, by ID
}

// New returns a Broker whose calls of the cluster end with ctx. It starts nothing before its first use.
func New(ctx context.Context, config Config) *Broker {
	b := &Broker{
		config: config, ctx: ctx, subscribers: subscriberSet{}, channels: map[string]subscriberSet{}, patterns: map[string]subscriberSet{},
		awaitedBatches: map[string]*messageBatch{}, watches: map[keyScope]*keyWatch{}, warningLimiter: rate.Sometimes{Interval: time.Minute},
	}
	b.publisher.broker, b.publisher.queueBudget = b, admission.NewBudget(maxUnpublishedBytes)
	b.countReporter = countReporter{broker: b, changed: make(chan struct{}, 1), stop: make(chan struct{})}
	return b
}

// Close waits for the broker's goroutines. All subscribers must have left.
func (b *Broker) Close() {
	close(b.countReporter.stop)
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

func (b *Broker) topicsOf(pattern bool) map[string]subscriberSet {
	if pattern {
		return b.patterns
	}
	return b.channels
}

// removeSubscriber ends all subscriptions of s. The last subscriber ends the feeds.
func (b *Broker) removeSubscriber(s *Subscriber) {
	for t := range s.topics {
		b.removeSubscription(s, t)
	}
	delete(b.subscribers, s)
	if len(b.subscribers) == 0 {
		b.messageFeed.stop()
		b.settingFeed.stop()
		b.messageFeed, b.settingFeed, b.notifyFlags = nil, nil, ""
	}
}

func (b *Broker) addSubscription(s *Subscriber, t Topic) {
	topics := b.topicsOf(t.IsPattern)
	if topics[t.Name] == nil {
		topics[t.Name] = subscriberSet{}
		if w := b.watchOf(t); w != nil {
			w.namesOf(t.IsPattern)[t.Name] = struct{}{}
		}
	}
	s.topics[t], topics[t.Name][s] = struct{}{}, struct{}{}
}

func (b *Broker) removeSubscription(s *Subscriber, t Topic) {
	topics := b.topicsOf(t.IsPattern)
	delete(s.topics, t)
	delete(topics[t.Name], s)
	if len(topics[t.Name]) == 0 {
		delete(topics, t.Name)
		if w := b.watchOf(t); w != nil {
			delete(w.namesOf(t.IsPattern), t.Name)
			b.reconcileWatch(w)
		}
	}
	b.countReporter.notify()
}

// disconnect ends a subscriber's connection.
func (b *Broker) disconnect(s *Subscriber) {
	b.config.OnDisconnect()
	b.removeSubscriber(s)
	s.out.Abort()
}

// disconnectAll follows the failure of a feed that all subscribers need.
func (b *Broker) disconnectAll(err error) {
	b.config.Log.Warn("disconnecting Redis subscribers, because they could miss messages", "subscribers", len(b.subscribers), "error", err)
	for s := range b.subscribers {
		if len(s.topics) > 0 {
			b.disconnect(s)
		} else { // its first SUBSCRIBE is waiting, and gets an error
			b.removeSubscriber(s)
		}
	}
}

func (b *Broker) receiveBatch(f *feed, change *client.Change) {
	if !f.synced || change.Kind != client.ChangePut { // the present state precedes all subscriptions
		return
	}
	texts, ok := resp.ParseStrings(resp.Text(change.Value))
	if !ok || len(texts)%2 != 1 {
		b.config.Log.Warn("ignoring a value that holds no Redis messages", "key", layout.MessagesKey)
		return
	}
	if p := b.awaitedBatches[texts[0]]; p != nil {
		b.countBatchReceivers(p)
	}
	for i := 1; i < len(texts); i += 2 {
		m := Message{texts[i], texts[i+1]}
		for t := range b.matchingSubscribers(m.Channel) {
			b.deliver(m, t, nil)
		}
	}
}

// matchingSubscribers returns the subscribers of a channel, and those of each pattern that matches it.
func (b *Broker) matchingSubscribers(channel string) iter.Seq2[Topic, subscriberSet] {
	return func(yield func(Topic, subscriberSet) bool) {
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
	if t.IsPattern {
		push = resp.Push(resp.Bulk("pmessage"), resp.Bulk(t.Name), resp.Bulk(m.Channel), resp.Bulk(m.Text))
	}
	var encoded [4]*output.Chunk // indexed by protocol
	for s := range b.topicsOf(t.IsPattern)[t.Name] {
		err := s.caller.CheckRead(key)
		if kverr.CodeOf(err) == kverr.Forbidden && (changed != nil || t.isKeyspaceTopic()) {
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

// ReceiverCount returns how many times this gateway would deliver a message.
func (b *Broker) ReceiverCount(channel string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.receiverCountLocked(channel)
}

func (b *Broker) receiverCountLocked(channel string) (n int) {
	for _, a := range b.matchingSubscribers(channel) {
		n += len(a)
	}
	return n
}

// trackBatch makes the broker count the receivers of a batch when it arrives, if any of its messages has one now.
func (b *Broker) trackBatch(p *messageBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := 1; i < len(p.texts); i += 2 {
		if b.receiverCountLocked(p.texts[i]) > 0 {
			p.countsReady, b.awaitedBatches[p.texts[0]] = make(chan struct{}), p
			return
		}
	}
}

// untrackBatch counts the receivers of a batch that has not arrived.
func (b *Broker) untrackBatch(p *messageBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.receiverCounts == nil {
		b.countBatchReceivers(p)
	}
}

func (b *Broker) countBatchReceivers(p *messageBatch) {
	for i := 1; i < len(p.texts); i += 2 {
		p.receiverCounts = append(p.receiverCounts, b.receiverCountLocked(p.texts[i]))
	}
	delete(b.awaitedBatches, p.texts[0])
	close(p.countsReady)
}
