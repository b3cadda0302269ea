package redis

import (
	"bytes"
	"context"
	"hash/maphash"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

const (
	cursorTTL = time.Hour
	// maxCursorBytes bounds the cursors that a gateway remembers for a token: about 4,000 with short keys.
	maxCursorBytes = 1 << 20
	// maxCursor has 14 digits, because Lua's tostring and cjson.encode print no more.
	maxCursor = 1e14 - 1
)

// cursorStore stores the keys at which SCANs continue, and the members at which HSCAN and its relatives do.
// Clients parse a cursor as a number, so the cursor cannot hold the key itself.
//
// The number is a hash of the token's name and the key, so a repeated SCAN stores nothing new. For a token that may not
// write, the gateway also deletes the cursors that have left its quota account.
type cursorStore struct {
	server *Server
	seed   maphash.Seed // ensures that a gateway deletes only its own cursors
	quotas *tokenQuotas
}

func newCursorStore(s *Server) *cursorStore {
	return &cursorStore{server: s, seed: maphash.MakeSeed(), quotas: newTokenQuotas(maxCursorBytes, cursorTTL)}
}

func cursorKey(cursor uint64) string { return layout.CursorsPrefix + strconv.FormatUint(cursor, 10) }

func (c *cursorStore) store(ctx context.Context, next []byte, rights *access.Holder) (uint64, error) {
	cursor := 1 + maphash.Comparable(c.seed, [2]string{rights.Name(), string(next)})%maxCursor
	key := cursorKey(cursor)
	for _, old := range c.quotas.addEvicting(rights.Name(), key, string(next)) {
		if rights.ReadOnly() {
			if _, err := c.server.Client.Delete(ctx, []byte(old)); err != nil && !isFullOrReadOnly(err) {
				return 0, err
			}
		}
	}
	_, err := c.server.Client.Put(ctx, []byte(key), next, client.TTL(cursorTTL))
	if isFullOrReadOnly(err) {
		return cursor, nil // this gateway can still continue it
	}
	return cursor, err
}

// load returns the key at which a scan continues. For an unknown cursor, it returns nil, and the scan restarts: a scan may
// return a key twice, and a client that has stored its cursor would repeat an error forever. A cursor whose key the
// caller may not read counts as unknown.
func (c *cursorStore) load(ctx context.Context, cursor uint64, rights *access.Holder) ([]byte, error) {
	if cursor == 0 {
		return nil, nil
	}
	if next, ok := c.quotas.lookup(rights.Name(), cursorKey(cursor)); ok {
		return []byte(next), nil
	}
	value, err := c.server.Client.Get(ctx, []byte(cursorKey(cursor)))
	if kverr.CodeOf(err) == kverr.NotFound || err == nil && kverr.CodeOf(rights.Read(value.Value)) == kverr.Forbidden {
		return nil, nil
	}
	return value.Value, err
}

// memberCursor returns what the cursor of HSCAN and its relatives stores. It begins with the key, so it needs the right to that.
func memberCursor(key, name string) []byte { return []byte(key + "\x00" + name) }

// loadMember returns the member at which the scan of a key continues. For the cursor of another key, the scan restarts.
func (c *cursorStore) loadMember(ctx context.Context, cursor uint64, key string, rights *access.Holder) (string, error) {
	next, err := c.load(ctx, cursor, rights)
	name, ok := bytes.CutPrefix(next, memberCursor(key, ""))
	if !ok {
		return "", asReadError(err)
	}
	return string(name), nil
}
