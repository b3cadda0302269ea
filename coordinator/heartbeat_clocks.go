package coordinator

import (
	"slices"
	"time"

	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// clockCompareInterval is how long the answers to heartbeats reuse one comparison of the members' clocks. A large cluster sends
// thousands of heartbeats a second, and each comparison sorts all clocks.
const clockCompareInterval = 100 * time.Millisecond

// minClocksForMedian is the least number of clocks whose median ignores a wrong one. A comparison of fewer is never reused, because it
// may lack the node that asks.
const minClocksForMedian = 3

// clockComparison holds the members' clocks at one moment of this process's monotonic clock.
type clockComparison struct {
	comparedAt     time.Time
	wallClockCount int // 0: no comparison yet
	clocks         kringv1.Clocks
}

// clusterClocks returns the time for a node, derived from the clocks of all members. Nodes expire keys by it, so no single
// clock may decide it. The wall clock of this coordinator counts like that of a node. Its monotonic clock only carries
// the readings forward.
func (h *heartbeatTracker) clusterClocks(t *ring.Table, now time.Time) *kringv1.Clocks {
	h.mu.Lock()
	defer h.mu.Unlock()
	if age := now.Sub(h.clockComparison.comparedAt); h.clockComparison.wallClockCount < minClocksForMedian || age < 0 || age >= clockCompareInterval {
		h.compareClocks(t, now)
	}
	c, passed := &h.clockComparison.clocks, int64(now.Sub(h.clockComparison.comparedAt))
	out := &kringv1.Clocks{
		WallFrom: c.GetWallFrom() + passed, WallTo: c.GetWallTo() + passed, Early: h.listeningSince.IsZero() || now.Sub(h.listeningSince) < h.silentAfter,
	}
	if c.GetKeptFrom() != 0 {
		out.KeptFrom, out.KeptTo = c.GetKeptFrom()+passed, c.GetKeptTo()+passed
	} else if out.WallTo-out.WallFrom > int64(time.Second) {
		out.Early = true // the first expiry clock binds all later nodes, so a further clock must break the tie
	}
	return out
}

// clusterTime returns the time of day that most clocks show. By its own clock alone, a leader with a wrong clock would
// misjudge how long nodes have been down.
func (h *heartbeatTracker) clusterTime(t *ring.Table, now time.Time) time.Time {
	return time.Unix(0, h.clusterClocks(t, now).GetWallFrom())
}

// compareClocks compares the clocks of the members that were heard recently. The caller must hold mu.
func (h *heartbeatTracker) compareClocks(t *ring.Table, now time.Time) {
	wall, kept := []int64{wallclock.UnixNano(now)}, []int64(nil)
	for i := range t.Members {
		m := &t.Members[i]
		if !h.heardWithin(m, h.silentAfter, now) {
			continue
		}
		b := h.nodes[m.Node]
		if b.hasClock {
			wall = append(wall, b.wallNanos+int64(now.Sub(b.receivedAt)))
		}
		if b.expiryClockNanos != 0 {
			kept = append(kept, b.expiryClockNanos+int64(now.Sub(b.receivedAt)))
		}
	}
	h.clockComparison.comparedAt, h.clockComparison.wallClockCount = now, len(wall)
	c := &h.clockComparison.clocks
	c.WallFrom, c.WallTo = medianBounds(wall)
	c.KeptFrom, c.KeptTo = medianBounds(kept)
}

// medianBounds returns the two middle values of the sorted clocks. For an odd number of clocks it returns the middle value
// twice, and for none it returns zeros.
func medianBounds(clocks []int64) (from, to int64) {
	if len(clocks) == 0 {
		return 0, 0
	}
	slices.Sort(clocks)
	return clocks[(len(clocks)-1)/2], clocks[len(clocks)/2]
}

// isClockSkewed reports whether a node would expire keys at the wrong time if it were a primary. A node that reports
// its expiry clock is evaluated by that clock. A node that has none yet is evaluated by its wall clock. The caller
// must hold mu and have called compareClocks.
func (h *heartbeatTracker) isClockSkewed(b *nodeHeartbeat, usual time.Duration) bool {
	if b.expiryClockNanos == 0 {
		return b.hasClock && (b.clockSkew-usual).Abs() > maxClockSkew
	}
	at := b.expiryClockNanos + int64(h.clockComparison.comparedAt.Sub(b.receivedAt))
	from, to := h.clockComparison.clocks.GetKeptFrom(), h.clockComparison.clocks.GetKeptTo()
	return from != 0 && (at < from-int64(maxClockSkew) || at > to+int64(maxClockSkew))
}
