package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// eventsTold looks at the changes of each second, and returns the texts of the events.
func eventsTold(seconds int, at func(second int) map[string]changeProgress) (texts []string) {
	var s progressReporter
	for second := range seconds {
		for _, e := range s.pendingEvents(at(second), time.Unix(int64(second), 0)) {
			texts = append(texts, e.GetText())
		}
	}
	return texts
}

func TestAChangeHasAFewEvents(t *testing.T) {
	require.Equal(t, []string{
		"drain of n3: 100 of 400 copies moved", "drain of n3: waits: n2 is down", "drain of n3: 200 of 400 copies moved", "drain of n3: 300 of 400 copies moved",
	}, eventsTold(401, func(second int) map[string]changeProgress {
		c := changeProgress{name: "drain of n3", operationID: 7, copiesLeft: uint32(400 - second), copiesTotal: 400}
		if second == 20 || second > 120 && second < 180 {
			c.obstacle = "waits: n2 is down"
		}
		return map[string]changeProgress{"7": c}
	}))
}

func TestMovesWithoutAnOperationBeginAndEnd(t *testing.T) {
	require.Equal(t, []string{"moves for balance: began, 6 copies to move", "moves for balance: ended"}, eventsTold(20, func(second int) map[string]changeProgress {
		if second >= 6 && second != 12 { // a moment is too short
			return nil
		}
		return map[string]changeProgress{automaticMovesKey: {name: "moves for balance", copiesLeft: uint32(max(6-second, 1))}}
	}))
}

func TestJoinsShareOneProgressReport(t *testing.T) {
	l := &plan.Remaining{Table: &ring.Table{Partitions: make([]ring.Partition, 3)}}
	for i, node := range []string{"n7", "n8", "n9"} {
		l.Control.Open = append(l.Control.Open, &kringv1.Operation{
			Id: uint64(i + 1), Kind: state.OpJoin, NodeId: node, State: state.OpRunning, Moved: &kringv1.Amount{Copies: 2},
		})
		l.Moves = append(l.Moves, plan.Move{Partition: ring.PartitionID(i), To: ring.Replica{Node: ring.NodeID(node)}, Reason: ring.ReasonBalance})
	}
	require.Equal(t, map[string]changeProgress{"joins": {name: "join of n7, n8, n9", operationID: 1, copiesLeft: 3, copiesTotal: 9, operationCount: 3}}, changesInProgress(l))

	require.Equal(t, []string{"join of n7, n8: 60 of 100 copies moved"}, eventsTold(20, func(second int) map[string]changeProgress {
		if second < 5 {
			return map[string]changeProgress{"joins": {name: "join of n7, n8", copiesLeft: 90, copiesTotal: 100, operationCount: 2}}
		}
		return map[string]changeProgress{"joins": {name: "join of n8", copiesLeft: 40, copiesTotal: 50, operationCount: 1}}
	}), "the copies of a join that has ended still count")
}

func TestMovesWithoutAnOperationNameTheirReason(t *testing.T) {
	to := ring.Replica{Node: "n1", Store: 1}
	l := &plan.Remaining{Moves: []plan.Move{{To: to, Reason: ring.ReasonBalance}, {To: to, Reason: ring.ReasonSpread}}}
	require.Equal(t, changeProgress{name: "moves to other zones or machines", copiesLeft: 2}, changesInProgress(l)[automaticMovesKey])
	l.Moves, l.Control.Rebalance = l.Moves[:1], &kringv1.Rebalance{BalancePaused: true}
	require.Empty(t, changesInProgress(l))
}
