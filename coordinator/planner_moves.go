package coordinator

import (
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// throttleMoves lets the throttle check client latency, and updates the nodes' limits.
func (l *leader) throttleMoves(now time.Time) error {
	if l.moves.Due(l.mapFeed.table(), now) {
		updateMoveLimits(l.Coordinator, now)
	}
	return nil
}

// updateMoveLimits computes the limits that the next answers to heartbeats carry.
func updateMoveLimits(c *Coordinator, now time.Time) {
	t := c.mapFeed.table()
	if !t.Formed() {
		return
	}
	if v := c.heartbeats.healthView(t, c.gossipLiveness(), now); v != nil {
		c.moves.Look(t, v, c.fsm.operatorControl().Rebalance, now)
	}
}

// concernsOfMoves returns a warning while writes outrun the rate limit of moves.
func concernsOfMoves(moves *plan.Moves, now time.Time) []*kringv1.Concern {
	var report kringv1.GetRebalanceResponse
	moves.Report(&report, now)
	if report.GetOutrun() == "" {
		return nil
	}
	return []*kringv1.Concern{concern.New(concern.MovesOutrun, "raise the limit with 'kring rebalance limits'", "%s", report.GetOutrun())}
}

// addMoveMetrics adds the metrics of moves, as the leader sees them. Other coordinators know of no moves.
func (m *metrics) addMoveMetrics(moves *plan.Moves) {
	gauge := func(name, help string, read func(*kringv1.GetRebalanceResponse) float64) {
		m.addGauge(name, help, func() float64 {
			var now kringv1.GetRebalanceResponse
			moves.Report(&now, time.Now())
			return read(&now)
		})
	}
	const micros = 1e-6
	gauge("moves_transfers", "Copies that nodes take in, those that wait included; only while leading.",
		func(r *kringv1.GetRebalanceResponse) float64 { return float64(len(r.GetTransfers())) })
	gauge("moves_bytes_per_second", "What they take in, of the last seconds; only while leading.",
		func(r *kringv1.GetRebalanceResponse) float64 { return float64(r.GetBytesPerSecond()) })
	gauge("moves_guard_share", "Share of the rate at which copies may move that the guard leaves: 1 is all of it.",
		func(r *kringv1.GetRebalanceResponse) float64 { return r.GetGuardShare() })
	gauge("moves_guard_p99_seconds", "What clients may wait before moves slow down; 0: no limit is in force.",
		func(r *kringv1.GetRebalanceResponse) float64 { return float64(r.GetGuardP99Micros()) * micros })
	m.scrapeCollectors = append(m.scrapeCollectors, newClientsCollector(moves))
}
