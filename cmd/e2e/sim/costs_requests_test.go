//go:build sim

package sim

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/ring/client"
)

const smallValue, mediumValue, largeValue = 100, 16 << 10, 256 << 10

// costRequest is a kind of request. open connects one caller. prepare does all that the measurement must leave out.
type costRequest struct {
	name string
	open func() (prepare func() (request func() error))
}

// costRequests returns the named requests, or all. Reads come first, because writes change the stores' levels.
func (m *costMeter) costRequests(names ...string) (chosen []costRequest) {
	all := slices.Concat(m.readRequests(), m.writeRequests())
	if len(names) == 0 {
		return all
	}
	for _, name := range names {
		chosen = append(chosen, all[slices.IndexFunc(all, func(r costRequest) bool { return r.name == name })])
	}
	return chosen
}

// expand fills in a request. <a>, <b> and <c> are m.tags, <new> has never been used, and <data> is a key that no cache has.
func (m *costMeter) expand(text string) string {
	m.serial++
	return strings.NewReplacer("<a>", m.tags[0], "<b>", m.tags[1], "<c>", m.tags[2],
		"<new>", fmt.Sprintf("%06d", m.serial), "<data>", fmt.Sprintf("%s%06d", dataPrefix, m.serial%1000)).Replace(text)
}

func (m *costMeter) storeFixtures() {
	for _, command := range []string{
		"SET <a>small " + m.value(smallValue), "SET <b>small " + m.value(smallValue), "SET <a>large " + m.value(largeValue),
		"HSET <a>hash" + numbered(" f%d v", 10), "HSET <a>tree" + numbered(" f%d "+m.value(smallValue), 1000),
		"RPUSH <a>list" + numbered(" %d", 100), "MSET" + numbered(" few/%d v", 10),
	} {
		m.call("a fixture", m.overRedis("", command).open()())
	}
}

func (m *costMeter) overREST(name, line, body string, headers ...string) costRequest {
	return m.overConnection(name, httpPort, 0, func() string {
		expanded := slices.Clone(headers)
		for i := range expanded {
			expanded[i] = m.expand(expanded[i])
		}
		return restText(m.expand(line), m.expand(body), expanded...)
	})
}

// overRedis sends commands that semicolons separate as a pipeline.
func (m *costMeter) overRedis(name, commands string) costRequest {
	return m.overConnection("Redis "+name, redisPort, 1+strings.Count(commands, ";"), func() string {
		return redisText(strings.Split(m.expand(commands), ";")...)
	})
}

func (m *costMeter) dialGateway(port uint16) (conn net.Conn) {
	address := m.of(identity.Gateway)[0].address(port)
	m.outside(func() { conn = need(m.caller.Dial(context.Background(), address)) })
	return conn
}

func (m *costMeter) overConnection(name string, port uint16, replies int, text func() string) costRequest {
	return costRequest{name, func() func() func() error {
		conn := m.dialGateway(port)
		in := bufio.NewReader(conn)
		return func() func() error {
			kind := requestKind{light: text(), replies: replies}
			encoded := []byte(kind.light)
			return func() error {
				need(conn.Write(encoded))
				return kind.readAnswer(in)
			}
		}
	}}
}

// overGo calls the Go client with the keys that spaces separate.
func (m *costMeter) overGo(name, keys string, call func(ctx context.Context, keys [][]byte) error) costRequest {
	prepare := func() func() error {
		var expanded [][]byte
		for key := range strings.FieldsSeq(m.expand(keys)) {
			expanded = append(expanded, []byte(key))
		}
		return func() error { return call(context.Background(), expanded) }
	}
	return costRequest{"Go " + name, func() func() func() error { return prepare }}
}

// after runs another request before each one, unmeasured.
func (m *costMeter) after(setup, r costRequest) costRequest {
	return costRequest{r.name, func() func() func() error {
		prepareSetup, prepare := setup.open(), r.open()
		return func() func() error {
			m.call(r.name, prepareSetup())
			return prepare()
		}
	}}
}

func onlyError[T any](_ T, err error) error { return err }

func (m *costMeter) readRequests() []costRequest {
	get := func(ctx context.Context, keys [][]byte) error { return onlyError(m.client.Get(ctx, keys[0])) }
	const getLine = `{"op":"get","key":"%s"}` + "\n"
	return []costRequest{
		m.overREST("GET", "GET /v1/kv/<a>small", ""),
		m.overREST("GET of 1 KB, not cached", "GET /v1/kv/<data>", ""),
		m.overREST("GET of 256 KiB", "GET /v1/kv/<a>large", ""),
		m.overREST("HEAD of 256 KiB", "HEAD /v1/kv/<a>large", ""),
		m.overREST("batch of 10 reads", "POST /v1/batch", numbered(fmt.Sprintf(getLine, "few/%d"), 10)),
		m.overREST("transaction that reads two keys", "POST /v1/batch?atomic=true",
			fmt.Sprintf(getLine+getLine, "<a>small", "<b>small")),
		m.overREST("listing of 10 keys", "GET /v1/kv?prefix=few/", ""),
		m.overREST("page of 100 keys", "GET /v1/kv?prefix=data/&limit=100", ""),
		m.overREST("page of 1,000 values", "GET /v1/kv?prefix=data/&limit=1000&values=true", ""),
		m.overREST("listing of folders", "GET /v1/kv?separator=/", ""),
		m.overREST("count of 1,000 keys", "GET /v1/kv?prefix=data/000&count=true", ""),
		m.overREST("elements of a hash", "GET /v1/elements?key=<a>hash", ""),
		m.overGo("Get", "<a>small", get),
		m.overGo("Get of 256 KiB", "<a>large", get),
		m.overGo("Scan of 10 keys", "few/", func(ctx context.Context, keys [][]byte) error {
			for _, err := range m.client.Scan(ctx, client.Range{Prefix: keys[0]}) {
				if err != nil {
					return err
				}
			}
			return nil
		}),
		m.overRedis("GET", "GET <a>small"),
		m.overRedis("GET of 256 KiB", "GET <a>large"),
		m.overRedis("MGET of two keys", "MGET <a>small <b>small"),
		m.overRedis("HGET", "HGET <a>hash f1"),
		m.overRedis("HGET, 1,000 fields", "HGET <a>tree f1"),
		m.overRedis("SCAN", "SCAN 0 MATCH data/* COUNT 100"),
	}
}

func (m *costMeter) writeRequests() []costRequest {
	small, large := m.value(smallValue), m.value(largeValue)
	line := func(key, value string) string { return `{"key":"` + key + `","value":"` + value + "\"}\n" }
	put := func(value []byte) func(context.Context, [][]byte) error {
		return func(ctx context.Context, keys [][]byte) error { return onlyError(m.client.Put(ctx, keys[0], value)) }
	}
	puts := func(keys [][]byte) (ops []client.Op) {
		for _, key := range keys {
			ops = append(ops, client.Op{Kind: client.OpPut, Key: key, Value: []byte(small)})
		}
		return ops
	}
	const atomic = "POST /v1/batch?atomic=true"
	setSmall := m.overRedis("", "SET <a>d "+small)
	return []costRequest{
		m.overREST("PUT", "PUT /v1/kv/<a>w", small),
		m.overREST("PUT of 16 KiB", "PUT /v1/kv/<a>w", m.value(mediumValue)),
		m.overREST("PUT of 256 KiB", "PUT /v1/kv/<a>w", large),
		m.overREST("conditional PUT", "PUT /v1/kv/<a><new>", small, "If-None-Match: *"),
		m.after(m.overRedis("", "SET <a>d v"), m.overREST("DELETE", "DELETE /v1/kv/<a>d", "")),
		m.overREST("increment", "POST /v1/kv/<a>n?incr=1", ""),
		m.overREST("new TTL for 256 KiB", "PATCH /v1/kv/<a>large?ttl=9h", ""),
		m.overREST("batch of 20 writes", "POST /v1/batch", numbered(line("w/%d", small), 20)),
		m.overREST("batch of 10 increments of one key", "POST /v1/batch", strings.Repeat(`{"op":"incr","key":"<a>n"}`+"\n", 10)),
		m.overREST("transaction within a hash tag", atomic, line("<a>x", small)+line("<a>y", small)),
		m.overREST("transaction that writes two keys", atomic, line("<a>t<new>", small)+line("<b>t<new>", small)),
		m.overREST("transaction that writes 2 x 256 KiB", atomic, line("<a>x", large)+line("<b>y", large)),
		m.after(m.overRedis("", "MSET"+numbered(" gone/%d v", 10)),
			m.overREST("deletion of a prefix, 10 keys", "DELETE /v1/kv?prefix=gone/", "")),
		m.overGo("Put", "<a>w", put([]byte(small))),
		m.overGo("Put of 256 KiB", "<a>w", put([]byte(large))),
		m.overGo("Batch of 20 writes", numbered(" w/%d", 20), func(_ context.Context, keys [][]byte) error {
			return m.batch(puts(keys))
		}),
		m.overGo("Atomic of two keys", "<a>g <b>g", func(ctx context.Context, keys [][]byte) error {
			return onlyError(m.client.Atomic(ctx, puts(keys)))
		}),
		m.overGo("Update of two keys", "<a>g <b>g", func(ctx context.Context, keys [][]byte) error {
			return m.client.Update(ctx, keys, func([]client.OpResult) ([]client.Op, error) { return puts(keys), nil })
		}),
		m.overRedis("SET", "SET <a>w "+small),
		m.overRedis("SET of 256 KiB", "SET <a>w "+large),
		m.overRedis("SET NX EX", "SET <a><new> v NX EX 9999"),
		m.overRedis("SET NX of an existing key", "SET <a>small v NX"),
		m.overRedis("INCR", "INCR <a>n"),
		m.after(m.overRedis("", "SET <a>d v"), m.overRedis("DEL", "DEL <a>d")),
		m.overRedis("HSET", "HSET <a>hash f1 <new>"),
		m.overRedis("HSET, 1,000 fields", "HSET <a>tree f1 <new>"),
		m.overRedis("LPOP", "LPOP <a>list"),
		m.overRedis("script on one key", "EVAL return(redis.call('incr',KEYS[1])) 1 <a>n"),
		m.overRedis("MULTI on two keys", "MULTI;INCR <a>n;INCR <b>n;EXEC"),
		m.overRedis("pipeline of 20 SETs", numbered(";SET w/%d "+small, 20)[1:]),
		m.overRedis("PUBLISH", "PUBLISH channel "+small),
		m.overREST("PUT with a time of expiry", "PUT /v1/kv/<a>w?expires=2099-01-01T00:00:00Z", small),
		m.overREST("read that renews", "PATCH /v1/kv/<a>small?ttl=9h&return_value=true", ""),
		m.after(setSmall, m.overREST("DELETE that returns", "DELETE /v1/kv/<a>d?return_value=true", "")),
		m.after(setSmall, m.overREST("DELETE that returns, with a key", "DELETE /v1/kv/<a>d?return_value=true", "",
			"Idempotency-Key: <new>")),
		m.overREST("put and increment within a hash tag", atomic, line("<a>x", small)+`{"op":"incr","key":"<a>n"}`),
		m.overREST("put and increment of two keys", atomic, line("<a>x", small)+`{"op":"incr","key":"<b>n"}`),
		m.overGo("GetAndTouch", "<a>small", func(ctx context.Context, keys [][]byte) error {
			return onlyError(m.client.GetAndTouch(ctx, keys[0], 9*time.Hour))
		}),
		m.after(setSmall, m.overGo("GetAndDelete", "<a>d", func(ctx context.Context, keys [][]byte) error {
			return onlyError(m.client.GetAndDelete(ctx, keys[0]))
		})),
		{"PUT, until a watch reports it", m.openWatch},
	}
}

// openWatch starts a watch that lasts until the end of the section.
func (m *costMeter) openWatch() func() func() error {
	conn, prepare := m.dialGateway(httpPort), m.overREST("", "PUT /v1/kv/watched/<a>", m.value(smallValue)).open()
	in := bufio.NewReader(conn)
	await := func(text string) error {
		for {
			if line, err := in.ReadString('\n'); err != nil || strings.Contains(line, text) {
				return err
			}
		}
	}
	m.call("a watch", func() error {
		need(fmt.Fprint(conn, restText("GET /v1/watch?prefix=watched/&values=true", "", "Accept: application/x-ndjson")))
		return await(`"event"`)
	})
	return func() func() error {
		put := prepare()
		return func() error {
			if err := put(); err != nil {
				return err
			}
			return await("watched/")
		}
	}
}
