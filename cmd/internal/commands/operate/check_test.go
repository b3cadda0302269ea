package operate

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestCheckResults(t *testing.T) {
	begun := &api.Check{Nodes: []api.NodeCheck{{Node: "n1", Store: "a", Completed: 3, Running: true}}}
	for _, c := range []struct {
		now              api.NodeCheck
		printed, verdict string
	}{
		{api.NodeCheck{Store: "a", Completed: 4}, "intact", ""},
		{api.NodeCheck{Store: "b"}, "data directory replaced, not refilled yet", ""},
		{api.NodeCheck{Store: "a", Completed: 4, Repaired: 1}, "n1    repaired", ""},
		{api.NodeCheck{Store: "a", Completed: 4, Repaired: 1, LostValues: 1, LostKeys: []string{"k"}}, "intact value of k", "n1 has damaged data"},
		{api.NodeCheck{Store: "a", Completed: 3, Running: true, Damage: "a checksum"}, "n1: a checksum", "n1 has damaged data"},
		{api.NodeCheck{Store: "a", Completed: 4, NotCompared: 2}, "2 not compared", "were not compared"},
		{
			api.NodeCheck{Store: "a", Completed: 4, Differences: []api.Difference{{Partition: 7, From: []string{"n2", "n3"}}}},
			"partition 7: the copy on n1 differs from n2, n3", "copies on n1 differ",
		},
	} {
		c.now.Node = "n1"
		now := &api.Check{Nodes: []api.NodeCheck{c.now}}
		running, silent := countUnfinishedChecks(begun, now)
		require.Zero(t, running+silent, c.printed)
		var b strings.Builder
		require.NoError(t, printCheck(&b, begun, now, false, time.Now()))
		require.Contains(t, b.String(), c.printed)
		if err := checkFindingsError(begun, now); c.verdict == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.verdict)
		}
	}
	running, _ := countUnfinishedChecks(begun, begun)
	require.Equal(t, 1, running)
	gone := &api.Check{Silent: []api.Silent{{Node: "n1"}}}
	_, silent := countUnfinishedChecks(begun, gone)
	require.Equal(t, 1, silent)
	require.ErrorContains(t, checkFindingsError(begun, gone), "n1 did not answer")
}

func TestCheckWaitsForARefill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f checkFlags
		began := time.Now()
		slow := func(context.Context) (bool, string, error) {
			return time.Since(began) > time.Hour, time.Since(began).Truncate(time.Minute).String(), nil
		}
		require.NoError(t, f.awaitRefill(t.Context(), io.Discard, slow, []string{"n1"}))
		require.Greater(t, time.Since(began), time.Hour)
		stuck := func(context.Context) (bool, string, error) { return false, "16 partitions lack copies", nil }
		require.ErrorContains(t, f.awaitRefill(t.Context(), io.Discard, stuck, []string{"n1"}), "n1 must still be refilled")
	})
}

func TestCheckIgnoresANodeThatJoinsMeanwhile(t *testing.T) {
	after := &api.Check{Nodes: []api.NodeCheck{{Node: "n4"}}}
	require.NoError(t, checkFindingsError(&api.Check{}, after))
	require.ErrorContains(t, checkFindingsError(&api.Check{Silent: []api.Silent{{Node: "n4"}}}, after), "n4 was not checked")
}

func TestCheckDoesNotWaitForARemovedNode(t *testing.T) {
	begun := &api.Check{Nodes: []api.NodeCheck{{Node: "n4", Running: true}, {Node: "n5", Running: true}}}
	running, silent := countUnfinishedChecks(begun, &api.Check{Silent: []api.Silent{{Node: "n5"}}})
	require.Equal(t, []int{0, 1}, []int{running, silent})
}
