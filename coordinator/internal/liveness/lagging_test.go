package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
)

// loneZone has n1 alone in zone c, and two nodes in zone a.
var loneZone = shape{4, 3, 2, []string{"c", "a", "b", "a", "a"}}

func TestALaggingCopyIsNoRedundancy(t *testing.T) {
	w := newWorld(loneZone, 1)
	n1 := w.nodes[0]
	n1.slow, n1.lags = true, true
	w.pass(outAfter - time.Second)
	require.Zero(t, w.began, "it may recover")
	w.end(t)
	for _, p := range w.table().Partitions {
		require.Len(t, p.InSync, 3)
		require.True(t, p.IsJoining(n1.replica()), "the copy stays for its zone")
	}
	for range 2 {
		n1.lags = !n1.lags
		w.end(t)
		require.Equal(t, partitions, w.began, "a copy that catches up displaces none")
	}
	w.heal(n1)
	w.end(t)
	w.checkZones()
	w.checkShares()
	w.verify(t)
}

func TestShortLagsAddUp(t *testing.T) {
	w := newWorld(loneZone, 1)
	w.nodes[0].slow = true
	w.rest()
	lagBriefly := func() {
		w.nodes[0].lags = true
		w.pass(200 * time.Millisecond)
		w.nodes[0].lags = false
		w.pass(10 * time.Second)
		w.verify(t)
	}
	w.tick = 100 * time.Millisecond
	lagBriefly()
	require.Zero(t, w.began, "a new primary may report late")
	for range 10 {
		lagBriefly()
	}
	w.end(t)
	require.Equal(t, partitions, w.began)
}

func TestAJoinerGetsItsShareBesideASidelinedZone(t *testing.T) {
	w := newFineWorld(loneZone, 64, 1)
	w.nodes[0].slow = true
	w.rest()
	joiner := w.addNode()
	w.awaitOperations()
	w.end(t)
	require.InDelta(t, 64.0/3, plan.CountCopies(w.table())[joiner.id], 1.5)
	require.Equal(t, w.state.CopiesOf(joiner.id), w.began)
}
