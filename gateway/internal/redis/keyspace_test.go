package redis

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var update = flag.Bool("update", false, "rewrite testdata/stored.golden")

// TestStoredFormat holds the keys and values that later releases must read.
func TestStoredFormat(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	p.expect("set text v => +OK", "hset hash b 1 a 2 => :2", "sadd set y x => :2", "zadd zset 2 b 0.1 a inf c => :3", "rpush list x y x => :3",
		"select 15 => +OK", "set text v => +OK")
	p.do("script", "load", "return 1")
	var text strings.Builder
	for _, item := range d.store.items(client.Range{}) {
		fmt.Fprintf(&text, "%s %q %q\n", item.Key, item.Attributes.ContentType, item.Value)
	}
	if *update {
		require.NoError(t, os.WriteFile("testdata/stored.golden", []byte(text.String()), 0o644))
	}
	golden, err := os.ReadFile("testdata/stored.golden")
	require.NoError(t, err)
	require.Equal(t, string(golden), text.String())

	open(t, d.store).dial().expect("evalsha e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0 => :1", "zrange zset 0 -1 => *[$a $b $c]")
}

func TestKeysOfRESTClients(t *testing.T) {
	d := open(t, newMemory())
	attributes := client.Attributes{ContentType: "text/plain", Metadata: map[string]string{"by": "rest"}, Expires: time.UnixMilli(4e12)}
	d.store.set(t, "page", "a", client.WithAttributes(attributes))
	d.store.set(t, "broken", "*9\r\n", client.WithAttributes(client.Attributes{ContentType: "application/vnd.kring.hash"}))
	d.store.set(t, layout.ScriptsPrefix+strings.Repeat("0", 40), "return 'not my hash'")
	p := d.dial()
	p.expect("append page b => :2", "rename page moved => +OK", "hget broken f => -ERR the value has the content type…", "del broken => :1",
		"evalsha "+strings.Repeat("0", 40)+" 0 => -NOSCRIPT…")
	require.Equal(t, attributes, d.store.items(client.OneKey([]byte("moved")))[0].Attributes)
	p.expect("set moved c => +OK")
	require.Zero(t, d.store.items(client.OneKey([]byte("moved")))[0].Attributes)
}

func TestScanAndFlushSpareOtherDatabases(t *testing.T) {
	store := newMemory()
	peers := []*peer{open(t, store).dial(), open(t, store).dial()}
	p := peers[0]
	p.expect("select 1 => +OK", "set other 1 => +OK", "select 0 => +OK")
	want := slices.Concat([]string{".", ".red", ".redis", ".redis0", ".redisx", "\xff\xff"}, numbered("", 1000, "+#", "k#"))
	for _, key := range want {
		store.set(t, key, "v")
	}
	slices.Sort(want)
	var got []string
	pages := 0
	for cursor := "0"; pages == 0 || cursor != "0"; pages++ {
		p := peers[pages%2] // any gateway continues a cursor
		p.send([]string{"scan", cursor})
		page := p.read()
		cursor = page.items[0].text
		for _, key := range page.items[1].items {
			got = append(got, key.text)
		}
	}
	require.Equal(t, want, got)
	require.Equal(t, 3, pages)
	p.expect("dbsize => :2006", "keys .* => *[$. $.red $.redis $.redis0 $.redisx]", "keys .redis/* => *[]",
		"sadd kset a => :1", "scan 0 match ks* type set => *[$0 *[$kset]]", "scan 0 match ks* type hash => *[$0 *[]]",
		"multi => +OK", "keys * => -LIMIT Command not allowed inside a transaction…", "exec => -EXECABORT…",
		"flushdb => +OK", "dbsize => :0", "select 1 => +OK", "keys * => *[$other]", "flushall => +OK", "dbsize => :0")
}

func TestEmptyKeyIsAbsent(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	for command, want := range map[string]string{
		"get ": "$nil", "mget a ": "*[$nil $nil]", "del ": ":0", "expire  5": ":0", "hgetall ": "*[]", "watch ": "+OK",
		"incr ": "-LIMIT the key is empty…", "mset a 1  2": "-LIMIT the key is empty…", "rpush  x": "-LIMIT the key is empty…",
	} {
		p.requireAnswer(want, p.do(strings.Split(command, " ")...), command)
	}
	require.Zero(t, d.store.writeCount())
}

func TestPipelineSeesTheDefaultTTL(t *testing.T) {
	store := newMemory()
	var err error
	store.defaults, err = ring.NewDefaultTTLs([]ring.DefaultTTL{{Prefix: "c", Millis: 3_600_000}})
	require.NoError(t, err)
	p := open(t, store).dial()
	p.expect("set c1 v ex 5 => +OK", "persist c1 => :1", "set c2 v => +OK", "ttl c2 => :3600", "persist c2 => :1", "hset c3 f v => :1", "hlen c3 => :1")
	p.expect("ttl c1 => :-1", "ttl c2 => :-1", "type c3 => +hash", "persist c3 => :1")
}

func TestInfoCountsTheDatabasesOfItsToken(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	p.expect("mset a 1 b 2 => +OK", "select 3 => +OK", "set a 1 => +OK")
	await.Until(t, "the count", func() bool { return strings.Contains(p.do("info"), "db0") })
	require.Equal(t, "$# Keyspace\r\ndb0:keys=2,expires=0,avg_ttl=0\r\ndb3:keys=1,expires=0,avg_ttl=0\r\n", p.do("info", "keyspace"))
	require.Regexp(t, `(?s)used_memory:[1-9].*total_commands_processed:[1-9]`, p.do("info"))
	require.Equal(t, "$# Keyspace\r\n", d.reader().do("info", "keyspace"))
}
