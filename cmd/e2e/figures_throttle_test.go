package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/e2e/internal/netns"
	"github.com/kringdb/kring/gateway/api"
)

// Rates in bytes per second.
const (
	unlimited  = 1 << 40 // no disk reaches it
	narrowLink = 3 << 20 // transfers fill it before they exhaust the cores
)

// figureGuard measures how a sixth node joins a new cluster. There are three cases: under load on a narrow link with the
// guard, the same without it, and without load or limits. It needs root.
func figureGuard(t *testing.T) {
	require.NoError(t, netns.CheckSupported())
	out := newFigures("guard", "a sixth node joins, with and without the guard")
	defer func() { out.show(t) }()
	out.conditions = append(out.conditions, fmt.Sprintf("%d keys of 1 KiB", figureKeys(t)),
		fmt.Sprintf("under load, the link to the new node carries %s a second", mib(narrowLink)))
	var rate float64
	grown := grownPeak(t, 6)
	for _, guarded := range []bool{true, false} {
		name := map[bool]string{true: "guard on", false: "guard off"}[guarded]
		t.Run(name, func(t *testing.T) {
			r := startRebalancing(t, out, 6, true)
			require.NoError(t, r.links.LimitBandwidth("n6", narrowLink))
			if rate == 0 { // both runs use the same rate
				var what string
				rate, what = r.halfLoad(grown)
				out.conditions = append(out.conditions, what)
			}
			r.limit(func(l *api.Limits) { l.Guard.Off = !guarded })
			stop := r.tr.start(t, rate)
			o := r.apply(r.sixth())
			out.column(name, slices.Concat(o.latencies(), o.pace())...)
			require.Empty(t, o.tally.early)
			r.conclude(stop())
			if guarded { // without the guard, failures are a result, and the table shows them
				r.requireNoFailure(&o, name)
			}
		})
	}
	t.Run("no load", func(t *testing.T) {
		r := startRebalancing(t, out, 6, false)
		r.calm = 0
		r.limit(func(l *api.Limits) { l.Guard.Off, l.NodeBytesPerSecond = true, unlimited })
		o := r.apply(r.sixth())
		none := slices.Repeat([]measure{{value: "–"}}, len(o.latencies()))
		out.column("no load, guard off, no limit", slices.Concat(none, o.pace())...)
	})
}

func (r *rebalancing) sixth() change {
	return change{name: "5 to 6", nodes: r.control.Nodes(), grows: true, begin: func() { r.join("n6") }}
}

// limit changes the limits of moves.
func (f *fixture) limit(t *testing.T, change func(l *api.Limits)) {
	t.Helper()
	now, err := f.rest[0].Rebalance(t.Context())
	require.NoError(t, err)
	change(&now.Settings)
	_, err = f.rest[0].SetLimits(t.Context(), now.Settings)
	require.NoError(t, err)
}

func (r *rebalancing) limit(change func(l *api.Limits)) { r.fixture.limit(r.t, change) }

// pace returns how fast copies moved, from the start of the first until the last was in sync.
func (o *outcome) pace() []measure {
	in := o.sent.sum("in ")
	return []measure{
		measured("from the start of the node until the cluster is balanced", "%v", rounded(o.took)),
		measured("the moves took", "%v", rounded(o.tally.took())),
		measured("copies moved", "%d", o.tally.total()),
		measured("bytes moved", "%s", mib(in)),
		measured("bytes a second", "%s", mib(in/o.tally.took().Seconds())),
		measured("moves at once, at most", "%d", o.tally.most),
	}
}
