package pubsub

import (
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// This file has the names of keyspace notifications: the letters of their setting, their events, and their channels.

// NotifyFlags is a value of the setting notify-keyspace-events, in the form that Redis prints.
type NotifyFlags string

const (
	allClasses = "g$lshzxetd" // what the letter A stands for
	// typeClasses all select the event set. A watch without values tells neither the type of a key nor the command.
	typeClasses = "$lshzt"
	// unsupportedClasses are misses and new keys. A watch sees no read, and does not tell whether a key has existed.
	unsupportedClasses = "mn"
)

// ParseNotifyFlags returns the flags of text. It reports whether Redis knows all letters of text.
func ParseNotifyFlags(text string) (NotifyFlags, bool) {
	const letters = allClasses + "nKEm"
	text = strings.ReplaceAll(text, "A", allClasses)
	given := slices.DeleteFunc([]byte(letters), func(letter byte) bool { return strings.IndexByte(text, letter) < 0 })
	return NotifyFlags(strings.Replace(string(given), allClasses, "A", 1)), strings.Trim(text, letters) == ""
}

func (f NotifyFlags) hasAny(letters string) bool { return strings.ContainsAny(string(f), letters) }

// Supported reports whether Kring can send all classes of events that f selects.
func (f NotifyFlags) Supported() bool { return !f.hasAny(unsupportedClasses) }

// event is a kind of change.
type event struct{ name, classes string }

var (
	eventSet     = event{"set", "A" + typeClasses}
	eventDel     = event{"del", "Ag"}
	eventExpired = event{"expired", "Ax"}
	events       = []event{eventSet, eventDel, eventExpired}
)

func eventOf(change *client.Change) event {
	switch {
	case change.Kind == client.ChangePut:
		return eventSet
	case change.Expired:
		return eventExpired
	}
	return eventDel
}

// dbChannels is a database with the beginnings of its channels. A key follows keyspacePrefix, and an event follows
// keyeventPrefix.
type dbChannels struct {
	db                             layout.Database
	keyspacePrefix, keyeventPrefix string
}

const eventChannelPrefix = "__key" // all of them begin so

var allDBChannels = func() (all [layout.DatabaseCount]dbChannels) {
	for n := range all {
		all[n] = dbChannels{layout.DatabaseOf(n), "__keyspace@" + strconv.Itoa(n) + "__:", "__keyevent@" + strconv.Itoa(n) + "__:"}
	}
	return all
}()

// dbChannelsOf returns the database of a stored key, or nil for a key of the gateways.
func dbChannelsOf(stored string) *dbChannels {
	if !strings.HasPrefix(stored, layout.ReservedPrefix) {
		return &allDBChannels[0]
	}
	for n := 1; n < layout.DatabaseCount; n++ {
		if strings.HasPrefix(stored, string(allDBChannels[n].db)) {
			return &allDBChannels[n]
		}
	}
	return nil
}

// keyScope is the stored keys whose notifications a topic can match: one key, or a prefix.
type keyScope struct {
	storedKey string
	isPrefix  bool
}

func (s keyScope) keyRange() client.Range {
	if s.isPrefix {
		return client.Range{Prefix: []byte(s.storedKey)}
	}
	return client.OneKey([]byte(s.storedKey))
}

// checkReadable returns an error if the caller may read no key of the scope.
func (s keyScope) checkReadable(rights *access.Holder) error {
	if s.isPrefix {
		return rights.ReadSome([]byte(s.storedKey))
	}
	return rights.Read([]byte(s.storedKey))
}

// literalPrefix returns the text with which all channels of the topic begin.
func (t Topic) literalPrefix() string {
	if t.IsPattern {
		return glob.LiteralPrefix(t.Name)
	}
	return t.Name
}

func (t Topic) matches(channel string) bool {
	return t.IsPattern && glob.Match(t.Name, channel) || !t.IsPattern && t.Name == channel
}

// mayMatchPrefix reports whether a channel that has this beginning may match the topic.
func (t Topic) mayMatchPrefix(literal, beginning string) bool {
	return strings.HasPrefix(literal, beginning) || t.IsPattern && strings.HasPrefix(beginning, literal)
}

// scope reports whether the topic can match notifications, and of which keys.
func (t Topic) scope() (s keyScope, ok bool) {
	literal := t.literalPrefix()
	if !t.mayMatchPrefix(literal, eventChannelPrefix) {
		return keyScope{}, false
	}
	for i := range allDBChannels {
		space := &allDBChannels[i]
		key, named := strings.CutPrefix(literal, space.keyspacePrefix)
		switch {
		case named && t.IsPattern:
			return keyScope{string(space.db) + key, true}, true
		case named:
			return keyScope{space.db.StoredKey(key), false}, true
		case !t.mayMatchPrefix(literal, space.keyspacePrefix) && !t.mayMatchPrefix(literal, space.keyeventPrefix):
		case ok: // several databases have no common prefix
			return keyScope{"", true}, true
		default:
			s, ok = keyScope{string(space.db), true}, true
		}
	}
	return s, ok
}

// isKeyspaceTopic reports whether the topic is meant for notifications. A pattern such as * matches them only among other channels.
func (t Topic) isKeyspaceTopic() bool {
	_, ok := t.scope()
	return ok && strings.HasPrefix(t.literalPrefix(), eventChannelPrefix)
}

// enablesTopic reports whether the flags may enable notifications that match a topic.
func (f NotifyFlags) enablesTopic(t Topic) bool {
	literal := t.literalPrefix()
	for i := range allDBChannels {
		for _, e := range events {
			if f.hasAny(e.classes) &&
				(f.hasAny("K") && t.mayMatchPrefix(literal, allDBChannels[i].keyspacePrefix) || f.hasAny("E") && t.matches(allDBChannels[i].keyeventPrefix+e.name)) {
				return true
			}
		}
	}
	return false
}

// active reports whether the flags enable any notification.
func (f NotifyFlags) active() bool { return f.enablesTopic(Topic{"*", true}) }
