package replica

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// deferredRequest is a request that arrived slightly too early or too late. Its partition is being handed over or opened, or has
// an epoch that this node has not seen yet. If the node refused the request at once, its sender would retry again and
// again, with a growing delay. Instead, the node processes the request again when the partition changes, as if it had
// just arrived. It logs nothing of the request before.
type deferredRequest struct {
	propose  *Propose // nil: a read, which the caller has to repeat
	token    Token    // set for a read
	epoch    ring.Epoch
	deadline Time
}

const (
	deferTimeout        = 250 * time.Millisecond // without a change, the request is refused after this time
	maxDeferredRequests = 2048                   // the total in all partitions; further requests are refused at once
)

// tryDefer keeps a request that p cannot take now but probably can soon. If it returns false, the caller must refuse the
// request.
func (c *Core) tryDefer(p *partition, h deferredRequest, deadline Time) bool {
	if c.deferredCount >= maxDeferredRequests || c.now >= deadline || !c.expectsChangeSoon(p, h.epoch) {
		return false
	}
	h.deadline = min(c.now.add(deferTimeout), deadline)
	p.deferred = append(p.deferred, h)
	c.deferredCount++
	c.activate(p)
	return true
}

// expectsChangeSoon reports whether p may soon take requests of this epoch, or know which node does.
func (c *Core) expectsChangeSoon(p *partition, epoch ring.Epoch) bool {
	switch {
	case p == nil || p.restarted || p.config.Epoch > epoch:
		return false
	case p.config.Epoch < epoch:
		return p.role != roleNone
	case p.role == roleOpening:
		return c.now >= p.leaseGrantedUntil
	}
	return p.isClosedForHandover()
}

// retryDeferred processes the deferred requests again after p has changed.
func (c *Core) retryDeferred(p *partition) {
	if len(p.deferred) == 0 {
		return
	}
	waiting := p.deferred
	p.deferred = nil
	c.deferredCount -= len(waiting)
	for i := range waiting {
		h := &waiting[i]
		if h.propose != nil {
			c.propose(h.propose)
			continue
		}
		if !c.tryDefer(p, *h, h.deadline) {
			c.refuseDeferred(p, h)
		}
	}
}

// expireDeferred refuses the requests that were deferred for long enough.
func (c *Core) expireDeferred(p *partition) {
	keep := p.deferred[:0]
	for i := range p.deferred {
		if h := &p.deferred[i]; c.now < h.deadline {
			keep = append(keep, *h)
		} else {
			c.deferredCount--
			c.refuseDeferred(p, h)
		}
	}
	clear(p.deferred[len(keep):])
	p.deferred = keep
}

func (c *Core) refuseDeferred(p *partition, h *deferredRequest) {
	a, refused := c.routingRefusal(p, h.epoch)
	if !refused {
		a = Answer{Verdict: Unavailable, Committed: p.committed, Reason: "the partition has just opened"}
	}
	a.Token = h.token
	if h.propose != nil {
		a.Token = h.propose.Token
	}
	c.answer(a)
}
