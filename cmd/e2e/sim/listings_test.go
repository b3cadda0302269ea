//go:build sim

package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/seeded"
)

// TestListingsKeepStableKeys lists keys that never change in every way, while their neighbours of all types and sizes
// are deleted, expire and change their type.
func TestListingsKeepStableKeys(t *testing.T) {
	seed, _ := seeded.Range(1, 1)
	o, err := simulate(t, seed, (*world).listAmongChanges)
	require.NoError(t, err)
	require.Empty(t, o.Violations, o.dir)
}

var stableKey = regexp.MustCompile(`app/\d-stable`)

func (w *world) listAmongChanges() {
	c := w.newCluster("", shape{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 8, Replicas: 1, MinInSync: 1})
	for _, node := range c.of(identity.Node) {
		w.network.Slow(node.ip, w.between(30*time.Millisecond, 60*time.Millisecond))
	}
	port, stopped, paused := c.redisClients()[0], false, false
	var stable []string
	var writers []func()
	for i := range 10 {
		stable = append(stable, fmt.Sprintf("app/%d-stable", i))
		// The gateway takes several round trips for this hash, so later keys can change after the nodes have listed them.
		need(ask(w, func(ctx context.Context) (int64, error) {
			return port.HSet(ctx, stable[i], words("%s", numbered(" %d "+strings.Repeat("v", 300), 200))).Result()
		}))
		writers = append(writers, c.beside(func() {
			for !stopped {
				if paused {
					c.sleep(time.Second)
					continue
				}
				c.changeNeighbour(port, fmt.Sprintf("app/%d-neighbour", i))
			}
		}))
	}
	expect := func(name string, want []string, text string) {
		got := stableKey.FindAllString(text, -1)
		c.check(safety, slices.Equal(got, want), "%s has the stable keys %v", name, got)
	}
	reversed := slices.Clone(stable)
	slices.Reverse(reversed)
	keys := func(ctx context.Context) ([]string, error) { return port.Keys(ctx, "app/*").Result() }
	for range 4 {
		for _, options := range []string{"", "&values=true", "&values=true&separator=/"} {
			query := fmt.Sprint("prefix=app/&limit=", pick(w, 3, 7, 10), options)
			expect("pages of "+query, stable, c.allPages(query))
			expect("reverse pages of "+query, reversed, c.allPages(query+"&reverse=true"))
		}
		limited := c.listingText("prefix=app/&values=true&limit=10&summary=true", "application/x-ndjson")
		c.check(safety, strings.HasSuffix(limited, `"keys":10}`+"\n"), "a stream ends before its limit")
		expect("a stream", stable, c.listingText("prefix=app/&values=true", "application/x-ndjson"))
		exported := filepath.Join(w.dir, "export")
		err := c.kring("export", "app/", "--file", exported).err()
		c.check(progress, err == nil, "an export fails: %v", err)
		expect("an export", stable, string(need(os.ReadFile(exported))))
		// A watch reads one collection at a time, so it catches up only after the writers have paused.
		pausing := c.beside(func() { c.sleep(3 * time.Second); paused = true })
		expect("a watch", stable, c.presentState("app/"))
		pausing()
		paused = false
		expect("KEYS", stable, fmt.Sprint(need(ask(w, keys))))
		expect("SCAN", stable, need(ask(w, func(ctx context.Context) (all string, _ error) {
			found := port.ScanType(ctx, 0, "app/*", 1, "hash").Iterator()
			for key := range found.Vals(ctx) {
				all += key
			}
			return all, found.Err()
		})))
	}
	must(c.kring("del", "--prefix", "app/").err())
	expect("a deleted prefix", nil, fmt.Sprint(need(ask(w, keys))))
	stopped = true
	for _, wait := range writers {
		wait()
	}
}

// changeNeighbour gives a key a random type and size, and soon removes or replaces that value.
func (c *cluster) changeNeighbour(port *redis.Client, key string) {
	run := func(args ...any) {
		need(ask(c.world, func(ctx context.Context) (any, error) { return port.Do(ctx, args...).Result() }))
	}
	create := pick(c.world, []any{"HSET", key}, []any{"RPUSH", key}, []any{"SADD", key}, []any{"ZADD", key},
		[]any{"XADD", key, "*"})
	for i := range pick(c.world, 1, 70, 70) {
		create = append(create, i, fmt.Sprint(i, strings.Repeat("v", 1000)))
	}
	if c.chance(10) {
		create = []any{"SET", key, strings.Repeat("v", pick(c.world, 0, 5000, 500_000))}
	}
	run("DEL", key)
	run(create...)
	c.sleep(c.between(0, time.Second))
	create[len(create)-1] = "changed" // A listing that has the old head must now read the key again.
	run(create...)
	run(pick(c.world, []any{"DEL", key}, []any{"PEXPIRE", key, 10}, []any{"SET", key, "v"})...)
	c.sleep(c.between(0, time.Second))
}

func (c *cluster) listingText(query, accept string) string {
	return string(need(ask(c.world, func(ctx context.Context) ([]byte, error) {
		answer, err := c.rest.Do(ctx, rest.Request{
			Method: http.MethodGet, Path: api.KeysPath, Query: need(url.ParseQuery(query)),
			Header: http.Header{"Accept": {accept}},
		})
		if err != nil {
			return nil, err
		}
		defer answer.Body.Close()
		return io.ReadAll(answer.Body)
	})))
}

func (c *cluster) allPages(query string) (keys string) {
	for cursor, more := "", true; more; more = cursor != "" {
		var page api.Keys
		must(json.Unmarshal([]byte(c.listingText(query+"&cursor="+cursor, "application/json")), &page))
		for i := range page.Keys {
			keys += page.Keys[i].Key
		}
		cursor = page.Next
	}
	return keys
}

func (c *cluster) presentState(prefix string) string {
	keys, _ := c.watchUntilSynced(url.Values{"prefix": {prefix}, "values": {"true"}, "initial": {"true"}})
	return keys
}

// watchUntilSynced returns the keys that a watch reports until it has caught up, and its position then.
func (c *cluster) watchUntilSynced(query url.Values) (keys, position string) {
	ctx, cancel := context.WithTimeout(context.Background(), recoveryTimeout)
	defer cancel()
	var err error
	c.as(c.desk, func() {
		err = c.rest.WatchWithInterruptions(ctx, query, func(change *api.Change) error {
			if change.Event == api.ChangeReset {
				keys = ""
			}
			if change.Key != nil {
				keys += change.Key.Key
			}
			if change.Event != api.ChangeSynced {
				return nil
			}
			position = change.Position
			return io.EOF
		}, func(cause error) { c.logs.write(fmt.Sprintln("the watch is interrupted or resumes:", cause)) })
	})
	c.check(progress, errors.Is(err, io.EOF), "the watch %v does not catch up: %v", query, err)
	return keys, position
}

// TestJobsPassSlowValues runs the long jobs while one value takes longer than each of their timeouts.
func TestJobsPassSlowValues(t *testing.T) {
	o, err := simulate(t, 1, (*world).passSlowValues)
	require.NoError(t, err)
	require.Empty(t, o.Violations, o.dir)
}

func (w *world) passSlowValues() {
	const rate, size = 100_000, 4_000_000
	c := w.newCluster("", shape{
		Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Replicas: 1, MinInSync: 1, MaxValueBytes: 16 << 20,
	})
	value := make([]byte, size)
	for i := range value {
		value[i] = 'A' + byte(w.random.IntN(26))
	}
	watch := url.Values{"prefix": {"a/plain"}, "values": {"true"}}
	_, position := c.watchUntilSynced(watch)
	watch.Set("since", position)
	c.write("a/plain", string(value))
	push := []any{"RPUSH", "a/list"}
	for element := range slices.Chunk(value[:size/4], 10_000) {
		push = append(push, element)
	}
	port, node := c.redisClients()[0], c.of(identity.Node)[0]
	need(ask(w, func(ctx context.Context) (any, error) { return port.Do(ctx, push...).Result() }))

	once := func(name string, job func()) {
		began := time.Now()
		job()
		c.check(cost, time.Since(began) < 3*size/rate*time.Second/2, "%s takes %v", name, time.Since(began))
	}
	command := func(format string, args ...any) {
		once(format, func() {
			err := c.kring(words(format+" --timeout 15s", args...)...).err()
			c.check(progress, err == nil, "%s fails: %v", format, err)
		})
	}
	file := filepath.Join(w.dir, "export")
	for i, slow := range []*machine{node.machine, c.desk.machine} {
		heal := w.network.Limit(slow.ip, rate)
		command("export a/ --file %s", file)
		command("backup %s%d", file, i)
		once("a new watch", func() { c.check(safety, c.presentState("a/") == "a/lista/plain", "a watch lacks keys") })
		c.sleep(2 * time.Minute) // The gateway closes its idle feed.
		once("a resumed watch", func() {
			keys, _ := c.watchUntilSynced(watch)
			c.check(safety, keys == "a/plain", "a resumed watch has the keys %q", keys)
		})
		heal()
	}
	heal := w.network.Limit(c.desk.machine.ip, rate)
	command("import %s", file)
	heal()
	w.network.Limit(node.ip, rate)
	throttled := c.beside(func() {
		c.sleep(5 * time.Second)
		w.network.Limit(node.ip, 100)
	})
	once("a stalled export", func() {
		r := c.kring(words("export a/plain --file %s --timeout 8s", file)...)
		c.check(truth, r.err() != nil && strings.Contains(r.output, "(503 "), "a stalled export says: %s", r.output)
	})
	throttled()
}
