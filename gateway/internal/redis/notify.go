package redis

import (
	"context"
	"maps"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// Keyspace notifications are no messages: nobody publishes or stores them. A gateway watches the keys that its own subscribers
// ask for, and turns each change into an event. So a write costs nothing more, and the writes of all doors count.
//
// The setting is the value of settingKey, because a client can set it at one gateway and subscribe at another.

const settingName = "notify-keyspace-events"

// maxScopes bounds the watches for notifications. Each has a goroutine, and a position for each of its partitions.
const maxScopes = 4096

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
func (b *broker) watchOf(t topic) *keyWatch {
	if s, ok := t.scope(); ok {
		return b.watches[s]
	}
	return nil
}

// receiveSetting starts or stops the watches after a change of the setting.
func (b *broker) receiveSetting(_ *feed, change *client.Change) {
	b.selection = b.server.storedSelection(change.Value)
	for _, w := range b.watches {
		b.adjust(w)
	}
}

// adjust lets a watch run while it has both subscribers and events.
func (b *broker) adjust(w *keyWatch) {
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

func (b *broker) failWatch(w *keyWatch, err error) {
	b.server.Log.Warn("disconnecting Redis subscribers, because they could miss keyspace notifications", "prefix", w.scope.stored, "error", err)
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
func (b *broker) announce(w *keyWatch, change *client.Change) {
	stored, e := resp.Text(change.Key), eventOf(change)
	space := spaceOf(stored)
	if space == nil || !b.selection.hasAny(e.classes) {
		return
	}
	deliver := func(m message) {
		if _, ok := w.channels[m.channel]; ok {
			b.deliver(m, topic{name: m.channel}, change.Key)
		}
		for pattern := range w.patterns {
			if command.Match(pattern, m.channel) {
				b.deliver(m, topic{pattern, true}, change.Key)
			}
		}
	}
	key := stored[len(space.db):]
	if b.selection.hasAny("K") {
		deliver(message{space.keyspace + key, e.name})
	}
	if b.selection.hasAny("E") {
		deliver(message{space.keyevent + e.name, key})
	}
}

// holdWatches returns the watches that new topics need, once they have begun. The caller must release them, also after an error.
func (b *broker) holdWatches(ctx context.Context, s *subscriber, topics []topic) (held []*keyWatch, err error) {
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

func (b *broker) hold(scopes map[scope]struct{}) (held []*keyWatch, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	total := len(b.watches)
	for s := range scopes {
		if b.watches[s] == nil {
			total++
		}
	}
	if total > maxScopes {
		return nil, limitf("this gateway has reached its limit of %d keys and prefixes with notifications: subscribe to a shorter prefix", maxScopes)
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

func (b *broker) release(held []*keyWatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range held {
		w.holders--
		b.adjust(w)
	}
}

// awaitWatches waits until the watches that run have begun.
func (b *broker) awaitWatches(ctx context.Context, watches []*keyWatch) error {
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
func (b *broker) warnOfSilence(topics []topic) {
	b.mu.Lock()
	selected := b.selection
	b.mu.Unlock()
	if i := slices.IndexFunc(topics, func(t topic) bool { return t.forEvents() && !selected.serves(t) }); i >= 0 {
		b.warnings.Do(func() {
			b.server.Log.Warn("a Redis subscription gets no keyspace notifications: Kring sends only set, del and expired, and only after "+
				"CONFIG SET "+settingName+" has selected them", "channel", topics[i].name, "setting", string(selected))
		})
	}
}

// storedSelection parses the value of settingKey. A REST client can store anything.
func (s *Server) storedSelection(value []byte) selection {
	selected, ok := parseSelection(string(value))
	if !ok {
		s.Log.Warn("ignoring an invalid setting of keyspace notifications: replace it with CONFIG SET", "key", settingKey)
		return ""
	}
	return selected
}

func (s *Server) readSelection(ctx context.Context) (selection, error) {
	if level, known := s.Client.Level(); known && level < ring.NotificationLevel {
		return "", nil
	}
	value, err := s.Client.Get(ctx, []byte(settingKey))
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		return "", ofRead(err)
	}
	return s.storedSelection(value.Value), nil
}

// selectEvents is CONFIG SET of the setting. Applications send it at each start, so any token may set the present value.
func (c *conn) selectEvents(call *call, text string) resp.Value {
	selected, ok := parseSelection(text)
	switch {
	case !ok:
		return resp.Errorf("ERR CONFIG SET failed (possibly related to argument '%s') - Invalid event class character. Use 'Ag$lshzxeKEtmdn'.", settingName)
	case selected.hasAny(unknownClasses):
		return answerOf(limitf("Kring sends no events for misses and new keys: leave out the letters m and n"))
	}
	ctx, cancel := c.command()
	defer cancel()
	switch present, err := c.readSelection(ctx); {
	case err != nil:
		return answerOf(err)
	case present == selected:
		return resp.OK
	case call.rights.Admin() != nil:
		return answerOf(c.explain(call.rights.Admin()))
	case c.level() < ring.NotificationLevel:
		return answerOf(limitf("keyspace notifications need cluster level %d, and this cluster has level %d: once all members run this "+
			"release, run 'kring level raise'", ring.NotificationLevel, c.level()))
	}
	if _, err := c.Client.Put(ctx, []byte(settingKey), []byte(selected), client.NoDefaultTTL()); err != nil {
		return answerOf(err)
	}
	c.Log.Info("a Redis client has changed the setting "+settingName, "audit", true, "by", c.caller.Name(), "value", string(selected))
	if err := c.broker.awaitSetting(ctx); err != nil { // a watch that cannot begin disconnects its subscribers
		c.Log.Debug("the setting of keyspace notifications is stored, and not in force yet", "error", err)
	}
	return resp.OK
}

// awaitSetting waits until the stored setting holds for the subscribers of this gateway.
func (b *broker) awaitSetting(ctx context.Context) error {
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
