package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestWatchKeys(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 16, Redis: true})
	t.Run("recipes", func(t *testing.T) { testRecipes(t, f) })
	t.Run("renewals", func(t *testing.T) { testRenewals(t, f) })
	t.Run("renewals of Redis", func(t *testing.T) { testRedisRenewals(t, f) })
	t.Run("command", func(t *testing.T) {
		f.kring(t, "put", "c/1", "a\x1b")
		_, out := f.kring(t, "watch", "c/", "--since", "damaged", "--values", "-n", "1")
		require.Regexp(t, `^reset\nput +\d+  c/1  "?a\\x1b"?\n$`, out)
		code, out := f.kring(t, "watch", "c/1", "--exact", "--initial", "--exec", "exit 3")
		require.Equal(t, exit.Failed, code)
		require.Contains(t, out, "exit status 3")
	})
	t.Run("one by one", func(t *testing.T) { testWatchOneByOne(t, f) })
	t.Run("kills", func(t *testing.T) { testWatchThroughKills(t, f) })
}

// testWatchOneByOne runs kring watch -n 1 again and again, each time from its last line. Each change must come once, first
// of the present state and then of the history.
func testWatchOneByOne(t *testing.T, f *fixture) {
	since := ""
	for round := range 2 {
		var want, got []string
		for i := range 4 {
			want = append(want, "one/"+strconv.Itoa(i))
			f.kring(t, "put", want[i], "v")
		}
		for range want {
			code, out := f.kring(t, "watch", "one/", "--initial", "--since", since, "-n", "1", "-o", "json")
			require.Equal(t, exit.OK, code, out)
			for line := range strings.Lines(out) {
				var c api.Change
				require.NoError(t, json.Unmarshal([]byte(line), &c), out)
				since = c.Position
				if c.Key != nil {
					got = append(got, c.Key.Key)
				}
			}
		}
		require.ElementsMatch(t, want, got, "round %d", round)
	}
}

// testWatchThroughKills counts a key up while both gateways and then all members are killed. The command must run once
// for each number.
func testWatchThroughKills(t *testing.T, f *fixture) {
	path, err := binary()
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*healthyWithin)
	defer cancel()
	_, position := f.watchUntilSynced(t, "")
	cmd := exec.CommandContext(ctx, path, "watch", "n/", "--since", position, "-n", "7", "--addr", strings.Join(f.bases, ","),
		"--timeout", "1m", "--exec", `echo $WATCH_EVENT $WATCH_KEY $(cat)`)
	printed, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines, n := bufio.NewScanner(printed), 0
	count := func() {
		n++
		code, out := f.kring(t, "incr", "n/1", "--timeout", "1m")
		require.Equal(t, exit.OK, code, out)
		require.True(t, lines.Scan())
		require.Equal(t, "put n/1 "+strconv.Itoa(n), lines.Text())
	}
	count()
	for _, killed := range [][]string{{"g1"}, {"g2"}, {"g1", "g2", "n1", "n2", "n3"}} {
		count()
		for _, act := range []func(string) error{f.Kill, f.Start} {
			for _, id := range killed {
				require.NoError(t, act(id))
			}
		}
		f.waitHealthy(t)
		count()
	}
	require.NoError(t, cmd.Wait())
}

// watchUntilSynced watches all keys. It returns how often each event came, and the position.
func (f *fixture) watchUntilSynced(t *testing.T, since string) (events map[string]int, position string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	events, synced := map[string]int{}, errors.New("synced")
	require.ErrorIs(t, f.rest[0].Watch(ctx, url.Values{"since": {since}}, func(c *api.Change) error {
		events[c.Event]++
		if c.Event != api.ChangeSynced {
			return nil
		}
		position = c.Position
		return synced
	}), synced)
	return events, position
}
