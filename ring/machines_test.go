package ring

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestZoneWithMachine(t *testing.T) {
	for joined, parts := range map[string][2]string{
		"": {"", ""}, "dc1/rack-2": {"dc1/rack-2", ""}, "machine=host3": {"", "host3"}, "dc1/rack-2/machine=host3": {"dc1/rack-2", "host3"},
	} {
		require.Equal(t, joined, JoinZone(parts[0], parts[1]))
		zone, machine := SplitZone(joined)
		require.Equal(t, parts, [2]string{zone, machine})
	}
}

// maxColocatedCopies returns the most copies that any partition has on one machine, and in one zone.
func maxColocatedCopies(table *Table) (onMachine, inZone int) {
	for i := range table.Partitions {
		machines, zones := map[string]int{}, map[string]int{}
		for _, r := range table.Partitions[i].InSync {
			zone, machine := failureDomains(table.Member(r.Node))
			machines[machine]++
			zones[zone]++
			onMachine, inZone = max(onMachine, machines[machine]), max(inZone, zones[zone])
		}
	}
	return onMachine, inZone
}

// TestCopiesSpreadOverMachinesAndZones forms each layout at once, and also lets it grow from its first three nodes.
func TestCopiesSpreadOverMachinesAndZones(t *testing.T) {
	for name, test := range map[string]struct {
		nodes             []string // the letter is the zone, or - for none; the digit is the machine
		onMachine, inZone int
	}{
		"three zones":      {[]string{"a1", "b2", "c3", "a4", "b5", "c6", "a7"}, 1, 1},
		"one zone":         {[]string{"a1", "a1", "a2", "a2", "a3", "a3"}, 1, 3},
		"two zones":        {[]string{"a1", "a1", "a1", "b2", "b2", "b3"}, 1, 2},
		"no zones":         {[]string{"-1", "-1", "-2", "-2", "-3", "-4"}, 1, 1},
		"some with a zone": {[]string{"a1", "a2", "a2", "-3", "-4"}, 1, 1},
		"two machines":     {[]string{"a1", "a1", "a1", "a1", "a2"}, 2, 3},
		"one machine":      {[]string{"a1", "a1", "a1", "a1"}, 3, 3},
	} {
		t.Run(name, func(t *testing.T) {
			var members []Member
			for i, at := range test.nodes {
				zone := map[bool]string{true: at[:1]}[at[0] != '-']
				members = append(members, testMember(i+1, JoinZone(zone, at[1:])))
			}
			grown := formed(t, testSettings(128, 3), members[:3])
			for _, m := range members[3:] {
				grown = grown.WithMember(grown.Version+1, m)
			}
			grown, _ = settle(t, grown, PlanOptions{}, 40)
			for _, table := range []*Table{formed(t, testSettings(128, 3), members), grown} {
				onMachine, inZone := maxColocatedCopies(table)
				require.Equal(t, []int{test.onMachine, test.inZone}, []int{onMachine, inZone})
				checkBalance(t, table)
			}
		})
	}
}

// TestRandomHistoriesWithMachines is TestRandomHistories for nodes that share machines.
func TestRandomHistoriesWithMachines(t *testing.T) {
	slowtest.Mark(t)
	for seed := range seeded.Each(t, 0, 20) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			h := &history{t: t, random: rand.New(rand.NewPCG(seed, 7)), out: make(map[NodeID]bool)}
			zones := [][]string{{""}, {"a"}, {"a", "b"}, {"a", "b", "c"}, {"", "a", "b"}}[h.random.IntN(5)]
			for machine := range 1 + h.random.IntN(8) {
				h.zones = append(h.zones, JoinZone(zones[machine%len(zones)], fmt.Sprint("host", machine)))
			}
			replicas := 1 + h.random.IntN(5)
			var members []Member
			for range max(replicas, 3) + h.random.IntN(10) {
				members = append(members, h.newMember())
			}
			t.Logf("machines %q, %d replicas", h.zones, replicas)
			h.table = formed(t, testSettings(256, uint32(replicas)), sortMembers(members))
			for range 10 {
				h.happen()
				h.plan()
			}
			if !h.rest() {
				return
			}
			machines := map[string]bool{}
			for _, m := range h.table.Members {
				machines[m.Zone] = true
			}
			if onMachine, _ := maxColocatedCopies(h.table); len(machines) >= replicas {
				require.Equal(t, 1, onMachine)
			}
			if len(machines) >= replicas || replicas <= 3 { // see computeMachineShares
				checkBalance(t, h.table)
			}
		})
	}
}
