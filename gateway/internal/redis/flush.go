package redis

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

func validFlushMode(args []string) bool {
	return len(args) == 0 || len(args) == 1 && (strings.EqualFold(args[0], "sync") || strings.EqualFold(args[0], "async"))
}

// flushKeys is FLUSHDB and FLUSHALL. They are not atomic, have no time limit, and answer when they are done.
func (c *conn) flushKeys(call *call) resp.Value {
	if !validFlushMode(call.args[1:]) {
		return errSyntax
	}
	targets, err := []layout.Database{c.db}, call.rights.Write([]byte(c.db))
	if call.name == "flushall" {
		targets, err = make([]layout.Database, layout.DatabaseCount), call.rights.Admin()
		for n := range targets {
			targets[n] = layout.DatabaseOf(n)
		}
	}
	switch {
	case err != nil:
		return errorAnswer(c.auditAuthError(err))
	case targets[0] == "" && !c.config.AllowFlush:
		return resp.Errorf("LIMIT %s would also delete the keys of REST applications, which are in database 0: use another database, or "+
			"start the gateway with --redis-flush", strings.ToUpper(call.name))
	}
	deleted, err := c.flushDatabases(targets)
	c.sweeper.ScheduleFullSweep()
	c.Log.Info("a Redis client has flushed keys", "command", call.name, "prefix", string(targets[0]), "keys", deleted, "token", c.caller.TokenName())
	switch {
	case err == nil:
		return resp.OK
	case deleted > 0:
		return resp.Errorf("%s only %d keys were deleted, so send the command again: %s", codeUncertain, deleted, kverr.As(err).Message)
	}
	return errorAnswer(err)
}

// flushDatabases deletes the keys of one database or of all, and then those that were written meanwhile (flush_writes.go).
func (c *conn) flushDatabases(targets []layout.Database) (deleted uint64, err error) {
	const tries = 3
	flushes := func(key []byte) bool {
		return slices.ContainsFunc(targets, func(db layout.Database) bool {
			return bytes.HasPrefix(key, []byte(db)) && (db != "" || !bytes.HasPrefix(key, []byte(layout.ReservedPrefix)))
		})
	}
	for try := range tries {
		w, before := flushWriteTracker{conn: c, prefix: targets[0], inScope: flushes, keys: map[string]bool{}}, deleted
		if err := w.catchUp(); err != nil {
			return deleted, err
		}
		for _, db := range targets {
			if err := c.flushDatabase(db, &deleted); err != nil {
				return deleted, err
			}
		}
		if try == 0 && deleted-before > flushBatchKeys {
			continue // the history would repeat all these deletes, and a second deletion has less to do
		}
		if err = w.deleteAll(); !errors.Is(err, errHistoryLost) {
			break
		}
	}
	return deleted, err
}

// checkFlushClientWaiting returns an error if the client has stopped waiting. The deletion of one prefix spares the values that are written
// after its start, so it may finish. The deletion of a further prefix would take what the client has written since it left.
func (c *conn) checkFlushClientWaiting() error {
	if c.backlogOverdue() && socket.PeerClosed(c.tcp) {
		return errClientLeft
	}
	return nil
}

func (c *conn) flushDatabase(db layout.Database, deleted *uint64) error {
	if db != "" {
		if err := c.checkFlushClientWaiting(); err != nil {
			return err
		}
		n, err := c.Client.DeletePrefix(c.callerContext(), []byte(db), nil)
		*deleted += n
		return err
	}
	// Database 0 has no prefix. So delete the shortest prefix of its first key that spares the reserved keys, and repeat.
	ranges, err := rangesOf(db, "", nil)
	if err != nil {
		return err
	}
	for start := []byte(nil); ; {
		var key []byte
		for item, err := range c.scanRanges(c.ctx, ranges, start, 1) {
			if err != nil {
				return err
			}
			key = item.Key
			break
		}
		if key == nil {
			return nil
		}
		if err := c.checkFlushClientWaiting(); err != nil {
			return err
		}
		if start, err = c.flushFrom(key, deleted); err != nil || start == nil {
			return err
		}
	}
}

// flushFrom deletes key, with as many of the following keys as one call can. It returns the first key that may remain,
// or nil if none can.
func (s *Server) flushFrom(key []byte, deleted *uint64) (next []byte, err error) {
	if layout.CoversReserved(string(key)) { // such as "." itself
		if _, err = s.Client.Delete(s.ctx, key); err == nil {
			*deleted++
		}
		return append(key, 0), err
	}
	length := 1
	for key[length-1] == layout.ReservedPrefix[length-1] {
		length++
	}
	n, err := s.Client.DeletePrefix(s.ctx, key[:length], nil)
	*deleted += n
	for ; length > 0; length-- {
		if key[length-1] < 0xff {
			key[length-1]++
			return key[:length], err
		}
	}
	return nil, err
}
