package replica

import (
	"bytes"
	"math"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Expiry (rule 19). A key that has expired by the primary's clock stays in the state until an OpExpire entry removes
// it. A request that treats the key as gone first logs that entry and waits for it. So if an answer says that the key
// is gone, no later primary with a slower clock can answer that it exists. Followers ignore clocks. For expired keys that
// no request touches, the caller searches periodically. It reports them with the event Expire.
//
// The clock comes from the caller (New). The hybrid times of entries play no part in expiry. A log takes them from
// every primary that it ever had, and never goes below the highest. So one wrong clock would decide for all nodes, for
// as long as it was ahead.

// nowMillis returns the time by which keys expire, in Unix milliseconds.
func (c *Core) nowMillis() uint64 { return c.clock(c.now) }

// latestStateAfterExpiry returns the same as latestState. If the key has expired, it first logs the expiry.
func (c *Core) latestStateAfterExpiry(p *partition, key []byte, read *State, withValue bool) (s State, pending uint64, err error) {
	s, pending, err = p.latestState(key, read, withValue)
	if err != nil || !s.Exists || !s.Attributes.Expired(c.nowMillis()) {
		return s, pending, err
	}
	c.appendAsPrimary(p, &entry.Entry{
		Op: entry.OpExpire, Key: bytes.Clone(key), Attributes: entry.Attributes{ExpiresMillis: s.Attributes.ExpiresMillis},
	}, nil, 0)
	return State{}, p.lastSeq, nil
}

// remainingTTL returns the milliseconds until an expiry, at least 1; 0 if the key does not expire.
func (c *Core) remainingTTL(expiresMillis uint64) uint64 {
	if expiresMillis == 0 {
		return 0
	}
	return max(1, expiresMillis-min(expiresMillis, c.nowMillis()))
}

// recordAppliedExpiry updates earliestExpiry, the lower bound of the expiries in the applied state.
func (p *partition) recordAppliedExpiry(e *entry.Entry) {
	for i := range e.Parts {
		p.recordAppliedExpiry(&e.Parts[i])
	}
	if at := e.Attributes.ExpiresMillis; at != 0 && e.Op == entry.OpPut {
		p.earliestExpiry = min(p.earliestExpiry, at)
	}
}

// recordTailExpiry is recordAppliedExpiry for an entry that has just been logged.
func (p *partition) recordTailExpiry(e *entry.Entry) {
	for i := range e.Parts {
		p.recordTailExpiry(&e.Parts[i])
	}
	if at := e.Attributes.ExpiresMillis; at != 0 && e.Op == entry.OpPut {
		if p.lastSeqWithExpiry <= p.applied {
			p.earliestTailExpiry = at
		}
		p.earliestTailExpiry, p.lastSeqWithExpiry = min(p.earliestTailExpiry, at), p.lastSeq
	}
}

// MayHoldExpired reports whether a partition may have a key that has expired, and whose expiry is not logged yet. Only then
// does the core need Ahead.Replaced.
func (c *Core) MayHoldExpired(id ring.PartitionID) bool {
	p := c.partitions[id]
	return p != nil && c.mayHoldExpired(p)
}

// LogsExpiries reports whether this node is the partition's open primary. Other replicas leave expired keys to that one.
func (c *Core) LogsExpiries(id ring.PartitionID) bool {
	p := c.partitions[id]
	return p != nil && p.role == rolePrimary
}

func (c *Core) mayHoldExpired(p *partition) bool {
	from := p.earliestExpiry
	if p.lastSeqWithExpiry > p.applied {
		from = min(from, p.earliestTailExpiry)
	}
	return p.expirySearchPending || from != math.MaxUint64 && from <= c.nowMillis()
}

// Replaces returns the keys that the proposal changes without reading their state.
func (ev *Propose) Replaces() (keys [][]byte) {
	if ev.Entry.Op == entry.OpPut && !ev.Judged() {
		return [][]byte{ev.Entry.Key}
	}
	for i := range ev.Entry.Parts {
		keys = append(keys, ev.Entry.Parts[i].Key)
	}
	return keys
}

// expireReplaced logs the expiry of the keys that ev is about to replace, so that watches see it.
func (c *Core) expireReplaced(p *partition, ev *Propose) error {
	if !c.mayHoldExpired(p) {
		return nil
	}
	for i, key := range ev.Replaces() {
		var read *State
		if ev.Ahead.isCurrent(p) && ev.Ahead.Replaced != nil {
			read = &ev.Ahead.Replaced[i]
		}
		if _, _, err := c.latestStateAfterExpiry(p, key, read, false); err != nil {
			return err
		}
	}
	return nil
}

const (
	expiryRetryDelay         = time.Second      // applies if the expiry could not be logged
	followerExpiryRetryDelay = 30 * time.Second // applies if this node is not an open primary
)

// ExpiryDue returns at most limit partitions whose applied state may hold expired keys. The caller searches them and
// reports the result with Expire. Until then, ExpiryDue does not return the same partition again, unless another key in
// it expires.
//
// Each call continues after the last partition that it has returned. It skips a partition until the entries from its last Expire
// are applied. So the backlog of a partition shrinks as fast as its log accepts entries, and does not fill the log.
func (c *Core) ExpiryDue(limit int) (due []ring.PartitionID, before uint64) {
	before = c.nowMillis()
	for range len(c.partitionList) {
		if len(due) == limit {
			break
		}
		c.expiryCursor = (c.expiryCursor + 1) % len(c.partitionList)
		if p := c.partitionList[c.expiryCursor]; p.earliestExpiry <= before && p.role != roleNone && p.applied >= min(p.lastLoggedExpirySeq, p.lastSeq) {
			p.earliestExpiry, p.expirySearchPending = math.MaxUint64, true
			due = append(due, p.id)
		}
	}
	return due, before
}

// expireKeys logs the expiry of keys that are still past it. If the partition has changed since the caller read them, they
// are read again first.
func (c *Core) expireKeys(ev *Expire) {
	p := c.partitions[ev.Partition]
	if p == nil {
		return
	}
	if ev.Next != 0 {
		p.earliestExpiry = min(p.earliestExpiry, ev.Next)
	}
	if len(ev.Keys) > 0 && p.role == rolePrimary && ev.Mark != p.applying {
		p.txnLog.queueExpire(ev)
		return
	}
	c.logExpiries(p, ev)
}

// scheduleExpirySearch makes the partition due for a search of expired keys.
func (p *partition) scheduleExpirySearch(millis uint64, after time.Duration) {
	p.earliestExpiry = min(p.earliestExpiry, millis+uint64(after.Milliseconds()))
}

// logExpiries uses at most half of a partition's queue, and leaves the rest to clients. If ev.Mark is outdated, the keys must be
// pinned.
func (c *Core) logExpiries(p *partition, ev *Expire) {
	now := c.nowMillis()
	for _, k := range ev.Keys {
		if p.role != rolePrimary || p.handover != nil {
			p.scheduleExpirySearch(now, followerExpiryRetryDelay)
			return
		}
		if _, refused := c.appendRefusal(p); refused || p.lastSeq-p.applied >= uint64(c.cfg.MaxTail/2) {
			p.scheduleExpirySearch(now, expiryRetryDelay)
			return
		}
		if p.txnTable.Locked(k.Key) {
			p.scheduleExpirySearch(now, 0)
			continue
		}
		var read *State
		if ev.Mark == p.applying {
			read = &State{Exists: true, Attributes: entry.Attributes{ExpiresMillis: k.Millis}}
		}
		if _, _, err := c.latestStateAfterExpiry(p, k.Key, read, false); err != nil {
			p.scheduleExpirySearch(now, expiryRetryDelay)
			return // a failed disk stops the node elsewhere
		}
		p.lastLoggedExpirySeq = p.lastSeq
	}
	p.expirySearchPending = false
}
