package redis

import (
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring"
)

// parseDatabase parses the argument of SELECT.
func parseDatabase(arg string) (layout.Database, resp.Value) {
	n, ok := resp.ParseInt(arg)
	switch {
	case !ok:
		return "", errNotInt
	case n < 0 || n >= layout.DatabaseCount:
		return "", resp.Error("ERR DB index is out of range")
	}
	return layout.DatabaseOf(int(n)), resp.OK
}

var errEmptyKey = limitErrorf("the key is empty: give at least one byte")

// storedKey is db.StoredKey, and checks the key.
func storedKey(db layout.Database, key string) (string, error) {
	stored := db.StoredKey(key)
	switch {
	case len(stored) > ring.MaxKeyBytes:
		return "", limitErrorf("the key has %d bytes: give at most %d", len(key), ring.MaxKeyBytes-len(db))
	case db == "" && strings.HasPrefix(key, layout.ReservedPrefix):
		return "", limitErrorf("keys that begin with %s are reserved in database 0: choose another name", layout.ReservedPrefix)
	}
	return stored, nil
}
