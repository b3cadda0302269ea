package node

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/ring"
)

// packetLossMeter measures the packet loss of a link. Most losses delay no ack noticeably, and a few delay it by a
// retransmission timeout. So delays alone show a lossy link only after a long time. The kernel counts every
// retransmission, but a pause of the link or the peer causes those too. They count as losses only if the peer's kernel
// reports the needless ones (D-SACK, RFC 2883). Either host, or a firewall between them, can prevent that.
type packetLossMeter struct {
	mu                         sync.Mutex
	conn                       net.Conn // the newest one; nil: none
	sentSegments, lostSegments uint32   // segments of conn at the last takeLossRate

	peerReportsDuplicates     atomic.Bool // from its Hello
	peerOmitsDuplicateReports atomic.Bool // from any frame since then, because the setting can change
}

// segmentCounts has a connection's TCP segments with data.
type segmentCounts struct {
	sent, retransmitted uint32
	duplicates          uint32 // retransmissions that the receiver has reported as needless
	hasSACK             bool   // without it, there are no such reports
}

// dial opens the link's next connection.
func (m *packetLossMeter) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := flow.TCP()(ctx, address)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn, m.sentSegments, m.lostSegments = conn, 0, 0
	return conn, err
}

// capacity is socket.Capacity of the newest connection.
func (m *packetLossMeter) capacity(span time.Duration) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return socket.Capacity(socket.TCPConnOf(m.conn), span)
}

// expectQuickAcks is flow.ExpectQuickAcks for the newest connection.
func (m *packetLossMeter) expectQuickAcks() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return flow.ExpectQuickAcks(m.conn)
}

// takeLossRate returns the lost segments since the last call, per million that were sent. The result is at least 1; 0: not known.
func (m *packetLossMeter) takeLossRate() uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	counts, ok := tcpSegmentCounts(m.conn)
	if !ok {
		return 0
	}
	return m.advanceTo(counts)
}

// advanceTo is takeLossRate for the present counts. mu must be held.
func (m *packetLossMeter) advanceTo(c segmentCounts) uint32 {
	sent, lost := c.sent, c.retransmitted-c.duplicates
	reported := c.hasSACK && (m.peerReportsDuplicates.Load() || c.duplicates > 0)
	if !reported || m.peerOmitsDuplicateReports.Load() {
		m.sentSegments, m.lostSegments = sent, lost
	}
	if sent == m.sentSegments {
		return 0
	}
	// The counters may wrap. lost also falls when a retransmission turns out to have been needless.
	count, of := max(int64(int32(lost-m.lostSegments)), 0), int64(sent-m.sentSegments)
	m.sentSegments, m.lostSegments = sent, m.lostSegments+uint32(count)
	return uint32(max(1e6*min(count, of)/of, 1))
}

// takePacketLossRates returns the result of packetLossMeter.takeLossRate for each peer.
func (e *engine) takePacketLossRates() map[ring.NodeID]uint32 {
	e.mu.Lock()
	links := slices.Collect(maps.Values(e.links.byPeer))
	e.mu.Unlock()
	losses := make(map[ring.NodeID]uint32, len(links))
	for _, l := range links {
		losses[l.peer.Node] = l.packetLoss.takeLossRate()
	}
	return losses
}
