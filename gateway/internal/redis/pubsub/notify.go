package pubsub

import (
	"context"
	"maps"
	"slices"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Keyspace notifications are no messages: no write publishes or stores them. A gateway watches the keys that its own subscribers
// ask for, and turns each change into an event. So a write costs nothing more, and the writes of all frontends count.
//
// The setting is the value of layout.NotifySettingKey, because a client can set it at one gateway and subscribe at another.

// NotifySettingName is the name of that setting in CONFIG.
const NotifySettingName = "notify-keyspace-events"

// MaxScopes bounds the watches for notifications. Each has a goroutine, and a position for each of its partitions.
const MaxScopes = 4096

// keyWatch serves the topics that have one scope. So the events of a key keep their order across the channels of a database. The
// broker's mutex guards its fields.
type keyWatch struct {
	scope                keyScope
	feed                 *feed // nil while the setting selects no event
	channels, patterns   map[string]struct{}
	pendingSubscriptions int // subscriptions that are not confirmed yet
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
	b.notifyFlags = b.parseStoredFlags(change.Value)
	for _, w := range b.watches {
		b.reconcileWatch(w)
	}
}

// reconcileWatch lets a watch run while it has both subscribers and events.
func (b *Broker) reconcileWatch(w *keyWatch) {
	unused := w.pendingSubscriptions+len(w.channels)+len(w.patterns) == 0
	switch {
	case b.watches[w.scope] != w: // it has failed
	case unused:
		w.feed.stop()
		b.removeWatch(w)
	case !b.notifyFlags.active():
		w.feed.stop()
		w.feed = nil
	case w.feed == nil:
		w.feed = b.startFeed(&feed{
			keys: w.scope.keyRange(), toleratesOffline: true,
			onChange:  func(_ *feed, change *client.Change) { b.notifyKeyChange(w, change) },
			onFailure: func(err error) { b.failWatch(w, err) },
		})
	}
}

func (b *Broker) removeWatch(w *keyWatch) {
	if b.watches[w.scope] == w {
		delete(b.watches, w.scope)
		b.config.WatchMemory.Charge(admission.Caller{}, -core.KeyWatchBytes(w.scope.storedKey))
	}
}

func (b *Broker) failWatch(w *keyWatch, err error) {
	b.config.Log.Warn("disconnecting Redis subscribers, because they could miss keyspace notifications", "error", err)
	b.removeWatch(w)
	for _, pattern := range []bool{false, true} {
		for name := range w.namesOf(pattern) {
			for s := range b.topicsOf(pattern)[name] {
				b.disconnect(s)
			}
		}
	}
}

// notifyKeyChange delivers the notifications of a change to the topics of a watch.
func (b *Broker) notifyKeyChange(w *keyWatch, change *client.Change) {
	stored, e := resp.Text(change.Key), eventOf(change)
	space := dbChannelsOf(stored)
	if space == nil || !b.notifyFlags.hasAny(e.classes) {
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
	if b.notifyFlags.hasAny("K") {
		deliver(Message{space.keyspacePrefix + key, e.name})
	}
	if b.notifyFlags.hasAny("E") {
		deliver(Message{space.keyeventPrefix + e.name, key})
	}
}

// acquireWatches returns the watches that new topics need, once they have begun. The caller must release them, also after an error.
func (b *Broker) acquireWatches(ctx context.Context, s *Subscriber, topics []Topic) (held []*keyWatch, err error) {
	scopes := map[keyScope]struct{}{}
	for _, t := range topics {
		if scope, ok := t.scope(); ok {
			scopes[scope] = struct{}{}
		}
	}
	if len(scopes) == 0 {
		return nil, nil
	}
	if err := b.catchUp(ctx, s.settingFeed); err != nil {
		return nil, err
	}
	if held, err = b.refWatches(scopes); err != nil {
		return nil, err
	}
	b.warnIfEventsDisabled(topics)
	return held, b.awaitWatches(ctx, held)
}

func (b *Broker) refWatches(scopes map[keyScope]struct{}) (held []*keyWatch, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	total, bytes := len(b.watches), 0
	for s := range scopes {
		if b.watches[s] == nil {
			total++
			bytes += core.KeyWatchBytes(s.storedKey)
		}
	}
	if total > MaxScopes {
		return nil, kverr.Newf(kverr.ValueTooLarge, "this gateway has reached its limit of %d keys and prefixes with notifications: subscribe to a shorter prefix", MaxScopes)
	}
	if bytes > 0 && !b.config.WatchMemory.TryHold(admission.Caller{}, bytes) { // subscribers share the watches
		return nil, b.config.WatchMemory.ErrFull
	}
	for s := range scopes {
		if b.watches[s] == nil {
			b.watches[s] = &keyWatch{scope: s, channels: map[string]struct{}{}, patterns: map[string]struct{}{}}
		}
		w := b.watches[s]
		w.pendingSubscriptions++
		b.reconcileWatch(w)
		held = append(held, w)
	}
	return held, nil
}

func (b *Broker) releaseWatches(held []*keyWatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range held {
		w.pendingSubscriptions--
		b.reconcileWatch(w)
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
		if err := b.awaitVersion(ctx, f, 0); err != nil {
			return err
		}
	}
	return nil
}

// warnIfEventsDisabled logs a subscription that waits for notifications in vain. Redis accepts it, so its client cannot tell.
func (b *Broker) warnIfEventsDisabled(topics []Topic) {
	b.mu.Lock()
	selected := b.notifyFlags
	b.mu.Unlock()
	if i := slices.IndexFunc(topics, func(t Topic) bool { return t.isKeyspaceTopic() && !selected.enablesTopic(t) }); i >= 0 {
		b.warningLimiter.Do(func() {
			b.config.Log.Warn("a Redis subscription gets no keyspace notifications: Kring sends only set, del and expired, and only after "+
				"CONFIG SET "+NotifySettingName+" has selected them", "channel", topics[i].Name, "setting", string(selected))
		})
	}
}

// parseStoredFlags parses the value of layout.NotifySettingKey. A REST client can store anything.
func (b *Broker) parseStoredFlags(value []byte) NotifyFlags {
	selected, ok := ParseNotifyFlags(string(value))
	if !ok {
		b.config.Log.Warn("ignoring an invalid setting of keyspace notifications: replace it with CONFIG SET", "key", layout.NotifySettingKey)
		return ""
	}
	return selected
}

// ReadSetting returns the stored flags.
func (b *Broker) ReadSetting(ctx context.Context) (NotifyFlags, error) {
	value, err := b.config.Cluster.Get(ctx, []byte(layout.NotifySettingKey))
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		return "", err
	}
	return b.parseStoredFlags(value.Value), nil
}

// AwaitSetting waits until the stored setting holds for the subscribers of this gateway.
func (b *Broker) AwaitSetting(ctx context.Context) error {
	b.mu.Lock()
	f := b.settingFeed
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
