package replica

import (
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Near reads, at the follower (rules 32 to 36). A committed entry is in the log of every in-sync follower. So a follower knows
// each write that a client can have seen, as long as no commit omits it. A near lease is the primary's promise of that.
// near_grant.go has the primary's side.
//
// A node asks only those primaries for leases whose partitions get near reads here. Without near reads, nothing in this file runs.

// NearRefusal says why a node does not answer a near read.
type NearRefusal uint8

// The refusals, with the numbers that they have in responses.
const (
	NearNoLease NearRefusal = iota + 1 // this node is no follower with a near lease
	NearWritten                        // a write or a transaction may have changed the key
	NearExpired                        // only the primary may say that the key is gone (rule 19)
)

// NearRequest asks a primary for near leases. They count from Frame.SentAt.
type NearRequest struct {
	Wants bool   // false: the request only confirms a grant
	Taken uint64 // number of the newest grant that the sender has taken from the receiver
}

// NearGrant replaces all near leases that the receiver has from the sender.
type NearGrant struct {
	Number  uint64 // rises, also across the sender's restarts
	Boot    uint64 // the receiver's boot count when it sent the request
	AskedAt Time   // Frame.SentAt of the request
	Confirm bool   // the receiver must answer at once, because the sender waits for the end of a lease
	Leases  []NearLease
}

// NearLease is one partition of a NearGrant.
type NearLease struct {
	Partition ring.PartitionID
	Epoch     ring.Epoch
	Lasts     time.Duration // counts from NearGrant.AskedAt, by the receiver's clock
	Committed uint64
	Visible   uint64 // the primary has applied the entries up to here
	Unlocked  uint64 // no entry up to here is a Prepare that still locks keys
}

// nearIdleTimeout is how long a node asks for leases after its last near read.
const nearIdleTimeout = time.Minute

// nearLeaseSource is what a follower knows about a peer as the source of its near leases.
type nearLeaseSource struct {
	wantedUntil   Time // 0: this node wants no leases
	nextRequestAt Time
	requestDue    bool
	confirmDue    bool
	acceptedGrant uint64
}

// nearReadState is the state of a follower that has taken a near lease in its epoch.
type nearReadState struct {
	trackingSince Time // earlier reads may lack changes that nothing here has recorded
	leaseUntil    Time
	visibleSeq    uint64 // the primary has applied the entries up to here

	// changedAt has the time at which a change of a key was last applied, by the key's hash. Keys that share a slot
	// cause needless refusals, but only during one read of the store.
	changedAt [64]Time

	tracksLocksAfterSeq uint64                   // prepares has the open Prepares above this entry
	knowsAllLocks       bool                     // the primary has reported that no earlier one is open
	prepares            map[uint32][]entry.Entry // their keys, by slot
	lockedKeys          map[string]bool          // those of the keys that a commit would write
}

// readNear decides about a read that the caller has already made from a follower's applied state. It never waits.
func (c *Core) readNear(ev *Read) {
	p := c.partitions[ev.Partition]
	if p != nil && p.role == roleFollower && !c.leaving {
		p.primary.nearSource.wantedUntil = c.now.add(nearIdleTimeout)
		c.maybeRequestNearLeases(p.primary)
	}
	ev.NearRefusal = c.nearRefusal(p, ev)
	if ev.NearRefusal != 0 {
		ev.Result, ev.Answer = ReadRefused, Answer{Token: ev.Token, Verdict: NotPrimary}
		return
	}
	ev.Result, ev.Committed, ev.TTLMillis = ReadAllowed, p.committed, c.remainingTTL(ev.ExpiresMillis)
}

// nearRefusal returns why the value that ev has read may not be current; 0: it is current.
func (c *Core) nearRefusal(p *partition, ev *Read) NearRefusal {
	if p == nil || !c.holdsNearLease(p) || ev.ReadAt <= p.nearReads.trackingSince {
		return NearNoLease
	}
	switch n := p.nearReads; {
	case p.applied < p.tailBase, !n.knowsAllLocks, p.applying > n.visibleSeq:
		return NearNoLease // the lease is too new: one of these can be true for its first moments
	case p.findInTail(ev.Key) != nil, *n.changeTimeSlot(ev.Key) >= ev.ReadAt, n.lockedKeys[string(ev.Key)]:
		return NearWritten
	case ev.ExpiresMillis != 0 && c.nowMillis() >= ev.ExpiresMillis:
		return NearExpired
	}
	return 0
}

func (c *Core) holdsNearLease(p *partition) bool {
	return p.nearReads != nil && c.now < p.nearReads.leaseUntil
}

// maybeRequestNearLeases schedules a request to q while this node wants leases from it. Afterwards it drops them.
func (c *Core) maybeRequestNearLeases(q *peer) {
	s := &q.nearSource
	switch {
	case s.wantedUntil == 0:
	case c.now >= s.wantedUntil || c.leaving:
		s.wantedUntil = 0
		for _, p := range c.partitionList {
			if p.primary == q {
				p.nearReads = nil
			}
		}
	case q.connected && c.now >= s.nextRequestAt:
		s.nextRequestAt, s.requestDue = c.now.add(c.cfg.nearRequestInterval()), true
		c.wakePeer(q)
	}
}

// collectNearRequest returns the request that is due to q; nil: none.
func (q *peer) collectNearRequest() *NearRequest {
	s := &q.nearSource
	if !s.requestDue && !s.confirmDue {
		return nil
	}
	r := &NearRequest{Wants: s.requestDue, Taken: s.acceptedGrant}
	s.requestDue, s.confirmDue = false, false
	return r
}

// receiveNearGrant replaces the leases from q. It ignores a grant that a later one has overtaken. It also ignores the answer to a
// request from before this start, whose time is of another clock (rule 32).
func (c *Core) receiveNearGrant(q *peer, g *NearGrant) {
	s := &q.nearSource
	if g.Number <= s.acceptedGrant || g.Boot != c.cfg.Boot {
		return
	}
	s.acceptedGrant = g.Number
	for _, p := range c.partitionList {
		if p.nearReads != nil && p.primary == q {
			p.nearReads.leaseUntil = 0
		}
	}
	for i := 0; i < len(g.Leases) && s.wantedUntil != 0; i++ {
		c.acceptNearLease(q, g.AskedAt, &g.Leases[i])
	}
	if g.Confirm {
		s.confirmDue = true
		c.wakePeer(q)
	}
}

// acceptNearLease takes a lease if this log has everything committed. It may lack entries if its data directory was replaced by an
// older copy (rule 33).
func (c *Core) acceptNearLease(q *peer, askedAt Time, l *NearLease) {
	p := c.partitions[l.Partition]
	if p == nil || p.role != roleFollower || p.primary != q || p.config.Epoch != l.Epoch || p.matchedSeq < l.Committed {
		return
	}
	if p.nearReads == nil {
		p.nearReads = &nearReadState{trackingSince: c.now, tracksLocksAfterSeq: p.tailBase}
		for i := range p.tail.len() {
			p.nearReads.trackLocks(p.tail.at(i).entry)
		}
	}
	n := p.nearReads
	n.leaseUntil, n.visibleSeq = askedAt.add(l.Lasts), max(n.visibleSeq, l.Visible)
	n.knowsAllLocks = n.knowsAllLocks || l.Unlocked >= n.tracksLocksAfterSeq
	c.advanceFollowerCommit(p, l.Committed)
}

// trackLocks follows the locks of transactions (rule 35). A lock can end when its Resolve arrives, because that entry repeats the
// writes. From then on, it is an entry that changes these keys.
func (n *nearReadState) trackLocks(e *entry.Entry) {
	switch e.Op {
	case entry.OpPrepare:
		if n.prepares == nil {
			n.prepares, n.lockedKeys = make(map[uint32][]entry.Entry), make(map[string]bool)
		}
		n.prepares[e.Run.Slot] = e.Run.Held
		for i := range e.Run.Held {
			if held := &e.Run.Held[i]; held.Op.ChangesKey() {
				n.lockedKeys[string(held.Key)] = true
			}
		}
	case entry.OpResolve:
		held := n.prepares[e.Run.Slot]
		for i := range held {
			delete(n.lockedKeys, string(held[i].Key))
		}
		delete(n.prepares, e.Run.Slot)
		if len(n.prepares) == 0 {
			n.prepares, n.lockedKeys = nil, nil // a large transaction leaves no large map
		}
	default:
	}
}

// recordApplied records the keys of an entry that leaves the tail. A read in progress may have found their earlier
// values (rule 34).
func (n *nearReadState) recordApplied(e *entry.Entry, now Time) {
	if e.Op.ChangesKey() {
		*n.changeTimeSlot(e.Key) = now
	}
	for i := range e.Parts {
		*n.changeTimeSlot(e.Parts[i].Key) = now
	}
}

func (n *nearReadState) changeTimeSlot(key []byte) *Time {
	return &n.changedAt[xxhash.Sum64(key)%uint64(len(n.changedAt))]
}
