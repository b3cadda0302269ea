package plan

import (
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/ring"
)

// Limits for the window over which a Pace measures. It is long enough for copies that finish in batches, and reaches
// further back while only few large copies finish.
const (
	paceWindow         = 5 * time.Second
	paceMinCopies      = 8 // the window covers so many, unless fewer have finished since moves began
	paceBucketDuration = time.Second
	maxPaceBuckets     = 64
	paceIdleTimeout    = 3 * time.Second // after a pause of this length, the next move starts a new measurement
	paceWarmup         = 3 * time.Second // the time from the start of moves to the first estimate
)

// Pace measures how many copies finish a second, from successive partition maps. The remaining time of small
// copies follows from it, because their size says little about the time to move them.
type Pace struct {
	mu         sync.Mutex
	table      *ring.Table  // nil: none seen yet
	startedAt  time.Time    // when the present moves began
	lastActive time.Time    // when a copy was last moving or finished
	rateLimit  uint64       // the limit of each node during the buckets
	buckets    []paceBucket // oldest first

	accounts moveAccounts
}

// paceBucket counts the copies that finished within paceBucketDuration.
type paceBucket struct {
	startedAt     time.Time // when its first copy finished
	addedCopies   int
	changesByNode map[ring.NodeID]int // copies that were added to the node, and removed from it
}

// reset starts again, because this coordinator has gained or lost leadership.
func (p *Pace) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.table, p.startedAt, p.lastActive, p.buckets, p.accounts = nil, time.Time{}, time.Time{}, nil, nil
}

// setRateLimit starts a new measurement if the rate limit has changed.
func (p *Pace) setRateLimit(rate uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if rate != p.rateLimit {
		p.rateLimit, p.lastActive = rate, time.Time{}
	}
}

// observeTable compares t with the partition map of the previous call.
func (p *Pace) observeTable(t *ring.Table, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.table
	p.table = t
	if p.lastActive.IsZero() || now.Sub(p.lastActive) > paceIdleTimeout {
		p.startedAt, p.buckets = now, nil
	}
	if before == nil || len(before.Partitions) != len(t.Partitions) {
		return
	}
	moves := func(r ring.Replica) bool { // a node that is sidelined or full can stay a joiner for hours
		m := t.Member(r.Node)
		return m == nil || !m.Aside()
	}
	for i := range t.Partitions {
		old, is := &before.Partitions[i], &t.Partitions[i]
		if slices.ContainsFunc(is.Joining, moves) {
			p.lastActive = now
		}
		if old.Epoch == is.Epoch {
			continue
		}
		for _, r := range is.InSync { // a small copy may have joined and caught up since the previous call
			if !slices.Contains(old.InSync, r) {
				p.recordFinishedCopy(r.Node, true, now)
			}
		}
		for _, r := range old.InSync {
			if !state.NamesNode(is.InSync, r.Node) && !state.NamesNode(is.Joining, r.Node) {
				p.recordFinishedCopy(r.Node, false, now)
			}
		}
	}
}

func (p *Pace) recordFinishedCopy(node ring.NodeID, added bool, now time.Time) {
	if len(p.buckets) == 0 || now.Sub(p.buckets[len(p.buckets)-1].startedAt) >= paceBucketDuration {
		if len(p.buckets) == maxPaceBuckets {
			p.buckets = slices.Delete(p.buckets, 0, 1)
		}
		p.buckets = append(p.buckets, paceBucket{startedAt: now, changesByNode: map[ring.NodeID]int{}})
	}
	p.lastActive = now
	s := &p.buckets[len(p.buckets)-1]
	s.changesByNode[node]++
	if added {
		s.addedCopies++
	}
}

// copiesPerSecond returns how many copies have finished a second, no earlier than from: at the node, or at all nodes if node
// is empty. It returns 0 if none has.
func (p *Pace) copiesPerSecond(node ring.NodeID, from, now time.Time) float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.startedAt.After(from) {
		from = p.startedAt
	}
	finished, since := 0, from
	for i, s := range slices.Backward(p.buckets) {
		full := i == 0 && len(p.buckets) == maxPaceBuckets
		if full || s.startedAt.Before(from) || now.Sub(s.startedAt) > paceWindow && finished >= paceMinCopies {
			since = s.startedAt // the copies of later buckets took the time since this one
			break
		}
		if node == "" {
			finished += s.addedCopies
		} else {
			finished += s.changesByNode[node]
		}
	}
	return float64(finished) / max(now.Sub(since), paceBucketDuration).Seconds()
}

// elapsed returns for how long the present moves have run since from, and at least paceBucketDuration.
func (p *Pace) elapsed(from, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(min(now.Sub(p.startedAt), now.Sub(from)), paceBucketDuration)
}
