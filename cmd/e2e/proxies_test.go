package e2e

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/proxy"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestAllCallsThroughProxies plays each scene of REST and of the commands once behind each proxy. The tests of package
// web have the limits, uploads that pause, slow answers and stopping gateways.
func TestAllCallsThroughProxies(t *testing.T) {
	slowtest.Mark(t)
	for _, p := range append([]proxy.Proxy{proxy.NginxBelowPath}, proxy.WithDefaults...) {
		t.Run(p.Name, func(t *testing.T) { playAllCallsThrough(t, p) })
	}
}

func playAllCallsThrough(t *testing.T, p proxy.Proxy) {
	p.Need(t)
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 16, Redis: true})
	a := newAllCalls(t, f)
	var gateways []string
	for _, base := range f.bases {
		gateways = append(gateways, strings.TrimPrefix(base, "http://"))
	}
	a.proxy, a.mayCutAnswers = p.Start(t, gateways...), p.MayCutAnswers
	played := allScenes()
	maps.DeleteFunc(played, func(name string, _ func(*round)) bool {
		usesREST := name == "redis/trees"
		return strings.HasPrefix(name, "go/") || strings.HasPrefix(name, "redis/") && !usesREST
	})
	played["cli/bench"] = func(r *round) {
		flags := strings.Fields("--keys 100 --rate 50 --warm-up 0 --duration 1s --max-failed 0 --clean")
		r.contains(r.cli("bench run", flags...), "p99")
	}
	a.playAll(t, played, 0)
	if t.Failed() {
		return
	}
	require.Nil(t, a.play(t.Context(), "names", 0, func(r *round) {
		r.requireUsed(t, slices.Concat(r.routes(), r.commands()))
	}))
}

// TestCommandsBehindAProxyWithAStoppedGateway has proxies that do not know of the stop.
func TestCommandsBehindAProxyWithAStoppedGateway(t *testing.T) {
	slowtest.Mark(t)
	const keys = 3000 // they exceed the ingress's limit for a body
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 2, Partitions: 4})
	running, stopped := strings.TrimPrefix(f.bases[0], "http://"), strings.TrimPrefix(f.bases[1], "http://")
	halfAlive := map[string]string{}
	for _, p := range proxy.WithDefaults {
		halfAlive[p.Name] = p.Start(t, running, stopped)
	}
	dead := proxy.Caddy.Start(t, stopped)
	require.NoError(t, <-f.stopLater("g2"))

	i := f.importing(t)
	for name, base := range halfAlive {
		var lines bytes.Buffer
		for key := range keys {
			fmt.Fprintf(&lines, `{"key":"%s/%d","value":"%01000d"}`+"\n", name, key, key)
		}
		cmd, out := i.command(t, base, "-")
		cmd.Stdin = &lines
		require.NoError(t, cmd.Run(), "%s: %s", name, out)
		cmd, out = i.command(t, base)
		cmd.Args = []string{"kring", "export", name + "/", "--addr", base}
		require.NoError(t, cmd.Run(), "%s: %.300s", name, out)
		require.Equal(t, keys, strings.Count(out.String(), `{"key":`), name)
	}
	cmd, out := i.command(t, dead, "-", "--timeout", "1s")
	cmd.Stdin = strings.NewReader(`{"key":"a","value":"1"}`)
	require.Error(t, cmd.Run())
	require.Contains(t, out.String(), "a proxy answered 502 Bad Gateway: its gateway is unreachable or has stopped")
}
