package redis

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/ring"
)

// The keys under reservedPrefix are a stored format: docs/redis.md describes them.
const (
	reservedPrefix = ".redis/"
	afterReserved  = ".redis0" // the first key after all reserved ones
	scriptsPrefix  = reservedPrefix + "scripts/"
	cursorsPrefix  = ownkeys.Cursors
	emptyKey       = reservedPrefix + "0/" // stands for the empty key of database 0, and is never written
	messagesKey    = ownkeys.Messages + "messages"
	countsPrefix   = ownkeys.Messages + "gateways/"
	// settingKey has the hash tag of messagesKey, so a subscriber needs no further partition. Unlike that key, a restore brings it back.
	settingKey = reservedPrefix + "settings/{pubsub}" + settingName
)

const databases = 16

// database is the prefix of the stored keys of a Redis database. That of database 0 is empty.
type database string

func databaseOf(n int) database {
	if n == 0 {
		return ""
	}
	return database(reservedPrefix + strconv.Itoa(n) + "/")
}

// parseDatabase parses the argument of SELECT.
func parseDatabase(arg string) (database, resp.Value) {
	n, ok := resp.ParseInt(arg)
	switch {
	case !ok:
		return "", errNotInt
	case n < 0 || n >= databases:
		return "", resp.Error("ERR DB index is out of range")
	}
	return databaseOf(int(n)), resp.OK
}

var errEmptyKey = limitf("the key is empty: give at least one byte")

// nameOf returns the name under which the cluster stores a valid key.
func (db database) nameOf(key string) string { return cmp.Or(string(db)+key, emptyKey) }

// storedKey is nameOf, and checks the key.
func (db database) storedKey(key string) (string, error) {
	stored := db.nameOf(key)
	switch {
	case len(stored) > ring.MaxKeyBytes:
		return "", limitf("the key has %d bytes: give at most %d", len(key), ring.MaxKeyBytes-len(db))
	case db == "" && strings.HasPrefix(key, reservedPrefix):
		return "", limitf("keys that begin with %s are reserved in database 0: choose another name", reservedPrefix)
	}
	return stored, nil
}
