package web

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestWatchBeginsWithTheHistory checks that a new stream has the figures from before it was opened, once.
func TestWatchBeginsWithTheHistory(t *testing.T) {
	h := start(t)
	await.Until(t, "the gateway has asked for figures", func() bool {
		text, err := h.server.admin.History.JSON()
		require.NoError(t, err)
		return text != nil
	})
	const want = "event: history\ndata: {\"points\":[["
	got, err := h.watchCluster().Peek(len(want))
	require.NoError(t, err)
	require.Equal(t, want, string(got))
}

func TestPageShowsTheLastHour(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	for i := range 300 {
		h.server.admin.History.Add(&kringv1.GetRebalanceResponse{Clients: &kringv1.ClientLatency{RequestsPerSecond: 98765, P99Micros: 4100}},
			time.Now().Add(time.Duration(i-300)*view.HistoryInterval))
	}
	p.Navigate("http://" + h.address + "/#/activity")
	p.UntilText("#panel", "98.8k/s")
	require.Empty(t, p.Audit())
}
