package redis

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func smallPages(_ *core.Config, c *Config) { c.pageBytes, c.sweepInterval = 64, 10*time.Millisecond }

func (d *testFrontend) awaitPages(n int) {
	d.t.Helper()
	await.Until(d.t, "the sweeper", func() bool { return d.store.ofTrees() <= n })
}

func (m *memory) stored(t *testing.T, key string) client.Value {
	t.Helper()
	value, err := m.Get(t.Context(), []byte(key))
	require.NoError(t, err)
	return value
}

func TestCommandOnALargeCollectionUsesFewPages(t *testing.T) {
	slowtest.Mark(t)
	store := newMemory()
	p := open(t, store).dial()
	for i := range 5 {
		from := strconv.Itoa(i)
		require.Equal(t, ":20000", p.do(numbered("hset h", 20_000, from+":#", "a value of some bytes")...))
		require.Equal(t, ":20000", p.do(numbered("zadd z", 20_000, "#", from+":#")...))
		require.Equal(t, ":"+strconv.Itoa(20_000*(i+1)), p.do(numbered("rpush l", 20_000, from+":#")...))
	}
	cold := open(t, store)
	p = cold.dial()
	for _, line := range []string{
		"hset h 2:777 other => :0", "hget h 4:19999 => $a value of some bytes", "hlen h => :100000", "zrank z 3:10000 => :50003",
		"zadd z -1 3:10000 => :0", "zcount z 10 (20 => :50", "zrangebyscore z 5 +inf limit 50000 1 => *[$1:10005]", "lindex l 70000 => $3:10000",
		"ltrim l 10 -50000 => +OK", "lpop l => $0:10", "del z => :1",
	} {
		before := testutil.ToFloat64(cold.metrics.pageReads)
		p.expect(line)
		require.LessOrEqual(t, testutil.ToFloat64(cold.metrics.pageReads)-before, 8.0, line)
	}
}

func TestPagesEndWithTheirCollection(t *testing.T) {
	d := open(t, newMemory(), smallPages)
	p := d.dial()
	for _, end := range []string{"del l => :1", "set l text => +OK", "pexpire l 1 => :1", "rpop l 500 => …", "rename other l => +OK", "flushdb => +OK"} {
		p.expect("del l => …", "set other 1 => +OK")
		require.Equal(t, ":500", p.do(numbered("rpush l", 500, "element #")...))
		require.Greater(t, d.store.ofTrees(), 100)
		p.expect(end)
		d.awaitPages(0)
	}
	p.do(numbered("rpush l", 500, "element #")...)
	p.expect("rename l {other}l => +OK", "ltrim {other}l 250 251 => +OK")
	d.awaitPages(3)
	p.expect("lrange {other}l 0 -1 => *[$element 250 $element 251]")
}

func TestSweeperSparesATreeThatIsRenamedOrRestored(t *testing.T) {
	d := open(t, newMemory(), func(_ *core.Config, c *Config) { c.pageBytes = 64 })
	p := d.dial()
	p.do(numbered("rpush l", 100, "element #")...)
	d.store.once(func(ops []client.Op) bool { return string(ops[0].Key) == "l" }, func() { p.expect("rename l moved => +OK") })
	name := tree.NewName("later")
	d.store.set(t, name.AnchorKey(), string(tree.Anchor{Stamp: 1, ProtectedUntil: time.Now().Add(time.Hour).UnixMilli(), Key: "later"}.Encode()))
	before := d.store.ofTrees()
	_, err := d.sweeper.Sweep(t.Context(), "")
	require.NoError(t, err)
	require.Equal(t, before, d.store.ofTrees())
	p.expect("lindex moved 50 => $element 50")
}

func TestPagesHaveNoDefaultTTL(t *testing.T) {
	store := newMemory()
	var err error
	store.defaults, err = ring.NewDefaultTTLs([]ring.DefaultTTL{{Prefix: "s", Millis: 1e9}, {Prefix: ".", Millis: 1e9}})
	require.NoError(t, err)
	p := open(t, store, smallPages).dial()
	p.do(numbered("sadd s", 100, "member #")...)
	require.False(t, store.stored(t, "s").Attributes.Expires.IsZero())
	for _, item := range store.items(client.Range{Prefix: []byte(layout.ReservedPrefix)}) {
		require.Zero(t, item.Attributes.Expires, "%s", item.Key)
	}
}

func TestFlatCollectionBecomesATreeUnlessItShrinks(t *testing.T) {
	store := newMemory()
	open(t, store).dial().do(numbered("rpush l", 100, "element #")...) // with large pages, it stays flat
	p := open(t, store, smallPages).dial()
	p.expect("lpop l => $element 0")
	require.Equal(t, "application/vnd.kring.list", store.stored(t, "l").Attributes.ContentType)
	p.expect("pexpire l 1000000 => :1", "rpush l a-longer-element => :100", "lindex l 0 => $element 1", "persist l => :1", "type l => +list")
	require.Equal(t, "application/vnd.kring.tree.list", store.stored(t, "l").Attributes.ContentType)
}

func TestCopiedHeadAndLostPageAreErrors(t *testing.T) {
	store := newMemory()
	open(t, store, smallPages).dial().do(numbered("rpush l", 100, "element #")...)
	p, head := open(t, store).dial(), store.stored(t, "l")
	store.set(t, "copy", string(head.Value), client.WithAttributes(head.Attributes))
	p.expect("lpop copy => -ERR the pages of the collection belong to another key…", "del copy => :1")
	_, err := store.DeletePrefix(t.Context(), []byte(ownkeys.PagesPrefix), nil)
	require.NoError(t, err)
	p.expect("lpop l => -ERR the collection has lost a page…", "del l => :1")
}

func TestReadThatOverlapsAWriteOfAnotherGatewayRunsAgain(t *testing.T) {
	store := newMemory()
	writer, reader := open(t, store, smallPages).dial(), open(t, store, smallPages).dial()
	writer.do(numbered("rpush l", 100, "element #")...)
	store.once(func(ops []client.Op) bool { return strings.HasPrefix(string(ops[0].Key), ownkeys.PagesPrefix) }, func() { writer.expect("lpop l => …") })
	reader.expect("lindex l 0 => $element 1")
}

// TestScanReturnsEachLastingMemberOnce changes the collection during the scan, and continues at the other gateway each time.
func TestScanReturnsEachLastingMemberOnce(t *testing.T) {
	store := newMemory()
	peers := []*peer{open(t, store, smallPages).dial(), open(t, store, smallPages).dial()}
	for scan, fill := range map[string][]string{
		"hscan": numbered("hset k", 300, "m#", "1"), "sscan": numbered("sadd k", 300, "m#"), "zscan": numbered("zadd k", 300, "1", "m#"),
	} {
		peers[0].expect("del k => …")
		peers[0].do(fill...)
		seen, calls := map[string]int{}, 0
		for cursor := ""; cursor != "0"; calls++ {
			p := peers[calls%2]
			p.send([]string{scan, "k", "0" + cursor, "match", "m*", "count", "7"})
			r := p.read()
			require.Len(t, r.items, 2, r.String())
			for _, item := range r.items[1].items {
				seen[item.text]++
				p.do(map[string]string{"hscan": "hdel", "sscan": "srem", "zscan": "zrem"}[scan], "k", item.text)
			}
			cursor = r.items[0].text
		}
		delete(seen, "1")
		require.Len(t, seen, 300, scan)
		require.Equal(t, 43, calls)
	}
}

func TestLargeAnswerIsRefusedWithoutReadingIt(t *testing.T) {
	store := newMemory()
	p := open(t, store).dial()
	p.do(numbered("rpush l", 30_000, "element #")...)
	p.do(numbered("sadd s", 30_000, "element #")...)
	small := open(t, store, func(c *core.Config, _ *Config) { c.MaxAnswerBytes = 1 << 20 })
	small.dial().expect("lrange l 0 -1 => -LIMIT the command needs more than the 1 MiB…", "smembers s => -LIMIT…", "lpop l 29000 => -LIMIT…",
		"llen l => :30000")
	require.Less(t, testutil.ToFloat64(small.metrics.pageReads), 10.0)
}

func TestApproximateTrimming(t *testing.T) {
	p := open(t, newMemory()).dial()
	require.Equal(t, ":299", p.do("eval", "for i = 1, 1099 do redis.call('xadd', 'x', 'maxlen', '~', 200, '*', 'n', i) end return redis.call('xlen', 'x')", "0"))
	p.expect("xtrim x maxlen ~ 0 limit 150 => :100", "xtrim x maxlen ~ 0 => :199", "exists x => :1")
}

func TestPagesOfDeletedCollectionsLeaveTheCache(t *testing.T) {
	d := open(t, newMemory(), smallPages, func(_ *core.Config, c *Config) { c.cacheTickInterval = time.Millisecond })
	p := d.dial()
	require.Equal(t, ":500", p.do(numbered("sadd s", 500, "member#")...))
	require.Positive(t, d.store.ofTrees())
	p.expect("del s => :1")
	await.Until(t, "the cache is empty", func() bool {
		d.pageCache.mu.Lock()
		defer d.pageCache.mu.Unlock()
		return d.pageCache.bytes == 0
	})
}
