package web

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

// allBusy is a simulated cluster in which every node has a busy key with a long name.
type allBusy struct{ *twin }

func (b allBusy) Busy(context.Context, int) []client.NodeBusy {
	var answers []client.NodeBusy
	for i, m := range b.Table().Members {
		partition, rate := uint32(16284+i), float64(100*i)
		answers = append(answers, client.NodeBusy{Node: m.Node, Busy: &kringv1.GetBusyResponse{
			Partitions: []*kringv1.GetBusyResponse_Busy{{Partition: partition, ReadsPerSecond: rate, WritesPerSecond: rate / 2}},
			Keys: []*kringv1.GetBusyResponse_Busy{{
				Partition: partition, Key: fmt.Appendf(nil, "carts/%d/%s", i, strings.Repeat("item", i%2*50)), ReadsPerSecond: rate, WritesPerSecond: rate / 4,
			}},
		}})
	}
	return answers
}

// startLarge starts a gateway of bigTwin during a drain. Most nodes receive copies, n077 has errors, n090 and g17 do not
// respond.
func startLarge(t *testing.T) *harness {
	return start(t, func(c *settings) {
		big, started := c.Client.(*twin), time.Now().Add(-3*time.Hour).UnixMilli()
		bigTwin(big, rand.New(rand.NewPCG(1, 2)))
		c.Client = allBusy{big}
		for i, n := range big.Info.Nodes {
			n.StartedUnixMillis, n.Joining = started, uint32(i%3)
			n.Load = &kringv1.Load{ReadsPerSecond: 12000, P99Micros: 1500, DiskFreeBytes: 900 << 30}
		}
		big.Info.Nodes[76].Load = &kringv1.Load{ReadsPerSecond: 10, ErrorsPerSecond: 12, P99Micros: 4200,
			DiskFreeBytes: 7 << 30}
		big.Info.Nodes[89].Suspect = true
		big.Info.Coordinators[0].StartedUnixMillis, big.Info.Gateways = started, nil
		for i := range 20 {
			big.Info.Gateways = append(big.Info.Gateways,
				&kringv1.GatewayInfo{Id: fmt.Sprint("g", i+1), StartedUnixMillis: started})
		}
		big.Info.Gateways[16].LastHeartbeatMillisAgo = 9000
		drain := drainOfN3()
		drain.NodeId = "n003"
		c.Control.(*fixedControl).operations = []*kringv1.Operation{drain}
	})
}

// TestPageShowsALargeCluster looks for each part of the page with 100 nodes and 16,384 partitions.
// KRING_TEST_PICTURES=DIR keeps pictures of it.
func TestPageShowsALargeCluster(t *testing.T) {
	slowtest.Mark(t)
	h, p := startLarge(t), browser.Open(t)
	for i := range view.MaxHistoryPoints {
		h.server.admin.History.Add(&kringv1.GetRebalanceResponse{BytesPerSecond: uint64(i/300) << 26, Clients: &kringv1.ClientLatency{
			RequestsPerSecond: float64(98765 - i%60*500), ErrorsPerSecond: float64(i / 340 * 12), P99Micros: 4100,
		}}, time.Now().Add(time.Duration(i-view.MaxHistoryPoints)*view.HistoryInterval))
	}
	shows := func(selector string, texts ...string) {
		t.Helper()
		p.UntilText(selector, texts[0])
		for _, text := range texts[1:] {
			require.Contains(t, p.Text(selector), text)
		}
	}
	p.Navigate("http://" + h.address)
	shows("#panel", "Show all 100", "n077", "12 errors/s", "4.2 ms", "7.0 GiB", "n090")
	shows(".members", "leading coordinator, up 3 h", "g17", "not responding", "and 9 others")
	shows(".legend", "Threads")
	p.Click("n077")
	shows(".facts", "Up since", "(3 h ", "4.2 ms")
	requireFits(t, p, "nodes")

	p.Click("Add a node")
	shows("main", "Waiting for n", "3 of 4 copies")

	p.Click("Activity")
	shows(".hour", "up to 98.8k/s", "up to 12/s", "up to 4.1 ms", "MiB/s")
	shows(".busy", "carts/99/", "9,900 reads/s", "Partition 16383", "4,950 writes/s on n078") // its primary
	requireFits(t, p, "activity")
}

// requireFits checks that all content stays within its card and the window, on a phone and on a desktop.
func requireFits(t *testing.T, p *browser.Page, name string) {
	t.Helper()
	for _, size := range [][2]int64{{390, 2200}, {1440, 1200}} {
		p.Resize(size[0], size[1])
		if dir := os.Getenv("KRING_TEST_PICTURES"); dir != "" {
			for _, theme := range []string{"dark", "light"} {
				p.Dark(theme == "dark")
				require.Empty(t, p.Audit())
				p.Screenshot(filepath.Join(dir, fmt.Sprintf("%s-%d-%s.png", name, size[0], theme)))
			}
		}
		var wide []string
		p.Eval(`[...document.querySelectorAll('html, #panel, .card')].filter(e => e.scrollWidth > e.clientWidth).map(e => e.cloneNode().outerHTML)`, &wide)
		require.Empty(t, wide, "%s at %d px", name, size[0])
	}
}
