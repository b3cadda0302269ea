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
