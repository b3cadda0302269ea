package redis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// This file has CLIENT LIST and CLIENT INFO.

// connInfo is what other connections may know of a connection.
type connInfo struct {
	caller                   *core.Caller
	name, lastCommand        string
	library, libraryVersion  string
	db                       layout.Database
	protocol, queuedCommands int // queuedCommands is -1 outside of a MULTI
	blocked                  bool
	subscriber               *pubsub.Subscriber
	lastActive               time.Time
}

// publishedConnInfo is a connection's connInfo as of its last commands.
type publishedConnInfo struct {
	openedAt time.Time
	mu       sync.Mutex
	connInfo
}

func (c *conn) publishInfo(blocked bool) {
	p := connInfo{
		caller: c.caller, name: c.name, lastCommand: cmp.Or(c.lastCommand, "NULL"), library: c.library, libraryVersion: c.libraryVersion, db: c.db,
		protocol: c.protocol, queuedCommands: -1, blocked: blocked, subscriber: c.subscriber, lastActive: time.Now(),
	}
	if c.multi != nil {
		p.queuedCommands = len(c.multi.steps)
	}
	c.publishedInfo.mu.Lock()
	defer c.publishedInfo.mu.Unlock()
	c.publishedInfo.connInfo = p
}

func (c *conn) loadInfo() connInfo {
	c.publishedInfo.mu.Lock()
	defer c.publishedInfo.mu.Unlock()
	return c.publishedInfo.connInfo
}

// formatClientLine returns the line of a connection. Parsers expect all fields of Redis 7.0, so those that Kring lacks are 0.
func (c *conn) formatClientLine(p *connInfo) string {
	flags := ""
	for i, on := range []bool{p.subscriber != nil, p.queuedCommands >= 0, p.blocked} {
		if on {
			flags += "Pxb"[i : i+1]
		}
	}
	channels, patterns := p.subscriber.Count()
	return fmt.Sprintf("id=%d addr=%s laddr=%s fd=0 name=%s age=%d idle=%d flags=%s db=%s sub=%d psub=%d ssub=0 multi=%d qbuf=0 qbuf-free=0 "+
		"argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=0 events=r cmd=%s user=%s redir=-1 resp=%d lib-name=%s lib-ver=%s\n",
		c.id, c.socket.RemoteAddr(), c.socket.LocalAddr(), p.name, int(time.Since(c.publishedInfo.openedAt).Seconds()), int(time.Since(p.lastActive).Seconds()),
		cmp.Or(flags, "N"), cmp.Or(strings.Trim(strings.TrimPrefix(string(p.db), layout.ReservedPrefix), "/"), "0"), channels, patterns, p.queuedCommands,
		p.lastCommand, cmp.Or(strings.Join(strings.Fields(p.caller.TokenName()), "_"), "default"), p.protocol, p.library, p.libraryVersion)
}

// listClients returns the connections of this gateway. Only an administrator sees those of other tokens.
func (c *conn) listClients(call *call) resp.Value {
	wanted := func(*conn, *connInfo) bool { return true }
	switch n := len(call.args); {
	case n == 4 && call.lowerArg(2) == "type":
		kind := call.lowerArg(3)
		if !slices.Contains([]string{"normal", "pubsub", "master", "replica", "slave"}, kind) {
			return resp.Errorf("ERR Unknown client type '%.128s'", call.args[3])
		}
		wanted = func(_ *conn, p *connInfo) bool {
			return kind == "normal" && p.subscriber == nil || kind == "pubsub" && p.subscriber != nil
		}
	case n > 3 && call.lowerArg(2) == "id":
		ids := map[int64]bool{}
		for _, arg := range call.args[3:] {
			id, err := strconv.ParseInt(arg, 10, 64)
			if err != nil {
				return resp.Error("ERR Invalid client ID")
			}
			ids[id] = true
		}
		wanted = func(other *conn, _ *connInfo) bool { return ids[other.id] }
	case n != 2:
		return errSyntax
	}
	c.publishInfo(false)
	c.mu.Lock()
	all := slices.SortedFunc(maps.Keys(c.conns), func(a, b *conn) int { return cmp.Compare(a.id, b.id) })
	c.mu.Unlock()
	var text strings.Builder
	for _, other := range all {
		if p := other.loadInfo(); wanted(other, &p) && (call.rights.Admin() == nil || p.caller.Secret() == c.caller.Secret()) {
			text.WriteString(other.formatClientLine(&p))
		}
	}
	return resp.Value{Kind: resp.KindVerbatim, Text: text.String()}
}

// setInfo is CLIENT SETINFO.
func (c *conn) setInfo(call *call) resp.Value {
	const maxBytes = 128
	value := strings.Map(printable, strings.Clone(call.args[3][:min(len(call.args[3]), maxBytes)]))
	switch call.lowerArg(2) {
	case "lib-name":
		c.library = value
	case "lib-ver":
		c.libraryVersion = value
	}
	return resp.OK
}

func printable(r rune) rune {
	if r < '!' || r > '~' {
		return '_'
	}
	return r
}
