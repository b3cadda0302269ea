package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestTooHeavyPartitionsAreNamed(t *testing.T) {
	in := &Input{
		State: state.New(), BusiestKeys: map[ring.PartitionID]string{7: "users/1"},
		Balance: &kringv1.Balance{
			Nodes: []*kringv1.Balance_Node{{LoadShare: 100, BytesShare: 1 << 30}, {LoadShare: 200, BytesShare: 1 << 29}},
			Heavy: []*kringv1.HeavyPartition{
				{Partition: 7, Hot: true, Load: 400}, {Partition: 8, Hot: true, Load: 210}, {Partition: 9, Large: true, Bytes: 3 << 30},
			},
		},
	}
	reasons := func() (all []string) {
		var l concernList
		l.addHeavyPartitions(in)
		for _, c := range l {
			all = append(all, c.GetReason())
		}
		return all
	}
	require.Equal(t, []string{
		`partition 7 has 400 requests a second, 2.0 times the share of a node; its busiest key is "users/1"`,
		"partition 9 has 3.0 GiB, 3.0 times the share of a node; 'kring du' shows its largest key",
	}, reasons())
	in.State.Access = &kringv1.AccessList{}
	require.NotContains(t, reasons()[0], "users/1", "a token without rights may read the status")
}

func TestOutgrownPartitions(t *testing.T) {
	for nodes, concerns := range map[int]int{3: 0, 4: 0, 5: 1} {
		var l concernList
		l.addTooFewPartitions(&ring.Table{Settings: ring.Settings{Replicas: 3}, Members: make([]ring.Member, nodes), Partitions: make([]ring.Partition, 16)})
		require.Len(t, l, concerns, "%d nodes", nodes)
	}
}

func TestPauseOfTheBalanceIsAWarning(t *testing.T) {
	s := statetest.Formed(t)
	for paused, count := range map[bool]int{true: 1, false: 0} {
		var l concernList
		s.Must(statetest.RebalanceCommand(&kringv1.Rebalance{BalancePaused: paused}))
		l.addBalancePaused(&Input{State: s.State})
		require.Len(t, l, count)
	}
}

func TestHeldMovesAreAWarning(t *testing.T) {
	var l concernList
	l.addHeldMoves(&Input{})
	require.Empty(t, l)
	l.addHeldMoves(&Input{HeldPartitions: 2})
	require.Equal(t, "moves for balance of 2 partitions are held, because they would undo earlier moves",
		l[0].GetReason())
	require.False(t, l[0].GetDegrades())
}
