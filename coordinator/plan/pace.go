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
	paceWindow = 5 * time.Second
	paceCopies = 8 // in the window, unless fewer have finished since moves began
	paceApart  = time.Second
	paceSteps  = 64
	paceIdle   = 3 * time.Second // without moves for this long, the next move starts a new measurement
	paceFirst  = 3 * time.Second // after the start of moves, until there is an estimate
)

// Pace measures how many copies finish a second, from successive partition maps. The remaining time of small
// copies follows from it, because their size says little about the time to move them.
type Pace struct {
	mu    sync.Mutex
	table *ring.Table      // nil: none seen yet
	begun time.Time        // of the present moves
	busy  time.Time        // when a copy was last moving or finished
	rate  uint64           // the limit of each node during the steps
	steps []paceStep       // oldest first
	joins map[uint64]Share // totals of open joins by operation, see Remaining.ofJoin

	accounts accounts
}

// paceStep counts the copies that finished within paceApart.
type paceStep struct {
	at    time.Time // of the first one
	added int
	nodes map[ring.NodeID]int // copies that were added to the node, and removed from it
}

// forget starts again, because this coordinator has gained or lost leadership.
func (p *Pace) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.table, p.begun, p.busy, p.steps, p.joins, p.accounts = nil, time.Time{}, time.Time{}, nil, nil, nil
}

// limit starts a new measurement if the rate limit has changed.
func (p *Pace) limit(rate uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if rate != p.rate {
		p.rate, p.busy = rate, time.Time{}
	}
}

// look compares t with the partition map of the previous call.
func (p *Pace) look(t *ring.Table, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.table
	p.table = t
	if p.busy.IsZero() || now.Sub(p.busy) > paceIdle {
		p.begun, p.steps = now, nil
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
			p.busy = now
		}
		if old.Epoch == is.Epoch {
			continue
		}
		for _, r := range is.InSync { // a small copy may have joined and caught up since the previous call
			if !slices.Contains(old.InSync, r) {
				p.count(r.Node, true, now)
			}
		}
		for _, r := range old.InSync {
			if !state.NamesNode(is.InSync, r.Node) && !state.NamesNode(is.Joining, r.Node) {
				p.count(r.Node, false, now)
			}
		}
	}
}

func (p *Pace) count(node ring.NodeID, added bool, now time.Time) {
	if len(p.steps) == 0 || now.Sub(p.steps[len(p.steps)-1].at) >= paceApart {
		if len(p.steps) == paceSteps {
			p.steps = slices.Delete(p.steps, 0, 1)
		}
		p.steps = append(p.steps, paceStep{at: now, nodes: map[ring.NodeID]int{}})
	}
	p.busy = now
	s := &p.steps[len(p.steps)-1]
	s.nodes[node]++
	if added {
		s.added++
	}
}

// perSecond returns how many copies have finished a second, no earlier than from: at the node, or at all nodes if node
// is empty. It returns 0 if none has.
func (p *Pace) perSecond(node ring.NodeID, from, now time.Time) float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.begun.After(from) {
		from = p.begun
	}
	finished, since := 0, from
	for i, s := range slices.Backward(p.steps) {
		full := i == 0 && len(p.steps) == paceSteps
		if full || s.at.Before(from) || now.Sub(s.at) > paceWindow && finished >= paceCopies {
			since = s.at // the copies of later steps took the time since this one
			break
		}
		if node == "" {
			finished += s.added
		} else {
			finished += s.nodes[node]
		}
	}
	return float64(finished) / max(now.Sub(since), paceApart).Seconds()
}

// age returns for how long the present moves have run since from, and at least paceApart.
func (p *Pace) age(from, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(min(now.Sub(p.begun), now.Sub(from)), paceApart)
}
