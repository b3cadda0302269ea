package node

import (
	"slices"

	"github.com/kringdb/kring/node/replica"
)

// lookAhead reads the state that the protocol needs to judge proposals, so that the protocol does not read the disk
// under its lock. The protocol uses this state only if nothing was applied to the partition in between.
//
// A small request can make the node read a large value. So these values count as bytes in flight. lookAhead refuses
// proposals above the limit, and returns the others.
func (n *Node) lookAhead(proposals []*replica.Propose) []*replica.Propose {
	expiring := n.engine.expiryBusy.Load() // otherwise, the protocol rarely has to read for a plain put
	wanted := expiring
	for _, p := range proposals {
		wanted = wanted || looksAhead(p)
	}
	if !wanted {
		return proposals
	}
	n.engine.mu.Lock()
	for _, p := range proposals {
		replaces := expiring && n.engine.core.MayHoldExpired(p.Partition)
		// The many reads of a guarded transaction would hold up the stream, and a busy partition would need them all again.
		if !looksAhead(p) && !replaces || p.Guarded {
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
		if err := n.readAhead(p); err != nil {
			p.Ahead = nil // the protocol reads again and returns the error
			return false
		}
		bytes := len(p.Ahead.State.Value)
		for i := range p.Ahead.States {
			bytes += len(p.Ahead.States[i].Value)
		}
		if bytes == 0 {
			return false
		}
		r := p.Token.(*request)
		refusal := n.charge(r, bytes)
		if refusal != nil {
			p.Ahead = nil
			fillRefusal(&r.response, refusal)
			r.sink.respond(r)
		}
		return refusal != nil
	})
}

// readAhead fills p.Ahead from the store.
func (n *Node) readAhead(p *replica.Propose) (err error) {
	disk := n.disk()
	switch {
	case len(p.Checks) > 0:
		p.Ahead.States, err = disk.states(p.Partition, p.Checks, p.ReadLimit)
	case p.Judged():
		p.Ahead.State, err = disk.State(p.Partition, p.Entry.Key, p.NeedsValue())
	}
	if err == nil && len(p.Ahead.Replaced) > 0 {
		err = disk.replaced(p)
	}
	if err != nil || p.Entry.Idempotency == nil {
		return err
	}
	kept, ok, err := disk.Kept(p.Partition, p.Entry.Idempotency.Key)
	if ok {
		p.Ahead.Kept = &kept
	}
	return err
}

// replaced fills p.Ahead.Replaced.
func (d diskReader) replaced(p *replica.Propose) (err error) {
	for i, key := range p.Replaces() {
		if p.Ahead.Replaced[i], err = d.State(p.Partition, key, false); err != nil {
			return err
		}
	}
	return nil
}

func looksAhead(p *replica.Propose) bool { return p.Judged() || p.Entry.Idempotency != nil }
