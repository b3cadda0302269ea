package cause

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOfMove(t *testing.T) {
	nodes := map[string]*Node{
		"a1": {Zone: "a", Machine: "m"}, "a2": {Zone: "a", Machine: "m"}, "a3": {Zone: "a"}, "b1": {Zone: "b"}, "b2": {Zone: "b"}, "c1": {Zone: "c"},
		"lost": {Lost: true, Evacuating: true}, "drains": {Evacuating: true},
	}
	for move, want := range map[[2]string]Cause{
		{"gone", "c1"}: Repair, {"lost", "c1"}: Repair, {"drains", "c1"}: Drain,
		{"a1", "c1"}: Spread, {"a1", "a3"}: Spread, {"a1", "b2"}: Spread, {"b1", "b2"}: Balance, {"b1", "c1"}: Balance, {"a1", "a1"}: Balance,
	} {
		require.Equal(t, want, OfMove(move[0], move[1], []string{"a1", "a2", "b1"}, func(id string) *Node { return nodes[id] }), move)
	}
}
