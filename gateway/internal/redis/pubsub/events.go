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

// Selection is a value of the setting notify-keyspace-events, in the form that Redis prints.
type Selection string

const (
	allClasses = "g$lshzxetd" // what the letter A stands for
	// typeClasses all select the event set. A watch without values tells neither the type of a key nor the command.
	typeClasses = "$lshzt"
	// unknownClasses are misses and new keys. A watch sees no read, and does not tell whether a key has existed.
	unknownClasses = "mn"
)

// ParseSelection returns the selection of text. It reports whether Redis knows all letters of text.
func ParseSelection(text string) (Selection, bool) {
	const letters = allClasses + "nKEm"
	text = strings.ReplaceAll(text, "A", allClasses)
	given := slices.DeleteFunc([]byte(letters), func(letter byte) bool { return strings.IndexByte(text, letter) < 0 })
	return Selection(strings.Replace(string(given), allClasses, "A", 1)), strings.Trim(text, letters) == ""
}

func (s Selection) hasAny(letters string) bool { return strings.ContainsAny(string(s), letters) }

// Supported reports whether Kring can send all classes of events that s selects.
func (s Selection) Supported() bool { return !s.hasAny(unknownClasses) }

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

// space is a database with the beginnings of its channels. A key follows keyspace, and an event follows keyevent.
type space struct {
	db                 layout.Database
	keyspace, keyevent string
}

const eventChannels = "__key" // all of them begin so

var spaces = func() (all [layout.Databases]space) {
	for n := range all {
		all[n] = space{layout.DatabaseOf(n), "__keyspace@" + strconv.Itoa(n) + "__:", "__keyevent@" + strconv.Itoa(n) + "__:"}
	}
	return all
}()

// spaceOf returns the database of a stored key, or nil for a key of the gateways.
func spaceOf(stored string) *space {
	if !strings.HasPrefix(stored, layout.ReservedPrefix) {
		return &spaces[0]
	}
	for n := 1; n < layout.Databases; n++ {
		if strings.HasPrefix(stored, string(spaces[n].db)) {
			return &spaces[n]
		}
	}
	return nil
}

// scope is the stored keys whose notifications a topic can match: one key, or a prefix.
type scope struct {
	stored string
	prefix bool
}

func (s scope) keys() client.Range {
	if s.prefix {
		return client.Range{Prefix: []byte(s.stored)}
	}
	return client.OneKey([]byte(s.stored))
}

// check returns an error if the caller may read no key of the scope.
func (s scope) check(rights *access.Holder) error {
	if s.prefix {
		return rights.ReadSome([]byte(s.stored))
	}
	return rights.Read([]byte(s.stored))
}

// literal returns the text with which all channels of the topic begin.
func (t Topic) literal() string {
	if t.Pattern {
		return glob.LiteralPrefix(t.Name)
	}
	return t.Name
}

func (t Topic) matches(channel string) bool {
	return t.Pattern && glob.Match(t.Name, channel) || !t.Pattern && t.Name == channel
}

// reaches reports whether a channel that has this beginning may match the topic.
func (t Topic) reaches(literal, beginning string) bool {
	return strings.HasPrefix(literal, beginning) || t.Pattern && strings.HasPrefix(beginning, literal)
}

// scope reports whether the topic can match notifications, and of which keys.
func (t Topic) scope() (s scope, ok bool) {
	literal := t.literal()
	if !t.reaches(literal, eventChannels) {
		return scope{}, false
	}
	for i := range spaces {
		space := &spaces[i]
		key, named := strings.CutPrefix(literal, space.keyspace)
		switch {
		case named && t.Pattern:
			return scope{string(space.db) + key, true}, true
		case named:
			return scope{space.db.NameOf(key), false}, true
		case !t.reaches(literal, space.keyspace) && !t.reaches(literal, space.keyevent):
		case ok: // several databases have no common prefix
			return scope{"", true}, true
		default:
			s, ok = scope{string(space.db), true}, true
		}
	}
	return s, ok
}

// forEvents reports whether the topic is meant for notifications. A pattern such as * matches them only among other channels.
func (t Topic) forEvents() bool {
	_, ok := t.scope()
	return ok && strings.HasPrefix(t.literal(), eventChannels)
}

// serves reports whether the selection may have notifications that match a topic.
func (s Selection) serves(t Topic) bool {
	literal := t.literal()
	for i := range spaces {
		for _, e := range events {
			if s.hasAny(e.classes) &&
				(s.hasAny("K") && t.reaches(literal, spaces[i].keyspace) || s.hasAny("E") && t.matches(spaces[i].keyevent+e.name)) {
				return true
			}
		}
	}
	return false
}

// active reports whether the selection has any notification.
func (s Selection) active() bool { return s.serves(Topic{"*", true}) }
