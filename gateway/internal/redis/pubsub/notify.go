package pubsub

import (
	"context"
	"maps"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// Keyspace notifications are no messages: no write publishes or stores them. A gateway watches the keys that its own subscribers
// ask for, and turns each change into an event. So a write costs nothing more, and the writes of all doors count.
//
// The setting is the value of layout.SettingKey, because a client can set it at one gateway and subscribe at another.

// SettingName is the name of that setting in CONFIG.
const SettingName = "notify-keyspace-events"

// MaxScopes bounds the watches for notifications. Each has a goroutine, and a position for each of its partitions.
const MaxScopes = 4096

// keyWatch serves the topics that have one scope. So the events of a key keep their order across the channels of a database. The
// broker's mutex guards its fields.
type keyWatch struct {
	scope              scope
	feed               *feed // nil while the setting selects no event
	channels, patterns map[string]struct{}
	holders            int // subscriptions that are not confirmed yet
}

func (w *keyWatch) namesOf(pattern bool) map[string]struct{} {
	if pattern {
		return w.patterns
	}
	return w.channels
}

// watchOf returns the watch of a topic's scope, or nil.
func (b *Broker) watchOf(t Topic) *keyWatch {
	if s, ok := t.scope(); ok {
		return b.watches[s]
	}
	return nil
}

// receiveSetting starts or stops the watches after a change of the setting.
func (b *Broker) receiveSetting(_ *feed, change *client.Change) {
	b.selection = b.storedSelection(change.Value)
	for _, w := range b.watches {
		b.adjust(w)
	}
}

// adjust lets a watch run while it has both subscribers and events.
func (b *Broker) adjust(w *keyWatch) {
	unused := w.holders+len(w.channels)+len(w.patterns) == 0
	switch {
	case b.watches[w.scope] != w: // it has failed
	case unused:
		w.feed.stop()
		delete(b.watches, w.scope)
	case !b.selection.active():
		w.feed.stop()
		w.feed = nil
	case w.feed == nil:
		w.feed = b.start(&feed{
			keys: w.scope.keys(), patient: true,
			receive: func(_ *feed, change *client.Change) { b.announce(w, change) },
			fail:    func(err error) { b.failWatch(w, err) },
		})
	}
}

func (b *Broker) failWatch(w *keyWatch, err error) {
	b.config.Log.Warn("disconnecting Redis subscribers, because they could miss keyspace notifications", "prefix", w.scope.stored, "error", err)
	delete(b.watches, w.scope)
	for _, pattern := range []bool{false, true} {
		for name := range w.namesOf(pattern) {
			for s := range b.topicsOf(pattern)[name] {
				b.disconnect(s)
			}
		}
	}
}

// announce delivers the notifications of a change to the topics of a watch.
func (b *Broker) announce(w *keyWatch, change *client.Change) {
	stored, e := resp.Text(change.Key), eventOf(change)
	space := spaceOf(stored)
	if space == nil || !b.selection.hasAny(e.classes) {
		return
	}
	deliver := func(m Message) {
		if _, ok := w.channels[m.Channel]; ok {
			b.deliver(m, Topic{Name: m.Channel}, change.Key)
		}
		for pattern := range w.patterns {
			if glob.Match(pattern, m.Channel) {
				b.deliver(m, Topic{pattern, true}, change.Key)
			}
		}
	}
	key := stored[len(space.db):]
	if b.selection.hasAny("K") {
		deliver(Message{space.keyspace + key, e.name})
	}
	if b.selection.hasAny("E") {
		deliver(Message{space.keyevent + e.name, key})
	}
}

// holdWatches returns the watches that new topics need, once they have begun. The caller must release them, also after an error.
func (b *Broker) holdWatches(ctx context.Context, s *Subscriber, topics []Topic) (held []*keyWatch, err error) {
	scopes := map[scope]struct{}{}
	for _, t := range topics {
		if scope, ok := t.scope(); ok {
			scopes[scope] = struct{}{}
		}
	}
	if len(scopes) == 0 {
		return nil, nil
	}
	if err := b.catchUp(ctx, s.setting); err != nil {
		return nil, err
	}
	if held, err = b.hold(scopes); err != nil {
		return nil, err
	}
	b.warnOfSilence(topics)
	return held, b.awaitWatches(ctx, held)
}

func (b *Broker) hold(scopes map[scope]struct{}) (held []*keyWatch, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	total := len(b.watches)
	for s := range scopes {
		if b.watches[s] == nil {
			total++
		}
	}
	if total > MaxScopes {
		return nil, kverr.Newf(kverr.ValueTooLarge, "this gateway has reached its limit of %d keys and prefixes with notifications: subscribe to a shorter prefix", MaxScopes)
	}
	for s := range scopes {
		if b.watches[s] == nil {
			b.watches[s] = &keyWatch{scope: s, channels: map[string]struct{}{}, patterns: map[string]struct{}{}}
		}
		w := b.watches[s]
		w.holders++
		b.adjust(w)
		held = append(held, w)
	}
	return held, nil
}

func (b *Broker) release(held []*keyWatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range held {
		w.holders--
		b.adjust(w)
	}
}

// awaitWatches waits until the watches that run have begun.
func (b *Broker) awaitWatches(ctx context.Context, watches []*keyWatch) error {
	for _, w := range watches {
		b.mu.Lock()
		f := w.feed
		b.mu.Unlock()
		if f == nil {
			continue
		}
		if err := b.await(ctx, f, 0); err != nil {
			return err
		}
	}
	return nil
}

// warnOfSilence logs a subscription that waits for notifications in vain. Redis accepts it, so its client cannot tell.
func (b *Broker) warnOfSilence(topics []Topic) {
	b.mu.Lock()
	selected := b.selection
	b.mu.Unlock()
	if i := slices.IndexFunc(topics, func(t Topic) bool { return t.forEvents() && !selected.serves(t) }); i >= 0 {
		b.warnings.Do(func() {
			b.config.Log.Warn("a Redis subscription gets no keyspace notifications: Kring sends only set, del and expired, and only after "+
				"CONFIG SET "+SettingName+" has selected them", "channel", topics[i].Name, "setting", string(selected))
		})
	}
}

// storedSelection parses the value of layout.SettingKey. A REST client can store anything.
func (b *Broker) storedSelection(value []byte) Selection {
	selected, ok := ParseSelection(string(value))
	if !ok {
		b.config.Log.Warn("ignoring an invalid setting of keyspace notifications: replace it with CONFIG SET", "key", layout.SettingKey)
		return ""
	}
	return selected
}

// ReadSetting returns the stored selection.
func (b *Broker) ReadSetting(ctx context.Context) (Selection, error) {
	if level, known := b.config.Cluster.Level(); known && level < ring.NotificationLevel {
		return "", nil
	}
	value, err := b.config.Cluster.Get(ctx, []byte(layout.SettingKey))
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		return "", err
	}
	return b.storedSelection(value.Value), nil
}

// AwaitSetting waits until the stored setting holds for the subscribers of this gateway.
func (b *Broker) AwaitSetting(ctx context.Context) error {
	b.mu.Lock()
	f := b.setting
	b.mu.Unlock()
	if f == nil {
		return nil
	}
	if err := b.catchUp(ctx, f); err != nil {
		return err
	}
	b.mu.Lock()
	watches := slices.Collect(maps.Values(b.watches))
	b.mu.Unlock()
	return b.awaitWatches(ctx, watches)
}
