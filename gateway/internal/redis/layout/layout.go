// Package layout names the keys under which the cluster stores the data of Redis's port. The names are a stored format:
// docs/internals/redis.md describes them.
package layout

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/kringdb/kring/internal/ownkeys"
)

// The keys that database 0 hides.
const (
	ReservedPrefix         = ".redis/"
	ReservedPrefixEnd      = ".redis0" // the first key after all reserved ones
	ScriptsPrefix          = ReservedPrefix + "scripts/"
	CursorsPrefix          = ownkeys.CursorsPrefix
	EmptyKey               = ReservedPrefix + "0/" // stands for the empty key of database 0, and is never written
	MessagesKey            = ownkeys.MessagesPrefix + "messages"
	SubscriberCountsPrefix = ownkeys.MessagesPrefix + "gateways/"
	// NotifySettingKey has the hash tag of MessagesKey, so a subscriber needs no further partition. Unlike that key, a restore brings it back.
	NotifySettingKey = ReservedPrefix + "settings/{pubsub}notify-keyspace-events"
)

// CoversReserved reports whether all reserved keys begin with prefix.
func CoversReserved(prefix string) bool { return strings.HasPrefix(ReservedPrefix, prefix) }

// DatabaseCount is the number of databases.
const DatabaseCount = 16

// Database is the prefix of the stored keys of a Redis database. That of database 0 is empty.
type Database string

// DatabaseOf returns database n. The caller checks that n is below DatabaseCount.
func DatabaseOf(n int) Database {
	if n == 0 {
		return ""
	}
	return Database(ReservedPrefix + strconv.Itoa(n) + "/")
}

// StoredKey returns the name under which the cluster stores a valid key.
func (db Database) StoredKey(key string) string { return cmp.Or(string(db)+key, EmptyKey) }
