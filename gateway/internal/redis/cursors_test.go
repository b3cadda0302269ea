package redis

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// scans are the forms of a scan over the keys of withScans.
var scans = []string{"scan", "hscan h", "sscan s", "zscan z"}

// withScans returns a connection to keys and collections that each need several calls of a scan.
func withScans(d *testFrontend) *peer {
	p := d.dial()
	require.Equal(d.t, "+OK", p.do(numbered("mset", 2500, "k#", "v")...))
	for _, fill := range [][]string{numbered("hset h", 300, "m#", "v"), numbered("sadd s", 300, "m#"), numbered("zadd z", 300, "1", "m#")} {
		require.Equal(d.t, ":300", p.do(fill...))
	}
	return p
}

func TestCursorSurvivesLuasNumbers(t *testing.T) {
	const script = `local cursor, count = 0, 0
		repeat
			ARGV[#ARGV] = %s
			local page = redis.call(unpack(ARGV))
			cursor, count = tonumber(page[1]), count + #page[2]
		until cursor == 0
		return count`
	p := withScans(open(t, newMemory(), smallPages))
	for _, text := range []string{"tostring(cursor)", "'' .. cursor", "cjson.encode(cursor)"} {
		for i, want := range []string{":2503", ":600", ":300", ":600"} {
			args := append([]string{"eval", fmt.Sprintf(script, text), "0"}, strings.Fields(scans[i]+" 0")...)
			require.Equal(t, want, p.do(args...), "%s with %s", scans[i], text)
		}
	}
}

func TestUnknownCursorRestartsTheScan(t *testing.T) {
	d := open(t, newMemory(), smallPages)
	p, other := withScans(d), open(t, d.store, smallPages).dial()
	page := func(p *peer, scan, cursor string) (next, items string) {
		p.send(strings.Fields(scan + " " + cursor))
		r := p.read()
		require.Len(t, r.items, 2, r.String())
		return r.items[0].text, r.items[1].String()
	}
	for _, scan := range scans {
		cursor, first := page(p, scan, "0")
		_, second := page(other, scan, cursor)
		require.NotEqual(t, first, second)

		_, err := d.store.Delete(t.Context(), []byte(layout.CursorsPrefix+cursor)) // as its TTL does
		require.NoError(t, err)
		for _, unknown := range []string{cursor, "12345", "18446744073709551615"} {
			next, items := page(other, scan, unknown)
			require.Equal(t, first, items, scan)
			_, items = page(p, scan, next)
			require.Equal(t, second, items, scan)
		}
	}
	ofHash, _ := page(p, "hscan h", "0")
	require.Equal(t, p.do("sscan", "s", "0"), p.do("sscan", "s", ofHash), "the cursor of another key")

	// A cursor that cannot be read may still exist.
	d.store.intercept(func(_ context.Context, ops []client.Op) error {
		if ops[0].Kind == client.OpGet && strings.HasPrefix(string(ops[0].Key), layout.CursorsPrefix) {
			return kverr.New(kverr.Unavailable, "offline")
		}
		return nil
	})
	p.expect("scan 12345 => -UNAVAILABLE…", "sscan s 12345 => -UNAVAILABLE…", "scan x => -ERR invalid cursor")
}
