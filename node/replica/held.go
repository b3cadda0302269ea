package replica

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// held is a request that arrived slightly too early or too late. Its partition is being handed over or opened, or has
// an epoch that this node has not seen yet. If the node refused the request at once, its sender would retry again and
// again, with a growing delay. Instead, the node processes the request again when the partition changes, as if it had
// just arrived. It logs nothing of the request before.
type held struct {
	propose *Propose // nil: a read, which the caller has to repeat
	token   Token    // of a read
	epoch   ring.Epoch
	until   Time
}

const (
	heldFor = 250 * time.Millisecond // without a change, the request is refused after this time
	maxHeld = 2048                   // in all partitions; further requests are refused at once
)

// hold keeps a request that p cannot take now but probably can soon. If it returns false, the caller must refuse the
// request.
func (c *Core) hold(p *partition, h held, deadline Time) bool {
	if c.heldCount >= maxHeld || c.now >= deadline || !c.changesSoon(p, h.epoch) {
		return false
	}
	h.until = min(c.now.add(heldFor), deadline)
	p.held = append(p.held, h)
	c.heldCount++
	c.activate(p)
	return true
}

// changesSoon reports whether p may soon take requests of this epoch, or know which node does.
func (c *Core) changesSoon(p *partition, epoch ring.Epoch) bool {
	switch {
	case p == nil || p.restarted || p.config.Epoch > epoch:
		return false
	case p.config.Epoch < epoch:
		return p.role != roleNone
	case p.role == roleOpening:
		return c.now >= p.grantUntil
	}
	return p.isClosed()
}

// retryHeld processes the held requests again after p has changed.
func (c *Core) retryHeld(p *partition) {
	if len(p.held) == 0 {
		return
	}
	waiting := p.held
	p.held = nil
	c.heldCount -= len(waiting)
	for i := range waiting {
		h := &waiting[i]
		if h.propose != nil {
			c.propose(h.propose)
			continue
		}
		if !c.hold(p, *h, h.until) {
			c.refuseHeld(p, h)
		}
	}
}

// expireHeld refuses the requests that were held for long enough.
func (c *Core) expireHeld(p *partition) {
	keep := p.held[:0]
	for i := range p.held {
		if h := &p.held[i]; c.now < h.until {
			keep = append(keep, *h)
		} else {
			c.heldCount--
			c.refuseHeld(p, h)
		}
	}
	clear(p.held[len(keep):])
	p.held = keep
}

func (c *Core) refuseHeld(p *partition, h *held) {
	a, refused := c.misrouted(p, h.epoch)
	if !refused {
		a = Answer{Verdict: Unavailable, Committed: p.committed, Reason: "the partition has just opened"}
	}
	a.Token = h.token
	if h.propose != nil {
		a.Token = h.propose.Token
	}
	c.answer(a)
}
