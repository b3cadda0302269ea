package client

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// syncedHub returns a hub with a watch of all keys that has caught up at n0.
func syncedHub(t *testing.T) (*hubWorld, *hubWatch) {
	w := newHubWorld(0)
	x := w.begin(Range{}, 0)
	w.hub.admitPendingGroups()
	for range 4 {
		w.exchange(w.nodes[0], true)
		w.serve(w.nodes[0], true)
	}
	require.True(t, x.synced)
	w.hub.takeChanges(x.watch)
	return w, x
}

func TestRacePositionNeedsTheConfirmationOfThePresentFeed(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*watchHub, *kringv1.ScanResponse)
		want      ChangeKind
	}{
		"nothing":         {func(*watchHub, *kringv1.ScanResponse) {}, ChangePosition},
		"the feed breaks": {func(h *watchHub, _ *kringv1.ScanResponse) { h.feeds["n0"].markClosed() }, ChangeStalled},
		"a failover": {func(h *watchHub, _ *kringv1.ScanResponse) {
			h.applyMap(hubTable(func() int { return 1 }))
		}, ChangeStalled},
		"a lease ends": {func(_ *watchHub, resp *kringv1.ScanResponse) {
			resp.Refused = []*kringv1.ScanResponse_Refusal{{Partition: 1}}
		}, ChangeStalled},
	} {
		w, x := syncedHub(t)
		f := w.hub.feeds["n0"]
		req, resp := w.hub.buildConfirmRequest(f), &kringv1.ScanResponse{}
		c.meanwhile(w.hub, resp)
		x.changedSincePosition = true
		for range stallAfterTicks {
			w.hub.handleConfirmation(f, req, resp)
			w.hub.tick()
		}
		events := w.hub.takeChanges(x.watch)
		require.Len(t, events, 1, name)
		require.Equal(t, c.want, events[0].Kind, name)
	}
}

func TestRaceGenerationWaitsForTheLastFilter(t *testing.T) {
	w, _ := syncedHub(t)
	f := w.hub.feeds["n0"]
	before := f.generation
	for i := range maxFiltersPerRequest + 1 {
		w.begin(OneKey(fmt.Append(nil, i)), 0)
	}
	require.Equal(t, before, w.hub.nextRequest(f).GetNumber())
	require.Equal(t, w.hub.generation, w.hub.nextRequest(f).GetNumber())
}

func TestRaceLateAnswerCausesNoReset(t *testing.T) {
	w := newHubWorld(0)
	x := w.begin(Range{}, 0)
	w.hub.admitPendingGroups()
	missing := func(node ring.NodeID, after uint64) {
		w.hub.receive(w.hub.getOrCreateFeed(node),
			&kringv1.FeedResponse{Read: true, Runs: []*kringv1.FeedRun{{After: after, Missing: true}}})
	}
	missing("n1", 0) // The hub has not asked this node since the last partition map.
	missing("n0", 0)
	missing("n1", 7)
	require.NoError(t, x.removeReason)
	missing("n1", 0)
	require.ErrorIs(t, x.removeReason, errWatchReset)
}

// A node has read a run without the filter of a later watch. The run arrives when that node is the primary again.
func TestRaceRunArrivesAfterTwoFailovers(t *testing.T) {
	w := newHubWorld(0)
	n0, n1 := w.nodes[0], w.nodes[1]
	settle := func(n *hubNode) {
		for range 4 {
			w.hub.admitPendingGroups()
			w.exchange(n, true)
			w.serve(n, true)
			for i := range w.watches {
				w.consume(i)
			}
		}
	}
	w.watches = append(w.watches, w.begin(Range{Prefix: []byte("a")}, 0))
	settle(n0)
	p := ring.PartitionOf([]byte("b1"), hubPartitions)
	w.logs[p], n0.applied[p] = []string{"b1"}, 1
	w.serve(n0, false)

	w.hub.applyMap(hubTable(func() int { return 1 }))
	later := w.begin(Range{Prefix: []byte("b")}, 1)
	w.watches = append(w.watches, later)
	settle(n1)
	require.True(t, later.synced)
	w.hub.applyMap(hubTable(func() int { return 0 }))
	settle(n0)
	require.NoError(t, w.failure)
	require.EqualValues(t, 1, later.has[p])
}
