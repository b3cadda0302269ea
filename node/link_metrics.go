package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/node/internal/transit"
	"github.com/kringdb/kring/ring"
)

var linkWindowDesc = prometheus.NewDesc("kring_node_link_window_bytes",
	"Limit on the bytes in flight to a peer, for small entries and for bulk data.", []string{"peer", "kind"}, nil)

// linkMetrics exports the windows of the connected links.
type linkMetrics struct{ engine *engine }

func (linkMetrics) Describe(out chan<- *prometheus.Desc) { out <- linkWindowDesc }

func (m linkMetrics) Collect(out chan<- prometheus.Metric) {
	windows := map[ring.NodeID]*transit.Sender{} // a peer whose disk was replaced can briefly have two links
	m.engine.mu.Lock()
	for _, l := range m.engine.links.byPeer {
		if l.sendWindow != nil {
			windows[l.peer.Node] = l.sendWindow
		}
	}
	m.engine.mu.Unlock()
	for peer, window := range windows {
		small, bulk := window.Limits(m.engine.now())
		out <- prometheus.MustNewConstMetric(linkWindowDesc, prometheus.GaugeValue, float64(small), string(peer), "small")
		out <- prometheus.MustNewConstMetric(linkWindowDesc, prometheus.GaugeValue, float64(bulk), string(peer), "bulk")
	}
}
