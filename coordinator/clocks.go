package coordinator

import (
	"slices"
	"time"

	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// clocksEvery is how long the answers to heartbeats reuse one comparison of the members' clocks. A large cluster sends
// thousands of heartbeats a second, and each comparison sorts all clocks.
const clocksEvery = 100 * time.Millisecond

// outvotingClocks is the least number of clocks whose median ignores a wrong one. A comparison of fewer is never reused, because it
// may lack the node that asks.
const outvotingClocks = 3

// comparison holds the members' clocks at one moment of this process's monotonic clock.
type comparison struct {
	at     time.Time
	walls  int // how many wall clocks it has; 0: no comparison yet
	clocks kringv1.Clocks
}

// clocks returns the time for a node, derived from the clocks of all members. Nodes expire keys by it, so no single
// clock may decide it. The wall clock of this coordinator counts like that of a node. Its monotonic clock only carries
// the readings forward.
func (h *heartbeats) clocks(t *ring.Table, now time.Time) *kringv1.Clocks {
	h.mu.Lock()
	defer h.mu.Unlock()
	if age := now.Sub(h.compared.at); h.compared.walls < outvotingClocks || age < 0 || age >= clocksEvery {
		h.compare(t, now)
	}
	c, passed := &h.compared.clocks, int64(now.Sub(h.compared.at))
	out := &kringv1.Clocks{
		WallFrom: c.GetWallFrom() + passed, WallTo: c.GetWallTo() + passed, Early: h.since.IsZero() || now.Sub(h.since) < h.silentAfter,
	}
	if c.GetKeptFrom() != 0 {
		out.KeptFrom, out.KeptTo = c.GetKeptFrom()+passed, c.GetKeptTo()+passed
	} else if out.WallTo-out.WallFrom > int64(time.Second) {
		out.Early = true // the first kept time binds all later nodes, so a further clock must break the tie
	}
	return out
}

// wall returns the time of day that most clocks show. By its own clock alone, a leader with a wrong clock would
// misjudge how long nodes have been down.
func (h *heartbeats) wall(t *ring.Table, now time.Time) time.Time {
	return time.Unix(0, h.clocks(t, now).GetWallFrom())
}

// compare compares the clocks of the members that were heard recently. The caller must hold mu.
func (h *heartbeats) compare(t *ring.Table, now time.Time) {
	wall, kept := []int64{wallclock.UnixNano(now)}, []int64(nil)
	for i := range t.Members {
		m := &t.Members[i]
		if !h.heardWithin(m, h.silentAfter, now) {
			continue
		}
		b := h.nodes[m.Node]
		if b.told {
			wall = append(wall, b.wall+int64(now.Sub(b.at)))
		}
		if b.kept != 0 {
			kept = append(kept, b.kept+int64(now.Sub(b.at)))
		}
	}
	h.compared.at, h.compared.walls = now, len(wall)
	c := &h.compared.clocks
	c.WallFrom, c.WallTo = middle(wall)
	c.KeptFrom, c.KeptTo = middle(kept)
}

// middle returns the two middle values of the sorted clocks. For an odd number of clocks it returns the middle value
// twice, and for none it returns zeros.
func middle(clocks []int64) (from, to int64) {
	if len(clocks) == 0 {
		return 0, 0
	}
	slices.Sort(clocks)
	return clocks[(len(clocks)-1)/2], clocks[len(clocks)/2]
}

// skewed reports whether a node would expire keys at the wrong time if it were a primary. A node that reports its kept
// time, by which its keys expire, is judged by it. A node of an earlier version expires keys by its wall clock. The
// caller must hold mu and have called compare.
func (h *heartbeats) skewed(b *beat, usual time.Duration) bool {
	if b.kept == 0 {
		return b.told && (b.skew-usual).Abs() > maxSkew
	}
	at := b.kept + int64(h.compared.at.Sub(b.at))
	from, to := h.compared.clocks.GetKeptFrom(), h.compared.clocks.GetKeptTo()
	return from != 0 && (at < from-int64(maxSkew) || at > to+int64(maxSkew))
}
