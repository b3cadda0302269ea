package replica

import (
	"fmt"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/txn"
	"github.com/kringdb/kring/ring"
)

type role uint8

const (
	roleNone     role = iota // not a member, or no configuration has arrived since the start
	roleFollower             // follows config.Primary
	roleOpening              // primary that still brings the other replicas to its log
	rolePrimary              // open primary
)

func (r role) String() string {
	return [...]string{"none", "follower", "opening", "primary"}[r]
}

// partition is this node's copy of one partition.
//
// Invariants: applied ≤ queued ≤ committed ≤ last; durable ≤ last; tailBase+len(tail) == last.
type partition struct {
	id     ring.PartitionID
	role   role
	config ring.Partition // of the promised epoch; this replica follows it

	last      uint64             // last entry of the log
	durable   uint64             // entries up to here are on this disk
	committed uint64             // entries up to here are on every in-sync disk
	queued    uint64             // entries up to here were taken by TakeApplies
	applied   uint64             // entries up to here are visible
	epochs    []entry.EpochStart // where each epoch's entries begin; covers at least the entries above applied
	rewrites  uint64             // how often part of the log was truncated or replaced
	hybrid    uint64             // highest hybrid time of an entry so far

	tail        fifo[tailEntry] // the newest entries; they stay in memory until they are applied
	tailBase    uint64          // the entry before tail
	requests    partitionRequests
	tailIndex   tailIndex
	idempotent  map[string]uint64 // seq of the entry in tail by idempotency key; nil until there is one
	expiresFrom uint64            // no key in the applied state expires earlier, in Unix milliseconds; 0: not known
	overdue     bool              // a search for expired keys has begun, and they are not all logged: expiresFrom does not count them
	// No entry that is not applied expires before tailExpiresFrom. lastExpiring is the last entry with an expiry.
	tailExpiresFrom, lastExpiring uint64
	expiring                      uint64 // last entry of the log after expireKeys last logged an expiry

	promisePosition uint64 // record of the newest promise or jump, which is durable once this is synced (rules 5 and 26)
	restarted       bool   // recovered from disk: must not be the primary again in this epoch (rule 6)
	complete        bool   // since the start, the log was found to hold everything committed (rule 27)
	grantUntil      Time   // this replica may have granted leases to another primary until then
	inActive        bool   // is in Core.active
	applyDue        bool   // is in Core.applies

	// As a follower, in the promised epoch.
	primary    *peer
	matched    uint64 // the log equals the primary's up to here
	ackSentAt  Time   // newest SentAt of the primary, to be echoed; 0: none in this epoch, so acks grant no lease
	ackBarrier uint64
	ackPending bool
	mismatch   bool // tell the primary to go back to hint
	tellsEnd   bool // tell the primary where the log ends
	hint       uint64
	jumpEpoch  ring.Epoch // of the primary's jump, which this log repeats; see followsJump
	near       *nearCopy  // nil: it has taken no near lease

	// As primary, open or opening.
	members     []member
	pending     *pendingRead // opening; nil: not begun
	openSeq     uint64       // the no-op that opens the epoch
	asksEnds    bool         // opening: nothing is appended until the members have reported where their logs end
	asksSince   Time
	old         bool   // a member has proved that this log lacks committed entries, and that was reported
	openedAt    Time   // when role became rolePrimary; entries up to openSeq were applied before
	barrier     uint64 // newest requested one
	barrierOpen bool   // barrier was not sent yet: more waits may share it
	waits       []wait
	asked       *asked   // nil: no change was requested in this epoch
	closing     *closing // nil: no handover is in progress
	nextAside   Time     // a sidelined node begins no handover before this
	held        []held   // to be processed again when p changes
	tells       bool     // this node has requested the current configuration and has to report it to the primary
	blocked     string   // why requests are refused although the partition is open; empty: they are not

	// As open primary.
	table   *txn.Table
	host    *partitionLog // of table
	deletes *txn.Deletes  // nil until a transaction needs them
	pins    pins          // nil: none

	holders []nearHolder // of the near leases that this node has granted, in any epoch

	incoming *incoming // as a joiner; nil: none
	since    Time      // see Status.Since
}

// tailEntry is an entry in memory. On the primary, it also holds the request that waits for the entry.
type tailEntry struct {
	entry    *entry.Entry
	bytes    []byte
	token    Token // nil: no request waits
	deadline Time
	loggedAt Time                    // 0: another primary has logged it
	parts    map[string]*entry.Entry // by key; nil until changeOf needs it
}

// wait is a request that logs nothing. It may be answered once every in-sync member has acked barrier and entry seq is
// applied.
type wait struct {
	barrier  uint64
	seq      uint64
	answer   Answer
	deadline Time
}

// member is what the primary knows about another replica in its epoch.
type member struct {
	peer          *peer
	inSync        bool   // in the effective in-sync set: by the configuration, or by a requested addition
	match         uint64 // entries up to here are acked, in this epoch or in one that stayPrimary has continued
	next          uint64 // next entry to send
	probing       bool   // it is not known how far its log agrees: only one message at a time
	needsSnapshot bool   // the log no longer holds entry next
	inFlight      bool   // while probing or needsSnapshot: a message is not answered yet
	knows         bool   // has acked the epoch
	due           bool   // is in peer.due
	lease         Time   // granted until
	barrier       uint64 // newest acked one
	barrierSent   uint64
	lastSent      Time   // when it last had its turn on the link
	progress      Time   // when match last rose, or the entry after it was last sent
	crossing      Time   // the last tick at which that entry was in transit
	repeated      bool   // that entry has arrived without an ack, and was sent again
	spent         uint64 // of partition.earned, by a joiner
	ahead         int    // bytes of entries sent to a joiner since it had acked everything
	toldEnd       bool   // has reported in this epoch where its log ends
	end           logEnd // zero: not reported
	committed     uint64 // its commit point when it reported end
	setBack       bool   // in sync, but lacks committed entries
	countedUntil  Time   // until then, commits wait for this joiner although its addition was not requested yet

	bridge *bridge // sent in place of entries until the member has answered; nil: none
}

func newPartition(id ring.PartitionID) *partition {
	return &partition{id: id, config: ring.Partition{ID: id}}
}

func (p *partition) isPrimary() bool { return p.role == rolePrimary || p.role == roleOpening }

// isActive reports whether ticks have to check p.
func (c *Core) isActive(p *partition) bool {
	if len(p.held) > 0 {
		return true
	}
	switch p.role {
	case roleOpening:
		return true
	case rolePrimary:
		return len(p.waits) > 0 || p.applied < p.last || len(p.config.Joining) > 0 || p.closing != nil || p.asked != nil ||
			c.leaving || c.hindered(p) || p.waitsForSidelined()
	default:
		return c.leaving && p.role == roleFollower
	}
}

// epochAt returns the epoch in which entry seq was first logged; 0 if it is no longer known.
func (p *partition) epochAt(seq uint64) ring.Epoch {
	for i := len(p.epochs) - 1; i >= 0; i-- {
		if p.epochs[i].First <= seq {
			return p.epochs[i].Epoch
		}
	}
	return 0
}

// runStart returns the first entry of seq's run, which is a sequence of entries of one epoch; 1 if it is no longer
// known.
func (p *partition) runStart(seq uint64) uint64 {
	for i := len(p.epochs) - 1; i >= 0; i-- {
		if p.epochs[i].First <= seq {
			return max(p.epochs[i].First, 1)
		}
	}
	return 1
}

const maxEpochRuns = 64 // older runs are forgotten once applied; without them, catching up takes more steps

// truncate removes the entries above seq from the log.
func (c *Core) truncate(p *partition, seq uint64) {
	if seq < p.committed || seq < p.applied {
		panic(fmt.Sprintf("replica: partition %d: truncation to %d below committed %d", p.id, seq, p.committed))
	}
	for len(p.epochs) > 0 && p.epochs[len(p.epochs)-1].First > seq {
		p.epochs = p.epochs[:len(p.epochs)-1]
	}
	keep := 0
	if seq >= p.tailBase {
		keep = int(seq - p.tailBase)
	} else {
		p.tailBase = seq
	}
	for i := keep; i < p.tail.len(); i++ {
		c.tailBytes -= len(p.tail.at(i).bytes)
		p.forgetIdempotent(p.tail.at(i).entry)
	}
	p.tail.cut(keep)
	p.tailIndex = tailIndex{}
	c.ids.forgetAbove(p, seq)
	p.last = seq
	p.durable = min(p.durable, seq)
	p.rewrites++
	c.record(p, entry.Record{Kind: entry.RecordTruncate, Seq: seq})
}

// promise makes p follow config, whose epoch is higher. From now on, p refuses lower epochs. It acks the new epoch once
// the record of the promise is durable.
func (c *Core) promise(p *partition, config ring.Partition) {
	if config.Epoch <= p.config.Epoch {
		panic(fmt.Sprintf("replica: partition %d: promise of epoch %v after %v", p.id, config.Epoch, p.config.Epoch))
	}
	c.resign(p)
	p.asksEnds, p.jumpEpoch, p.near = false, 0, nil
	c.adopt(p, config)
	c.changed(p)
	// The echoed times belong to one primary and its clock. With another primary's clock, a lease could have any
	// length.
	p.primary, p.matched, p.mismatch, p.ackSentAt, p.ackBarrier, p.ackPending = nil, 0, false, 0, 0, false
}

// adopt makes p follow config and outputs the record of the promise.
func (c *Core) adopt(p *partition, config ring.Partition) {
	p.config = config
	c.router.learn(&config)
	p.restarted = false
	p.asked, p.closing, p.blocked, p.tells = nil, nil, "", false
	c.voidSnapshot(p)
	c.record(p, entry.Record{
		Kind: entry.RecordPromise, Epoch: config.Epoch, Payload: entry.EncodeConfiguration(config),
	})
}

// changed notes the time of a change for Status.Since.
func (c *Core) changed(p *partition) { p.since = c.now }

// resign ends p's role. Logged requests may still be committed, so their outcome is unknown. Requests that only waited
// were not executed.
func (c *Core) resign(p *partition) {
	c.closeTable(p)
	for i := range p.tail.len() {
		t := p.tail.at(i)
		if t.token != nil {
			c.answer(Answer{Token: t.token, Verdict: OutcomeUnknown, Reason: "the primary lost its role"})
			t.token = nil
		}
	}
	for i := range p.waits {
		c.answer(Answer{Token: p.waits[i].answer.Token, Verdict: NotPrimary})
	}
	clear(p.waits)
	p.role, p.members, p.waits, p.barrier, p.barrierOpen = roleNone, nil, nil, 0, false
}

// configure processes a configuration that the coordinators have decided.
func (c *Core) configure(config *ring.Partition) {
	c.router.learn(config)
	known := c.partitions[config.ID]
	member := config.IsInSync(c.cfg.Self) || config.IsJoining(c.cfg.Self)
	if known == nil && !member {
		return
	}
	p := c.partition(config.ID)
	switch {
	case config.Epoch < p.config.Epoch:
	case config.Epoch == p.config.Epoch:
		p.config.Recovered = p.config.Recovered || config.Recovered // a configuration from a peer or from the disk lacks it
		c.resume(p)
	case config.Primary == c.cfg.Self && p.role == rolePrimary && config.Epoch == p.config.Epoch.Next():
		if config.SeqFloor == p.config.SeqFloor {
			c.stayPrimary(p, config.Clone())
		} else {
			c.raise(p, config.Clone())
		}
	case config.Primary == c.cfg.Self:
		released, continues, since := c.takesReleased(p, config), p.continuesWait(config), p.asksSince
		c.promise(p, config.Clone())
		if released {
			p.grantUntil = c.now
		}
		c.becomePrimary(p)
		if continues {
			p.asksSince = since
		}
	default:
		asked := p.hasAsked(config)
		// A follower takes the epoch from here or from its primary's first message, whichever comes first. The sooner it
		// refuses the old primary, the sooner that primary stops.
		c.promise(p, config.Clone())
		c.follow(p)
		p.tells = asked && p.role == roleFollower
		if p.tells {
			c.ackDue(p)
		}
	}
	c.retryHeld(p)
}

// resume lets a restarted follower continue in the epoch that it had promised. A restarted primary stays closed until its
// epoch has been raised (rule 6).
func (c *Core) resume(p *partition) {
	if !p.restarted || p.config.Primary == c.cfg.Self {
		return
	}
	p.restarted = false
	c.follow(p)
}

// follow gives p the role that its configuration assigns to this node, if that is not primary.
func (c *Core) follow(p *partition) {
	if !p.config.IsInSync(c.cfg.Self) && !p.config.IsJoining(c.cfg.Self) {
		p.role = roleNone
		c.dropTail(p)
		return
	}
	p.role = roleFollower
	p.primary = c.peer(p.config.Primary)
}

// dropTail releases the entries in memory, which this node no longer needs there. Their records were already output for
// the disk.
func (c *Core) dropTail(p *partition) {
	for i := range p.tail.len() {
		c.tailBytes -= len(p.tail.at(i).bytes)
	}
	p.tail.cut(0)
	p.tailBase = p.last
}

// canAck reports whether p's promise, and any jump after it, is durable. Only then may an ack name its epoch.
func (c *Core) canAck(p *partition) bool { return p.promisePosition <= c.synced }

func (c *Core) answer(a Answer) {
	switch token := a.Token.(type) {
	case nil:
	case *txn.Message: // see partitionLog.SendLeased
		if a.Verdict == OK {
			c.router.send(token)
		}
	default:
		c.Out.Answers = append(c.Out.Answers, a)
	}
}

// answerFor is like answer, and adds the commit point, which every answer of a primary contains.
func (c *Core) answerFor(p *partition, a Answer) {
	a.Committed = p.committed
	c.answer(a)
}

func (c *Core) activate(p *partition) {
	if !p.inActive {
		p.inActive = true
		c.active = append(c.active, p)
	}
}
