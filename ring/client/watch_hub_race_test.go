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
	w.hub.admit()
	for range 4 {
		w.exchange(w.nodes[0], true)
		w.serve(w.nodes[0], true)
	}
	require.True(t, x.synced)
	w.hub.take(x.watch)
	return w, x
}

func TestRacePositionNeedsTheConfirmationOfThePresentFeed(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*hub, *kringv1.ScanResponse)
		want      ChangeKind
	}{
		"nothing":         {func(*hub, *kringv1.ScanResponse) {}, ChangePosition},
		"the feed breaks": {func(h *hub, _ *kringv1.ScanResponse) { h.feeds["n0"].closed() }, ChangeStalled},
		"a failover": {func(h *hub, _ *kringv1.ScanResponse) {
			h.route(hubTable(func() int { return 1 }))
		}, ChangeStalled},
		"a lease ends": {func(_ *hub, resp *kringv1.ScanResponse) {
			resp.Refused = []*kringv1.ScanResponse_Refusal{{Partition: 1}}
		}, ChangeStalled},
	} {
		w, x := syncedHub(t)
		f := w.hub.feeds["n0"]
		req, resp := w.hub.question(f), &kringv1.ScanResponse{}
		c.meanwhile(w.hub, resp)
		x.changed = true
		for range stallAfter {
			w.hub.confirmed(f, req, resp)
			w.hub.tick()
		}
		events := w.hub.take(x.watch)
		require.Len(t, events, 1, name)
		require.Equal(t, c.want, events[0].Kind, name)
	}
}

func TestRaceGenerationWaitsForTheLastFilter(t *testing.T) {
	w, _ := syncedHub(t)
	f := w.hub.feeds["n0"]
	before := f.generation
	for i := range filtersAtOnce + 1 {
		w.begin(OneKey(fmt.Append(nil, i)), 0)
	}
	require.Equal(t, before, w.hub.request(f).GetNumber())
	require.Equal(t, w.hub.generation, w.hub.request(f).GetNumber())
}

func TestRaceLateAnswerCausesNoReset(t *testing.T) {
	w := newHubWorld(0)
	x := w.begin(Range{}, 0)
	w.hub.admit()
	missing := func(node ring.NodeID, after uint64) {
		w.hub.receive(w.hub.feedTo(node),
			&kringv1.FeedResponse{Read: true, Runs: []*kringv1.FeedRun{{After: after, Missing: true}}})
	}
	missing("n1", 0) // The hub has not asked this node since the last partition map.
	missing("n0", 0)
	missing("n1", 7)
	require.NoError(t, x.left)
	missing("n1", 0)
	require.ErrorIs(t, x.left, errReset)
}
