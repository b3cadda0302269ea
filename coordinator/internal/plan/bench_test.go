package plan

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/ring"
)

// BenchmarkPlanner measures the planner's cost for a leader: a new plan, a look after a few partitions have changed,
// and a look without changes. It runs each while a node joins and while one drains.
func BenchmarkPlanner(b *testing.B) {
	for _, size := range []struct{ nodes, partitions int }{{10, 1024}, {100, 4096}, {1000, 16384}} {
		settings := ring.Settings{ClusterID: "k", Partitions: uint32(size.partitions), Replicas: 3, MinInSync: 2}
		table := &ring.Table{Version: 1, Settings: settings}
		for i := range size.nodes {
			table.Members = append(table.Members, ring.Member{Node: ring.NodeID(fmt.Sprintf("n%04d", i)), Store: 100, Boot: 1, Address: "x", State: ring.MemberUp})
		}
		partitions, err := ring.Initial(settings, table.Members)
		require.NoError(b, err)
		table.Partitions = partitions
		for name, table := range map[string]*ring.Table{"join": joined(table, "n9999"), "drain": drained(table, "n0003")} {
			b.Run(fmt.Sprintf("nodes=%d/partitions=%d/%s", size.nodes, size.partitions, name), func(b *testing.B) { benchmarkPlanner(b, table) })
		}
	}
}

func benchmarkPlanner(b *testing.B, table *ring.Table) {
	preferred, err := table.PreferredOwners()
	require.NoError(b, err)
	in := &Input{Table: table, View: viewOf(table, Healthy), Preferred: preferred, Rebalance: state.WithDefaults(nil)}
	b.Run("plan", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := Make(in); err != nil {
				b.Fatal(err)
			}
		}
	})
	var p Planner
	now := time.Now()
	refresh := func(in *Input) {
		if _, err := p.Refresh(in, func() time.Time { return now }); err != nil {
			b.Fatal(err)
		}
	}
	refresh(in)
	m := p.plan
	changed := applyChanges(b, table, m.changes)
	b.Run("changed", func(b *testing.B) {
		b.ReportAllocs()
		one, two := *in, *in
		two.Table = changed
		for i := 0; b.Loop(); i++ {
			refresh([]*Input{&one, &two}[i%2])
		}
	})
	b.Run("unchanged", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			refresh(in)
		}
	})
}
