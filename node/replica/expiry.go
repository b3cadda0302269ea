package replica

import (
	"bytes"
	"math"
	"time"

	"github.com/kringdb/kring/node/entry"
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

// millis returns the time by which keys expire, in Unix milliseconds.
func (c *Core) millis() uint64 { return c.clock(c.now) }

// current returns the same as newest. If the key has expired, it first logs the expiry.
func (c *Core) current(p *partition, key []byte, read *State, withValue bool) (s State, pending uint64, err error) {
	s, pending, err = p.newest(key, read, withValue)
	if err != nil || !s.Exists || !s.Attributes.Expired(c.millis()) {
		return s, pending, err
	}
	c.append(p, &entry.Entry{
		Op: entry.OpExpire, Key: bytes.Clone(key), Attributes: entry.Attributes{ExpiresMillis: s.Attributes.ExpiresMillis},
	}, nil, 0)
	return State{}, p.last, nil
}

// ttl returns the milliseconds until an expiry, at least 1; 0 if the key does not expire.
func (c *Core) ttl(expiresMillis uint64) uint64 {
	if expiresMillis == 0 {
		return 0
	}
	return max(1, expiresMillis-min(expiresMillis, c.millis()))
}

// noteExpiry updates expiresFrom, the lower bound of the expiries in the applied state.
func (p *partition) noteExpiry(e *entry.Entry) {
	for i := range e.Parts {
		p.noteExpiry(&e.Parts[i])
	}
	if at := e.Attributes.ExpiresMillis; at != 0 && e.Op == entry.OpPut {
		p.expiresFrom = min(p.expiresFrom, at)
	}
}

// noteTailExpiry is noteExpiry for an entry that has just been logged.
func (p *partition) noteTailExpiry(e *entry.Entry) {
	for i := range e.Parts {
		p.noteTailExpiry(&e.Parts[i])
	}
	if at := e.Attributes.ExpiresMillis; at != 0 && e.Op == entry.OpPut {
		if p.lastExpiring <= p.applied {
			p.tailExpiresFrom = at
		}
		p.tailExpiresFrom, p.lastExpiring = min(p.tailExpiresFrom, at), p.last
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
	from := p.expiresFrom
	if p.lastExpiring > p.applied {
		from = min(from, p.tailExpiresFrom)
	}
	return p.overdue || from != math.MaxUint64 && from <= c.millis()
}

// Replaces returns the keys that the proposal changes without a look at their state.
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
		if ev.Ahead.usable(p) && ev.Ahead.Replaced != nil {
			read = &ev.Ahead.Replaced[i]
		}
		if _, _, err := c.current(p, key, read, false); err != nil {
			return err
		}
	}
	return nil
}

const (
	expiryAgain     = time.Second      // until a retry, if the expiry could not be logged
	expiryFollowers = 30 * time.Second // until a retry, if this node is not an open primary
)

// ExpiryDue returns at most limit partitions whose applied state may hold expired keys. The caller searches them and
// reports the result with Expire. Until then, ExpiryDue does not return the same partition again, unless another key in
// it expires.
//
// Each call continues after the last partition that it has returned. It skips a partition until the entries from its last Expire
// are applied. So the backlog of a partition shrinks as fast as its log accepts entries, and does not fill the log.
func (c *Core) ExpiryDue(limit int) (due []ring.PartitionID, before uint64) {
	before = c.millis()
	for range len(c.all) {
		if len(due) == limit {
			break
		}
		c.expirySwept = (c.expirySwept + 1) % len(c.all)
		if p := c.all[c.expirySwept]; p.expiresFrom <= before && p.role != roleNone && p.applied >= min(p.expiring, p.last) {
			p.expiresFrom, p.overdue = math.MaxUint64, true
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
		p.expiresFrom = min(p.expiresFrom, ev.Next)
	}
	if len(ev.Keys) > 0 && p.role == rolePrimary && ev.Mark != p.queued {
		p.host.queueExpire(ev)
		return
	}
	c.logExpiries(p, ev)
}

// searchAgain makes the partition due for a search of expired keys.
func (p *partition) searchAgain(millis uint64, after time.Duration) {
	p.expiresFrom = min(p.expiresFrom, millis+uint64(after.Milliseconds()))
}

// logExpiries uses at most half of a partition's queue, and leaves the rest to clients. If ev.Mark is outdated, the keys must be
// pinned.
func (c *Core) logExpiries(p *partition, ev *Expire) {
	now := c.millis()
	for _, k := range ev.Keys {
		if p.role != rolePrimary || p.closing != nil {
			p.searchAgain(now, expiryFollowers)
			return
		}
		if _, refused := c.cannotLog(p); refused || p.last-p.applied >= uint64(c.cfg.MaxTail/2) {
			p.searchAgain(now, expiryAgain)
			return
		}
		if p.table.Locked(k.Key) {
			p.searchAgain(now, 0)
			continue
		}
		var read *State
		if ev.Mark == p.queued {
			read = &State{Exists: true, Attributes: entry.Attributes{ExpiresMillis: k.Millis}}
		}
		if _, _, err := c.current(p, k.Key, read, false); err != nil {
			p.searchAgain(now, expiryAgain)
			return // a failed disk stops the node elsewhere
		}
		p.expiring = p.last
	}
	p.overdue = false
}
