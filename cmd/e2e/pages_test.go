package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/tree"
)

// TestPagesAreNoKeys stores two trees and a value. Every command, route and view that lists or counts keys must see three keys.
// A new one belongs in this test.
func TestPagesAreNoKeys(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	address, ctx := fmt.Sprint("127.0.0.1:", ports[0]), t.Context()
	d := startDev(t, "--redis", address)
	c := redisClient(t, address, 2, 0)
	const fields, fieldBytes = 2000, 1000
	fill := `for i = 1, ARGV[1] do redis.call('hset', KEYS[1], 1000000 + i, string.rep('v', ARGV[2] - 7)) end return 1`
	require.NoError(t, c.Eval(ctx, fill, []string{"app/hash"}, fields, fieldBytes).Err())
	require.NoError(t, c.Eval(ctx, fill, []string{"draft"}, fields/10, fieldBytes).Err())
	require.NoError(t, c.Rename(ctx, "draft", "app/renamed").Err()) // its pages stay in the partition of "draft"
	require.NoError(t, c.ScriptFlush(ctx).Err())
	require.NoError(t, c.Set(ctx, "value", strings.Repeat("v", 50_000), 0).Err())
	keys, sizes := []string{"app/hash", "app/renamed", "value"}, []int{fields * fieldBytes, fields * fieldBytes / 10, 50_000}
	noPages := func(text string) string {
		t.Helper()
		for _, hidden := range tree.HiddenPrefixes {
			require.NotContains(t, text, hidden)
		}
		return text
	}
	run := func(args ...string) string { t.Helper(); return noPages(d.ok(t, args...)) }

	t.Run("Redis", func(t *testing.T) {
		require.EqualValues(t, 3, c.DBSize(ctx).Val())
		require.ElementsMatch(t, keys, c.Keys(ctx, "*").Val())
		scanned, _ := c.Scan(ctx, 0, "*", 1000).Val()
		require.ElementsMatch(t, keys, scanned)
		info := func() string { return c.Info(ctx, "keyspace").Val() }
		await.Until(t, "INFO has a count", func() bool { return strings.Contains(info(), "db0:") })
		require.Contains(t, info(), "db0:keys=3,")
	})
	t.Run("listings", func(t *testing.T) {
		require.Equal(t, keys, strings.Fields(run("ls")))
		require.Equal(t, "value", strings.TrimSpace(run("ls", "--reverse", "--limit", "1")))
		require.Equal(t, "3\n", run("ls", "--count"))
		for _, prefix := range append(tree.HiddenPrefixes[:], ".", ".redis/") {
			require.Equal(t, `{"complete":true,"keys":0}`+"\n", run("ls", prefix)+run("export", prefix))
			require.Equal(t, "0\n", run("ls", "--count", prefix))
			require.Regexp(t, `\n0 B +0% +0 +\(total\)`, run("du", prefix))
		}
		for _, lines := range []string{run("ls", "-o", "json"), noPages(streamOf(t, d.addr+api.KeysPath))} {
			require.Equal(t, 3, strings.Count(lines, "\n"))
			for i, line := range strings.SplitN(lines, "\n", 3) {
				var k api.Key
				require.NoError(t, json.Unmarshal([]byte(line), &k))
				require.InEpsilon(t, sizes[i], k.Bytes, 0.02, k.Key)
			}
		}
		watched := run("watch", "", "--initial", "--limit", "3")
		for _, key := range keys {
			require.Contains(t, watched, key)
		}
	})
	t.Run("du", func(t *testing.T) {
		var v api.Usage
		require.NoError(t, json.Unmarshal([]byte(run("du", "-o", "json", "--timeout", "1m")), &v))
		require.Equal(t, []any{uint64(3), false, 2, 3}, []any{v.Total.Keys, v.Total.Estimate, len(v.Parts), len(v.Largest)})
		require.Equal(t, []any{"app/", uint64(2)}, []any{v.Parts[0].Prefix, v.Parts[0].Keys})
		require.InEpsilon(t, sizes[0]+sizes[1], v.Parts[0].Bytes, 0.02)
		for i, k := range v.Largest {
			require.Equal(t, keys[i], k.Key)
			require.InEpsilon(t, sizes[i], k.Bytes, 0.02, k.Key)
		}
	})
	t.Run("busy", func(t *testing.T) {
		for i := range 300 {
			require.NoError(t, c.HSet(ctx, "app/hash", 1000001, fmt.Sprintf("%0*d", fieldBytes-7, i)).Err())
		}
		run("busy")
		run("busy", "-o", "json")
	})
	t.Run("dashboard", func(t *testing.T) {
		p := browser.Open(t)
		p.Navigate(d.addr + "/#/space")
		p.UntilText("#panel", "app/renamed")
		require.Regexp(t, `app/hash\s+1.9 MiB`, noPages(p.Text("#panel")))
		p.Click("app/hash")
		p.UntilText(".elements", "1000001")
		require.Regexp(t, `app/hash\s+1.9 MiB`, noPages(p.Text("#panel")))
		p.Click("Activity")
		p.UntilText("#panel", "Operations")
		noPages(p.Text("#panel"))
		require.Empty(t, p.Faults())
	})
	t.Run("copies of the data", func(t *testing.T) {
		target, exported := t.TempDir(), run("export")
		run("backup", target)
		require.Regexp(t, `\b3 keys`, run("backup", "verify", target))
		require.Contains(t, run("restore", target, "--dry-run", "--overwrite"), "keys to write: 3, of which 3 exist")
		require.Contains(t, run("restore", target, "--overwrite"), "keys written: 3\n")
		require.Regexp(t, `\b2 keys`, run("del", "--prefix", "app/"))
		out, code := d.kring(t, []byte(exported), "import", "-")
		require.Equal(t, exit.OK, code)
		noPages(out)
		require.Equal(t, keys, strings.Fields(run("ls")))
	})
}

// streamOf returns the answer of a route as lines of JSON.
func streamOf(t *testing.T, address string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	require.NoError(t, err)
	request.Header.Set("Accept", ndjson)
	answer, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, answer.StatusCode, "%s", body)
	return string(body)
}
