//go:build sim

package sim

import (
	"fmt"
	"strings"
)

// requestKind is a kind of request, as the bytes that a heavy and a light client send.
type requestKind struct {
	name         string
	covers       string // operations of openapi.json, or classes of Redis's commands
	heavy, light string
	endless      bool // the answer has no end, so its beginning counts
	replies      int  // replies of Redis's port; 0: it is a request of REST
	connections  int  // connections of the heavy client; 0: heavyConnections
	hosts        int  // hosts of a heavy client that stalls; 0: two
}

// withoutKind has the classes of commands that use nothing but their connection, or the resources of another kind.
// Operators' calls of REST have no kind either: they have shares of their own.
const withoutKind = "ping echo time hello auth quit reset select client info command config wait script discard unwatch " +
	"unsubscribe punsubscribe pubsub"

func restText(line, body string, headers ...string) string {
	headers = append(headers, "Host: localhost", fmt.Sprint("Content-Length: ", len(body)))
	return line + " HTTP/1.1\r\n" + strings.Join(headers, "\r\n") + "\r\n\r\n" + body
}

func redisText(commands ...string) string {
	var text strings.Builder
	for _, command := range commands {
		words := strings.Fields(command)
		fmt.Fprintf(&text, "*%d\r\n", len(words))
		for _, word := range words {
			fmt.Fprintf(&text, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	return text.String()
}

// numbered repeats a format for the numbers below count.
func numbered(format string, count int) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

// sharedKeys returns the lines that store the keys of the kinds. Small values are still large enough to be counted.
func sharedKeys() string {
	lines := func(prefix string, count, size int) string {
		return numbered(`{"key":"`+prefix+`%d","value":"`+strings.Repeat("v", size)+"\"}\n", count)
	}
	return lines("large/", 2, 1_000_000) + lines("small/", 2, 6000) + lines("many/", 300, 1)
}

func restKinds() []requestKind {
	const stream, absent = "Accept: application/x-ndjson", `If-Match: "999999"`
	plain := func(name, covers, heavy, light string, headers ...string) requestKind {
		return requestKind{name: name, covers: covers, heavy: restText(heavy, "", headers...), light: restText(light, "", headers...)}
	}
	batch := func(name, query, heavy, light string) requestKind {
		line := "POST /v1/batch" + query
		return requestKind{name: name, covers: "batch", heavy: restText(line, heavy), light: restText(line, light)}
	}
	largeGets, smallGets := numbered(`{"op":"get","key":"large/%d"}`+"\n", 2), numbered(`{"op":"get","key":"small/%d"}`+"\n", 2)
	// Large writes have a condition that fails, so that they do not fill the simulated disk.
	large, small := strings.Repeat("v", 1_000_000), strings.Repeat("v", 6000)
	watch := plain("watch", "watchKeys resumeWatch",
		"GET /v1/watch?prefix=large/&initial=true&values=true", "GET /v1/watch?prefix=small/&initial=true&values=true", stream)
	watch.endless = true
	poll := plain("long poll", "getValue", "GET /v1/kv/many/1?wait=2s", "GET /v1/kv/small/0?wait=1s", "If-None-Match: *")
	poll.connections = 1100
	const shortLine = `{"op":"get","key":"many/0"}` + "\n"
	open := batch("open batch", "", shortLine+shortLine, shortLine)
	open.hosts = 8
	return []requestKind{
		plain("read", "getValue", "GET /v1/kv/large/0", "GET /v1/kv/small/0"),
		plain("head", "headValue", "HEAD /v1/kv/large/0", "HEAD /v1/kv/small/0"),
		{name: "write", covers: "putValue", heavy: restText("PUT /v1/kv/h", large, absent), light: restText("PUT /v1/kv/l", small)},
		plain("increment", "increment", "POST /v1/kv/hn?incr=1", "POST /v1/kv/ln?incr=1"),
		plain("touch", "touch", "PATCH /v1/kv/many/2?ttl=9h", "PATCH /v1/kv/many/3?ttl=9h"),
		plain("delete", "deleteValue", "DELETE /v1/kv/hd", "DELETE /v1/kv/ld"),
		plain("page", "listKeys", "GET /v1/kv?prefix=large/&values=true", "GET /v1/kv?prefix=small/&values=true"),
		plain("export", "listKeys", "GET /v1/kv?prefix=large/&values=true", "GET /v1/kv?prefix=small/&values=true", stream),
		plain("count", "listKeys", "GET /v1/kv?count=true", "GET /v1/kv?prefix=small/&count=true"),
		plain("delete prefix", "deletePrefix", "DELETE /v1/kv?prefix=hp/", "DELETE /v1/kv?prefix=lp/"),
		plain("elements", "getElements", "GET /v1/elements?key=long", "GET /v1/elements?key=short"),
		plain("usage", "getUsage", "GET /v1/usage", "GET /v1/usage?prefix=small/"),
		batch("batch of reads", "", largeGets, smallGets),
		batch("batch of writes", "", `{"key":"h","if_version":999999,"value":"`+large+"\"}\n", `{"key":"lb","value":"`+small+"\"}\n"),
		batch("transaction", "?atomic=true", largeGets, smallGets),
		open, watch, poll,
	}
}

func redisKinds() []requestKind {
	kind := func(covers, heavy, light string) requestKind {
		name, _, _ := strings.Cut(heavy, " ")
		return requestKind{
			name: name, covers: covers, replies: 1 + strings.Count(heavy, ";"), endless: name == "SUBSCRIBE",
			heavy: redisText(strings.Split(heavy, ";")...), light: redisText(strings.Split(light, ";")...),
		}
	}
	const script = "EVAL return(redis.call('get',ARGV[1])) 0 "
	return []requestKind{
		kind("readonly", "GET large/0", "GET small/0"),
		kind("readonly", "MGET large/0 large/1"+numbered(" many/%d", 2), "MGET"+numbered(" small/%d", 20)),
		kind("readonly+movablekeys", "SINTERCARD 1 long", "SINTERCARD 1 short"),
		kind("write", "SETNX many/4 "+strings.Repeat("v", 1_000_000), "SET lr "+strings.Repeat("v", 6000)),
		kind("write+movablekeys", "BLMPOP 1 1 hq LEFT", "BLMPOP 0.1 1 lq LEFT"),
		kind("noscript+movablekeys", script+"large/0", script+"small/0"),
		kind("watch multi exec", "WATCH hw;MULTI;GET large/0;EXEC", "WATCH lw;MULTI;INCR lm;EXEC"),
		kind("scan", "SCAN 0", "SCAN 0 MATCH many/*"),
		kind("keys", "KEYS *", "KEYS many/*"),
		kind("dbsize", "DBSIZE", "DBSIZE"),
		kind("flushdb flushall", "SELECT 1;FLUSHDB", "SELECT 2;FLUSHDB"),
		kind("publish", "PUBLISH h "+strings.Repeat("v", 100), "PUBLISH l v"),
		kind("subscribe psubscribe", "SUBSCRIBE hs", "SUBSCRIBE ls"),
	}
}
