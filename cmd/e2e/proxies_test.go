package e2e

import (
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
	a.proxy = p.Start(t, gateways...)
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
