package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// eventsTold looks at the changes of each second, and returns the texts of the events.
func eventsTold(seconds int, at func(second int) map[string]storyFacts) (texts []string) {
	var s stories
	for second := range seconds {
		for _, e := range s.look(at(second), time.Unix(int64(second), 0)) {
			texts = append(texts, e.GetText())
		}
	}
	return texts
}

func TestAChangeHasAFewEvents(t *testing.T) {
	require.Equal(t, []string{
		"drain of n3: 100 of 400 copies moved", "drain of n3: waits: n2 is down", "drain of n3: 200 of 400 copies moved", "drain of n3: 300 of 400 copies moved",
	}, eventsTold(401, func(second int) map[string]storyFacts {
		c := storyFacts{name: "drain of n3", operation: 7, left: uint32(400 - second), total: 400}
		if second == 20 || second > 120 && second < 180 {
			c.obstacle = "waits: n2 is down"
		}
		return map[string]storyFacts{"7": c}
	}))
}

func TestMovesWithoutAnOperationBeginAndEnd(t *testing.T) {
	require.Equal(t, []string{"moves for balance: began, 6 copies to move", "moves for balance: ended"}, eventsTold(20, func(second int) map[string]storyFacts {
		if second >= 6 && second != 12 { // a moment is too short
			return nil
		}
		return map[string]storyFacts{unordered: {name: "moves for balance", left: uint32(max(6-second, 1))}}
	}))
}

func TestJoinsHaveOneStory(t *testing.T) {
	l := &plan.Remaining{Table: &ring.Table{Partitions: make([]ring.Partition, 3)}}
	for i, node := range []string{"n7", "n8", "n9"} {
		l.Control.Open = append(l.Control.Open, &kringv1.Operation{
			Id: uint64(i + 1), Kind: state.OpJoin, NodeId: node, State: state.OpRunning, Moved: &kringv1.Amount{Copies: 2},
		})
		l.Moves = append(l.Moves, plan.Move{Partition: ring.PartitionID(i), To: ring.Replica{Node: ring.NodeID(node)}, Reason: ring.ReasonBalance})
	}
	require.Equal(t, map[string]storyFacts{"joins": {name: "join of n7, n8, n9", operation: 1, left: 3, total: 9, operations: 3}}, changesOf(l))

	require.Equal(t, []string{"join of n7, n8: 60 of 100 copies moved"}, eventsTold(20, func(second int) map[string]storyFacts {
		if second < 5 {
			return map[string]storyFacts{"joins": {name: "join of n7, n8", left: 90, total: 100, operations: 2}}
		}
		return map[string]storyFacts{"joins": {name: "join of n8", left: 40, total: 50, operations: 1}}
	}), "the copies of a join that has ended still count")
}

func TestMovesWithoutAnOperationNameTheirReason(t *testing.T) {
	to := ring.Replica{Node: "n1", Store: 1}
	l := &plan.Remaining{Moves: []plan.Move{{To: to, Reason: ring.ReasonBalance}, {To: to, Reason: ring.ReasonSpread}}}
	require.Equal(t, storyFacts{name: "moves to other zones or machines", left: 2}, changesOf(l)[unordered])
	l.Moves, l.Control.Rebalance = l.Moves[:1], &kringv1.Rebalance{BalancePaused: true}
	require.Empty(t, changesOf(l))
}
