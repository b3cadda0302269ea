package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const ndjson = "application/x-ndjson"

func (r *round) path(name string) string { return api.KeysPath + "/" + url.PathEscape(r.prefix+name) }

func (r *round) restValues() {
	for _, path := range []func(string) string{
		r.path, func(name string) string { return "/v1/kv-base64/" + rest.Base64([]byte(r.prefix+"\xff"+name)) },
	} {
		key, first, second := path("value"), r.value("first"), r.value("second")
		r.call(404, "GET", key, "")
		tag := r.call(201, "PUT", key, first, "If-None-Match", "*", "Content-Type", "text/x-test", "Kring-Meta-Owner", "ann").header.Get("ETag")
		got := r.call(200, "GET", key, "")
		r.equal([]string{first, tag, "text/x-test", "ann"},
			[]string{got.body, got.header.Get("ETag"), got.header.Get("Content-Type"), got.header.Get("Kring-Meta-Owner")})
		r.equal(fmt.Sprint(len(first)), r.call(200, "HEAD", key, "").header.Get("Content-Length"))
		r.equal(first[3:10], r.call(206, "GET", key, "", "Range", "bytes=3-9").body)
		r.call(304, "GET", key, "", "If-None-Match", tag)
		r.call(412, "PUT", key, second, "If-None-Match", "*")
		r.call(204, "POST", key, second, "If-Match", tag)
		r.call(412, "DELETE", key, "", "If-Match", tag)
		r.call(204, "PATCH", key+"?ttl=1h", "")
		got = r.call(200, "GET", key+"?wait=20s", "", "If-None-Match", tag)
		r.true(got.body == second && got.header.Get("Kring-TTL") != "", "after PATCH: %d bytes, %v", len(got.body), got.header)
		r.call(409, "POST", key+"?incr=1", "")
		r.call(204, "DELETE", key, "")
		r.call(404, "PATCH", key+"?ttl=1h", "")

		for range 2 {
			r.equal("10", strings.TrimSpace(r.call(200, "POST", path("counter")+"?incr=10", "", "Idempotency-Key", "once").body))
		}
		r.call(422, "POST", path("counter")+"?incr=11", "", "Idempotency-Key", "once")
	}
	r.call(200, "LOCK", r.path("lock"), `{"ID":"a"}`)
	r.call(423, "LOCK", r.path("lock"), `{"ID":"b"}`)
	r.call(200, "UNLOCK", r.path("lock"), `{"ID":"a"}`)
}

// batch returns the body of a batch. The keys of the lines lack the round's prefix.
func (r *round) batch(lines ...api.BatchLine) string {
	var body strings.Builder
	for _, line := range lines {
		if line.Op != "delete_prefix" {
			line.Key = r.prefix + line.Key
		}
		r.ok(json.NewEncoder(&body).Encode(line))
	}
	return body.String()
}

func putLine(key, value string) api.BatchLine {
	return api.BatchLine{Key: key, Value: json.RawMessage(`"` + value + `"`)}
}

func (r *round) restBatches() {
	value := r.value("a")
	answers := linesOf[api.BatchAnswer](r, r.call(200, "POST", api.BatchPath, r.batch(
		putLine("a", value), api.BatchLine{Op: "incr", Key: "gone/n"}, api.BatchLine{Op: "touch", Key: "a", TTL: json.RawMessage("600")},
		api.BatchLine{Op: "get", Key: "a"}, api.BatchLine{Op: "delete_prefix", Prefix: r.prefix + "gone/"},
		api.BatchLine{Op: "delete", Key: "a"}, api.BatchLine{Op: "get", Key: "a"},
	)).body)
	r.equal(7, len(answers))
	for i, a := range answers {
		r.equal(map[bool]string{true: "not_found"}[i == 6], a.Code)
	}
	r.equal([]any{int64(1), value, uint64(1)}, []any{*answers[1].Number, *answers[3].Value, *answers[4].Deleted})

	for _, keys := range [][]string{{"x", "y", "z"}, {"{t}x", "{t}y", "{t}z"}} {
		values, lines, gets := []string{r.value("x"), r.value("y"), r.value("z")}, []api.BatchLine{}, []api.BatchLine{}
		for i, key := range keys {
			lines, gets = append(lines, putLine(key, values[i])), append(gets, api.BatchLine{Op: "get", Key: key})
		}
		lines[2].IfAbsent = true
		r.call(200, "POST", api.BatchPath+"?atomic=true", r.batch(lines...))
		r.call(412, "POST", api.BatchPath+"?atomic=true", r.batch(api.BatchLine{Op: "delete", Key: keys[0]}, lines[2]))
		var got []string
		for _, a := range linesOf[api.BatchAnswer](r, r.call(200, "POST", api.BatchPath+"?atomic=true", r.batch(gets...)).body) {
			r.equal("", a.Code)
			got = append(got, *a.Value)
		}
		r.equal(values, got)
	}
}

// fill stores some keys below a name, and returns them with their values, in order.
func (r *round) fill(below string, count int) (keys, values []string) {
	var lines []api.BatchLine
	for i := range count {
		name := fmt.Sprintf("%s%02d", below, i)
		keys, values = append(keys, r.prefix+name), append(values, r.value(name))
		lines = append(lines, putLine(name, values[i]))
	}
	var total api.BatchTotal
	r.decode(r.call(200, "POST", api.BatchPath+"?quiet=true", r.batch(lines...)).body, &total)
	r.equal(api.BatchTotal{Lines: uint64(count)}, total)
	return keys, values
}

func (r *round) restListings() {
	keys, values := r.fill("", 12)
	list := api.KeysPath + "?prefix=" + r.prefix
	var gotKeys, gotValues []string
	for cursor := ""; ; {
		var page api.Keys
		r.get(list+"&limit=5&values=true"+cursor, &page)
		for _, k := range page.Keys {
			gotKeys, gotValues = append(gotKeys, k.Key), append(gotValues, *k.Value)
		}
		cursor = "&cursor=" + page.Next
		if page.Next == "" {
			break
		}
	}
	r.equal(keys, gotKeys)
	r.equal(values, gotValues)
	gotKeys = nil
	for _, k := range slices.Backward(linesOf[api.Key](r, r.call(200, "GET", list+"&reverse=true", "", "Accept", ndjson).body)) {
		gotKeys = append(gotKeys, k.Key)
	}
	r.equal(keys, gotKeys)
	var count api.KeyCount
	r.get(list+"&count=true&start="+keys[2], &count)
	r.equal(10, count.Count)
	r.get(api.KeysPath+"?count=true&prefix="+bankPrefix, &count) // transactions lock these keys
	r.equal(accounts, count.Count)
	var deleted api.Deleted
	r.decode(r.call(200, "DELETE", list, "").body, &deleted)
	r.equal(len(keys), deleted.Deleted)
	r.get(list+"&count=true", &count)
	r.equal(0, count.Count)
}

// changes reads a watch until it has had count puts and deletes, and then a position. It returns both.
func (r *round) changes(lines *bufio.Reader, count int, until string) (changes []string, position string) {
	for {
		line, err := lines.ReadString('\n')
		r.ok(err)
		if line == "\n" {
			continue
		}
		var c api.Change
		switch r.decode(line, &c); c.Event {
		case api.ChangePut:
			changes = append(changes, c.Key.Key+"="+*c.Value)
		case api.ChangeDelete:
			changes = append(changes, c.Key.Key+" deleted")
		case api.ChangeSynced, api.ChangePosition:
			if len(changes) >= count && c.Event == until {
				return changes, c.Position
			}
		default:
			r.end(true, "a watch says %s", line)
		}
	}
}

func (r *round) restWatches() {
	key, first, second := r.prefix+"k", r.value("first"), r.value("second")
	r.call(201, "PUT", r.path("k"), first)
	query := "prefix=" + r.prefix + "&values=true"
	watch := r.open("GET", api.WatchKeysPath+"?initial=true&"+query, "", "Accept", ndjson)
	defer watch.Body.Close()
	r.equal(http.StatusOK, watch.StatusCode)
	lines := bufio.NewReader(watch.Body)
	got, position := r.changes(lines, 1, api.ChangeSynced)
	r.equal([]string{key + "=" + first}, got)

	r.call(200, "POST", api.BatchPath+"?atomic=true", r.batch(putLine("k", second), api.BatchLine{Op: "check", Key: "other", IfAbsent: true}))
	r.call(204, "DELETE", r.path("k"), "")
	want := []string{key + "=" + second, key + " deleted"}
	got, _ = r.changes(lines, 2, api.ChangePosition)
	r.equal(want, got)

	resumed := r.open("POST", api.WatchKeysPath, query+"&since="+position, "Accept", ndjson, "Content-Type", "application/x-www-form-urlencoded")
	defer resumed.Body.Close()
	r.equal(http.StatusOK, resumed.StatusCode)
	r.resumed(want, bufio.NewReader(resumed.Body))
}

// resumed reads a watch that has resumed. A new copy has no history, so the manual allows a reset while copies move.
func (r *round) resumed(want []string, lines *bufio.Reader) {
	for got := 0; got < len(want); {
		line, err := lines.ReadString('\n')
		r.ok(err)
		var c api.Change
		if line != "\n" {
			r.decode(line, &c)
		}
		switch c.Event {
		case api.ChangeReset:
			return
		case api.ChangePut:
			r.equal(want[got], c.Key.Key+"="+*c.Value)
			got++
		case api.ChangeDelete:
			r.equal(want[got], c.Key.Key+" deleted")
			got++
		case api.ChangeError, api.ChangeStalled:
			r.end(true, "a watch says %s", line)
		}
	}
}

func (r *round) restExpiry() {
	r.call(201, "PUT", r.path("short")+"?ttl=200ms", r.value("short"))
	kept := r.value("kept")
	r.call(201, "PUT", r.path("kept")+"?ttl=1h", kept)
	r.call(204, "PATCH", r.path("kept")+"?ttl=none", "")
	r.until("the key has expired, and is not listed", func() bool {
		var count api.KeyCount
		r.get(api.KeysPath+"?count=true&prefix="+r.prefix, &count)
		return count.Count == 1
	})
	r.call(404, "GET", r.path("short"), "")
	got := r.call(200, "GET", r.path("kept"), "")
	r.equal([]string{kept, ""}, []string{got.body, got.header.Get("Kring-TTL")})
}

// restCluster has the calls that a gateway answers alone.
func (r *round) restCluster() {
	var at api.Location
	r.get("/v1/cluster/locate?key="+r.prefix, &at)
	r.equal(r.client.Locate([]byte(r.prefix)).Partition.ID, at.Partition.ID)
	var ring api.Ring
	r.get("/v1/cluster/ring", &ring)
	r.equal(r.Topology().Partitions, len(ring.Partitions))
	r.call(200, "GET", "/livez", "")
	r.call(200, "GET", "/readyz", "")
	r.call(200, "GET", "/writablez", "")
	r.contains(r.call(200, "GET", "/metrics", "").body, "kring_gateway_")
	r.contains(r.call(200, "GET", "/", "").body, api.KeysPath)
	r.contains(r.call(200, "GET", "/dashboard/keys.js", "").body, "function")
}
