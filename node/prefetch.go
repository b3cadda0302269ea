package node

import (
	"slices"

	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/proto/kverr"
)

// prefetchProposalStates reads the state that the protocol needs to evaluate proposals, if that needs no wait for the
// disk. This saves a load. The protocol uses this state only if nothing was applied to the partition in between.
//
// A small request can make the node read a large value. So these values count as bytes in flight. prefetchProposalStates refuses
// proposals above the limit, and returns the others.
func (n *Node) prefetchProposalStates(proposals []*replica.Propose) []*replica.Propose {
	expiring := n.engine.expiryActive.Load() // otherwise, the protocol rarely has to read for a plain put
	wanted := expiring
	for _, p := range proposals {
		wanted = wanted || needsPrefetch(p)
	}
	if !wanted {
		return proposals
	}
	n.engine.mu.Lock()
	for _, p := range proposals {
		replaces := expiring && n.engine.core.MayHoldExpired(p.Partition)
		// The many reads of a guarded transaction would hold up the stream, and a busy partition would need them all again.
		if !needsPrefetch(p) && !replaces || p.Guarded {
			continue
		}
		if mark, ok := n.engine.core.AppliedMark(p.Partition); ok {
			p.Ahead = &replica.Ahead{Mark: mark}
			if replaces {
				p.Ahead.Replaced = make([]replica.State, len(p.Replaces()))
			}
		}
	}
	n.engine.mu.Unlock()
	return slices.DeleteFunc(proposals, func(p *replica.Propose) bool {
		if p.Ahead == nil {
			return false
		}
		r := p.Token.(*request)
		var refusal *kverr.Error
		if err := n.diskReader().nonBlocking().prefetch(p); err != nil {
			p.Ahead = nil // the protocol loads the state, and reports any error of the disk
			refusal = n.diskReads.checkQueueDelay(r.req)
		} else if bytes := valueBytes(p.Ahead); bytes > 0 {
			refusal = n.chargeInFlightBytes(r, bytes)
		}
		if refusal != nil {
			p.Ahead = nil
			r.refuse(refusal)
		}
		return refusal != nil
	})
}

func valueBytes(a *replica.Ahead) int {
	bytes := len(a.State.Value)
	if a.Kept != nil {
		bytes += len(a.Kept.Answer)
	}
	for i := range a.States {
		bytes += len(a.States[i].Value)
	}
	return bytes
}

// prefetch fills p.Ahead from the store.
func (d diskReader) prefetch(p *replica.Propose) (err error) {
	switch {
	case len(p.Checks) > 0:
		p.Ahead.States, err = d.readStates(p.Partition, p.Checks, p.ReadLimit)
	case p.Judged():
		p.Ahead.State, err = d.State(p.Partition, p.Entry.Key, p.NeedsValue())
	}
	if err == nil && len(p.Ahead.Replaced) > 0 {
		err = d.prefetchReplaced(p)
	}
	if err != nil || p.Entry.Idempotency == nil {
		return err
	}
	kept, ok, err := d.Kept(p.Partition, p.Entry.Idempotency.Key)
	if ok {
		p.Ahead.Kept = &kept
	}
	return err
}

func (d diskReader) prefetchReplaced(p *replica.Propose) (err error) {
	for i, key := range p.Replaces() {
		if p.Ahead.Replaced[i], err = d.State(p.Partition, key, false); err != nil {
			return err
		}
	}
	return nil
}

func needsPrefetch(p *replica.Propose) bool { return p.Judged() || p.Entry.Idempotency != nil }
