package e2e

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

// testRecipes runs the code of docs/recipes.md.
func testRecipes(t *testing.T, f *fixture) {
	functions := strings.ReplaceAll(strings.Join(blocks(t, "docs/recipes.md", "sh"), "\n"), documented, f.bases[0])
	run := func(code string) []string {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "sleep() { :; }\n"+functions+code)
		cmd.Dir = t.TempDir()
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return strings.Fields(string(out))
	}
	checkExampleRecipes(t, "KRING_ADDR="+f.bases[0])
	// Each holder prints its token before and after some work.
	printed := run(`for who in a b c d; do (lock l $who; echo $token; curl -sfo /dev/null $KV/l; echo $token; unlock l) & done; wait`)
	require.Len(t, printed, 8)
	var tokens []int
	for _, text := range slices.Compact(printed) {
		token, err := strconv.Atoi(strings.Trim(text, `"`))
		require.NoError(t, err)
		tokens = append(tokens, token)
	}
	require.Len(t, tokens, 4)
	require.IsIncreasing(t, tokens)

	require.Contains(t, []string{"aa aa aa bb bb bb", "bb bb bb aa aa aa"}, strings.Join(run(`
step() { echo $who$(curl -sf $KV/leader); n=$((n+1)); [ $n -lt 3 ]; }
for who in a b; do lead leader $who step & done; wait`), " "))
	require.Equal(t, []string{"once"}, run(`step() { echo once; curl -sf -X PUT -d b $KV/deposed; }; lead deposed a step`))

	// Only the owner removes a lock: neither a deposed leader does, nor a process that has never had it.
	require.Equal(t, []string{"b"}, run(`step() { curl -sf -X PUT -d b $KV/taken; }; lead taken a step; unlock taken; curl -s $KV/taken`))
	require.Equal(t, []string{"b"}, run(`curl -sf -X PUT -d b $KV/other; unlock other; curl -s $KV/other`))
	// The gateway refuses this key at once. The third request ends the shell, unless a pause comes first.
	require.Equal(t, []string{"paused"}, run(`sleep() { echo paused; exit; }
curl() { [ -e second ] && kill $$; [ -e first ] && : >second; : >first; command curl "$@"; }
lock "" a`))

	require.Equal(t, []string{"404", "404"}, run(`lock "job one" @a; lock job/2 a; unlock "job one"; unlock job/2
for key in job%20one job/2; do curl -so /dev/null -w '%{http_code} ' $KV/$key; done`))
	// The gateway applies each change, and restarts before it answers. The step takes a second lock.
	require.Equal(t, []string{"step", "step", "step", "404"}, run(`
curl() { if [ -e lost ]; then rm lost; command curl "$@"; else : >lost; command curl "$@" >/dev/null; return 52; fi; }
step() { echo step; lock inner a; unlock inner; n=$((n+1)); [ $n -lt 3 ]; }
lead restarted a step; command curl -so /dev/null -w '%{http_code}' $KV/restarted`))
	require.Equal(t, []string{"yes", "no", "yes"},
		run(`for who in 'Ann Müller?#' 'Ann Müller?#' Ann; do allowed "$who" 1 && echo yes || echo no; done`))

	require.Equal(t, []string{"yes", "yes", "no", "1"},
		run(`for i in 1 2 3; do allowed u 2 && echo yes || echo no; done; curl -sI $KV/rate/u | grep -ci kring-ttl`))
	require.Equal(t, []string{"put", "delete"}, run(`announce web/1 here; mkfifo events
(curl() { exec curl "$@"; }; discover web/ >events) &
while read -r event; do case $event in
  *'"synced"'*) announce web/1 here; send -X DELETE $KV/services/web/1 ;;
  *'"put"'*) echo put ;;
  *'"delete"'*) echo delete; kill $!; break ;;
esac; done <events`))
	testCacheRecipe(t, f)
}

func testCacheRecipe(t *testing.T, f *fixture) {
	source, err := os.ReadFile("recipes_test.go")
	require.NoError(t, err)
	require.Contains(t, string(source), blocks(t, "docs/recipes.md", "go")[0])
	c, err := client.Open(t.Context(), client.Config{Seeds: client.StaticSeeds(f.bases[0])})
	require.NoError(t, err)
	var cache sync.Map
	has := func(want string) {
		await.Until(t, "the cache has "+want, func() bool {
			value, _ := cache.Load("users/1")
			text, _ := value.([]byte)
			return string(text) == want
		})
	}
	f.kring(t, "put", "users/1", "old")
	ended := make(chan error)
	go func() { ended <- keepFresh(t.Context(), c, &cache) }()
	has("old")
	f.kring(t, "put", "users/1", "new")
	has("new")
	f.kring(t, "del", "users/1")
	has("")
	require.NoError(t, c.Close())
	require.Error(t, <-ended)
}

func keepFresh(ctx context.Context, c *client.Client, cache *sync.Map) error {
	users := client.Range{Prefix: []byte("users/"), Values: true}
	for change, err := range c.Watch(ctx, users, client.WatchOptions{Initial: true}) {
		switch {
		case err != nil:
			return err
		case change.Kind == client.ChangePut:
			cache.Store(string(change.Key), change.Value)
		case change.Kind == client.ChangeDelete:
			cache.Delete(string(change.Key))
		case change.Kind == client.ChangeReset:
			cache.Clear()
		case change.Kind == client.ChangeStalled:
			slog.Warn("the cache may be out of date", "reason", change.Stall.Reason)
		}
	}
	return nil
}
