//go:build sim

package sim

import (
	"encoding/base64"
	"fmt"
	"math"
	"strings"
)

// dataset is some stored values of one size, and a hash.
type dataset struct {
	prefix string
	value  string
	count  int
	fields int // number of 100-byte fields in the hash
}

// upTo returns a number in which all orders of magnitude are equally likely. It is often the limit itself.
func (w *world) upTo(least, most int) int {
	if w.chance(30) || most <= least {
		return most
	}
	return int(float64(least) * math.Pow(float64(most)/float64(least), w.random.Float64()))
}

func (w *world) randomDataset(prefix string, maxValue int) dataset {
	size, letter := w.upTo(2000, maxValue), pick(w, "v", "", "\xff", "\x01")
	count := max(min(w.upTo(2<<20, 15<<20)/size, 400), 2)
	value := strings.Repeat(letter, size)
	if letter == "" {
		value = w.randomText(size)
	}
	return dataset{prefix, value, count, w.upTo(100, 4000)}
}

// randomText returns a value that stays large while it waits in a batch, which compresses its answers.
func (w *world) randomText(size int) string {
	random := make([]byte, size)
	for i := range random {
		random[i] = byte(w.random.Uint32())
	}
	return base64.RawURLEncoding.EncodeToString(random)[:size]
}

// memoryKind is a kind of request that needs memory. Writes have a condition that fails, so that the disks stay empty.
type memoryKind struct {
	name    string
	replies int // replies of Redis's port; 0: it is a request of REST
	text    func() string
}

const (
	longTimeoutQuery = "timeout=60s"
	failing          = `If-Match: "999999"`
	proxied          = "batch behind a proxy" // its answer must not begin before its body has ended
	pausing          = "batch that pauses"    // its last line comes late, and the values of the others wait for it
)

// kindsThatFill names a kind for each budget: bodies, answers, values that are read ahead, and waiting batches.
var kindsThatFill = []string{"write", "transaction of reads", "batch of reads", pausing}

func (d *dataset) restKinds() []memoryKind {
	key, listing := " /v1/kv/"+d.prefix+"0?"+longTimeoutQuery, "GET /v1/kv?values=true&prefix="+d.prefix+"&"+longTimeoutQuery
	const batch, atomic = "POST /v1/batch?" + longTimeoutQuery, "POST /v1/batch?atomic=true&" + longTimeoutQuery
	gets := func(count int) string { return numbered(`{"op":"get","key":"`+d.prefix+`%d"}`+"\n", count) }
	puts := func(value string, count int) string {
		encoded := base64.RawURLEncoding.EncodeToString([]byte(value))
		return numbered(`{"key":"{w}%03d","if_version":999999,"value_base64":"`+encoded+"\"}\n", count)
	}
	together := max(min(d.count, 15<<20/len(d.value)), 1)
	return []memoryKind{
		{"read", 0, func() string { return restText("GET"+key, "") }},
		{"write", 0, func() string { return restText("PUT"+key, d.value, failing) }},
		{"chunked write", 0, func() string {
			const form = "PUT%s HTTP/1.1\r\nHost: localhost\r\n%s\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n"
			return fmt.Sprintf(form, key, failing, len(d.value), d.value)
		}},
		{"current value", 0, func() string { return restText("PUT"+key+"&current=true", "v", failing) }},
		{"page", 0, func() string { return restText(listing, "") }},
		{"export", 0, func() string { return restText(listing, "", "Accept: application/x-ndjson") }},
		{"batch of reads", 0, func() string { return restText(batch, gets(d.count)) }},
		{"batch of writes", 0, func() string { return restText(batch, puts(d.value, together)) }},
		{proxied, 0, func() string { return restText(batch, puts(strings.Repeat("v", 3000), 1000)) }},
		{pausing, 0, func() string { return restText(batch, gets(min(together, 2))+puts("the last line", 1)) }},
		{"transaction of reads", 0, func() string { return restText(atomic, gets(together)) }},
		{"transaction of writes", 0, func() string { return restText(atomic, puts(d.value, together)) }},
	}
}

func (d *dataset) redisKinds() []memoryKind {
	kind := func(name string, replies int, commands func() string) memoryKind {
		return memoryKind{name, replies, func() string { return redisText(strings.Split(commands(), ";")...) }}
	}
	key, together := " "+d.prefix+"%d", max(min(d.count, 15<<20/len(d.value)), 1)
	const encode = "cjson.encode(redis.call('HGETALL',KEYS[1]))) 1 hash/"
	return []memoryKind{
		kind("pipeline of GET", d.count, func() string { return numbered(";GET"+key, d.count)[1:] }),
		kind("MGET", 1, func() string { return "MGET" + numbered(key, d.count) }),
		kind("MSETNX", 1, func() string { return "MSETNX" + numbered(key+" "+d.value, together) }),
		kind("MULTI", together+2, func() string { return "MULTI" + numbered(";SETNX"+key+" "+d.value, together) + ";EXEC" }),
		kind("script with a number", 1, func() string { return "EVAL return(#" + encode + d.prefix }),
		kind("script with a text", 1, func() string { return "EVAL return(" + encode + d.prefix }),
		kind("script with a value", 1, func() string { return "EVAL return(redis.call('GET',KEYS[1])) 1" + numbered(key, 1) }),
	}
}
