package replica

import (
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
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
// Invariants: applied ≤ applying ≤ committed ≤ lastSeq; durableSeq ≤ lastSeq; tailBase+len(tail) == lastSeq.
type partition struct {
	id     ring.PartitionID
	role   role
	config ring.Partition // configuration of the promised epoch; this replica follows it

	lastSeq     uint64             // last entry of the log
	durableSeq  uint64             // entries up to here are on this disk
	committed   uint64             // entries up to here are on every in-sync disk
	applying    uint64             // entries up to here were taken by TakeApplies
	applied     uint64             // entries up to here are visible
	epochStarts []entry.EpochStart // where each epoch's entries begin; covers at least the entries above applied
	logRewrites uint64             // how often part of the log was truncated or replaced
	hybridTime  uint64             // highest hybrid time of an entry so far

	tail                fifo[tailEntry] // the newest entries; they stay in memory until they are applied
	tailBase            uint64          // the entry before tail
	requests            partitionRequests
	tailIndex           tailIndex
	seqByIdempotencyKey map[string]uint64 // seq of the entry in tail by idempotency key; nil until there is one
	earliestExpiry      uint64            // no key in the applied state expires earlier, in Unix milliseconds; 0: not known
	expirySearchPending bool              // a search for expired keys has begun, and they are not all logged: earliestExpiry does not count them
	// No entry that is not applied expires before earliestTailExpiry. lastSeqWithExpiry is the last entry with an expiry.
	earliestTailExpiry, lastSeqWithExpiry uint64
	lastLoggedExpirySeq                   uint64 // last entry of the log after expireKeys last logged an expiry

	promisePosition   uint64 // record of the newest promise or jump, which is durable once this is synced (rules 5 and 26)
	restarted         bool   // recovered from disk: must not be the primary again in this epoch (rule 6)
	logComplete       bool   // since the start, the log was found to hold everything committed (rule 27)
	leaseGrantedUntil Time   // this replica may have granted leases to another primary until then
	inActiveList      bool   // is in Core.activePartitions
	inApplyQueue      bool   // is in Core.applyQueue

	// As a follower, in the promised epoch.
	primary          *peer
	matchedSeq       uint64 // the log equals the primary's up to here
	ackSentAt        Time   // newest SentAt of the primary, to be echoed; 0: none in this epoch, so acks grant no lease
	ackBarrier       uint64
	ackPending       bool
	mismatch         bool // tell the primary to go back to mismatchHint
	mustReportLogEnd bool // tell the primary where the log ends
	mismatchHint     uint64
	jumpEpoch        ring.Epoch     // epoch of the primary's jump, which this log repeats; see hasPendingSeqJump
	nearReads        *nearReadState // nil: it has taken no near lease

	// As primary, open or opening.
	members                []member
	txnStateLoad           *txnStateLoad // opening; nil: not begun
	openSeq                uint64        // the no-op that opens the epoch
	awaitingLogEnds        bool          // opening: nothing is appended until the members have reported where their logs end
	logEndsRequestedAt     Time
	setBackReported        bool   // a member has proved that this log lacks committed entries, and that was reported
	openedAt               Time   // when role became rolePrimary; entries up to openSeq were applied before
	barrier                uint64 // newest requested one
	barrierUnsent          bool   // barrier was not sent yet: more waits may share it
	barrierWaits           []barrierWait
	pendingChange          *pendingChange    // nil: no change was requested in this epoch
	handover               *handoverState    // nil: no handover is in progress
	nextSidelineHandoverAt Time              // a sidelined node begins no handover before this
	deferred               []deferredRequest // they are processed again when p changes
	mustForwardConfig      bool              // this node has requested the current configuration and has to report it to the primary
	blockedReason          string            // why requests are refused although the partition is open; empty: they are not

	// As open primary.
	txnTable      *txn.Table
	txnLog        *partitionLog // the log of txnTable
	recentDeletes *txn.Deletes  // nil until a transaction needs them
	pins          pins          // nil: none

	nearHolders []nearLeaseHolder // holders of the near leases that this node has granted, in any epoch

	incomingSnapshot *incomingSnapshot // only a joiner has one; nil: none
	stateChangedAt   Time              // see Status.Since
}

// tailEntry is an entry in memory. On the primary, it also holds the request that waits for the entry.
type tailEntry struct {
	entry    *entry.Entry
	bytes    []byte
	token    Token // nil: no request waits
	deadline Time
	loggedAt Time                    // 0: another primary has logged it
	parts    map[string]*entry.Entry // indexed by key; nil until changeOf needs it
}

// barrierWait is a request that logs nothing. It may be answered once every in-sync member has acked barrier and entry seq is
// applied.
type barrierWait struct {
	barrier  uint64
	seq      uint64
	answer   Answer
	deadline Time
}

// member is what the primary knows about another replica in its epoch.
type member struct {
	peer            *peer
	inSync          bool   // it is in the effective in-sync set: by the configuration, or by a requested addition
	match           uint64 // entries up to here are acked, in this epoch or in one that stayPrimary has continued
	next            uint64 // next entry to send
	probing         bool   // it is not known how far its log agrees: only one message at a time
	needsSnapshot   bool   // the log no longer holds entry next
	inFlight        bool   // while probing or needsSnapshot: a message is not answered yet
	epochAcked      bool   // has acked the epoch
	sendScheduled   bool   // is in peer.sendQueue
	leaseUntil      Time   // the end of the lease that it has granted
	barrierAcked    uint64 // newest acked one
	barrierSent     uint64
	lastSentAt      Time   // when it last had its turn on the link
	lastProgressAt  Time   // when match last rose, or the entry after it was last sent
	lastInTransitAt Time   // the last tick at which that entry was in transit
	resent          bool   // that entry has arrived without an ack, and was sent again
	spentCredits    uint64 // the part of partition.catchUpCredits that a joiner has used
	unackedBytes    int    // bytes of entries sent to a joiner since it had acked everything
	logEndReported  bool   // has reported in this epoch where its log ends
	logEnd          logEnd // zero: not reported
	committed       uint64 // its commit point when it reported logEnd
	lostCommitted   bool   // it is in sync, but lacks committed entries
	awaitedUntil    Time   // until then, commits wait for this joiner although its addition was not requested yet

	preJumpTail *preJumpTail // sent in place of entries until the member has answered; nil: none
}

func newPartition(id ring.PartitionID) *partition {
	return &partition{id: id, config: ring.Partition{ID: id}}
}

func (p *partition) isPrimary() bool { return p.role == rolePrimary || p.role == roleOpening }

// isActive reports whether ticks have to check p.
func (c *Core) isActive(p *partition) bool {
	if len(p.deferred) > 0 {
		return true
	}
	switch p.role {
	case roleOpening:
		return true
	case rolePrimary:
		return len(p.barrierWaits) > 0 || p.applied < p.lastSeq || len(p.config.Joining) > 0 || p.handover != nil || p.pendingChange != nil ||
			c.leaving || c.hasBlockingMember(p) || p.waitsForSidelined()
	default:
		return c.leaving && p.role == roleFollower
	}
}

// epochAt returns the epoch in which entry seq was first logged; 0 if it is no longer known.
func (p *partition) epochAt(seq uint64) ring.Epoch {
	for i := len(p.epochStarts) - 1; i >= 0; i-- {
		if p.epochStarts[i].First <= seq {
			return p.epochStarts[i].Epoch
		}
	}
	return 0
}

// epochStartSeq returns the first entry of seq's run, which is a sequence of entries of one epoch; 1 if it is no longer
// known.
func (p *partition) epochStartSeq(seq uint64) uint64 {
	for i := len(p.epochStarts) - 1; i >= 0; i-- {
		if p.epochStarts[i].First <= seq {
			return max(p.epochStarts[i].First, 1)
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
	for len(p.epochStarts) > 0 && p.epochStarts[len(p.epochStarts)-1].First > seq {
		p.epochStarts = p.epochStarts[:len(p.epochStarts)-1]
	}
	keep := 0
	if seq >= p.tailBase {
		keep = int(seq - p.tailBase)
	} else {
		p.tailBase = seq
	}
	for i := keep; i < p.tail.len(); i++ {
		c.tailBytes -= len(p.tail.at(i).bytes)
		p.untrackIdempotencyKey(p.tail.at(i).entry)
	}
	p.tail.truncate(keep)
	p.tailIndex = tailIndex{}
	c.requestIDs.forgetAbove(p, seq)
	p.lastSeq = seq
	p.durableSeq = min(p.durableSeq, seq)
	p.logRewrites++
	c.emitRecord(p, entry.Record{Kind: entry.RecordTruncate, Seq: seq})
}

// promiseEpoch makes p follow config, whose epoch is higher. From now on, p refuses lower epochs. It acks the new epoch once
// the record of the promise is durable.
func (c *Core) promiseEpoch(p *partition, config ring.Partition) {
	if config.Epoch <= p.config.Epoch {
		panic(fmt.Sprintf("replica: partition %d: promise of epoch %v after %v", p.id, config.Epoch, p.config.Epoch))
	}
	c.stepDown(p)
	p.awaitingLogEnds, p.jumpEpoch, p.nearReads = false, 0, nil
	c.adoptConfig(p, config)
	c.markStateChanged(p)
	// The echoed times belong to one primary and its clock. With another primary's clock, a lease could have any
	// length.
	p.primary, p.matchedSeq, p.mismatch, p.ackSentAt, p.ackBarrier, p.ackPending = nil, 0, false, 0, 0, false
}

// adoptConfig makes p follow config and outputs the record of the promise.
func (c *Core) adoptConfig(p *partition, config ring.Partition) {
	p.config = config
	c.router.updateRoute(&config)
	p.restarted = false
	p.pendingChange, p.handover, p.blockedReason, p.mustForwardConfig = nil, nil, "", false
	c.maybeMarkSnapshotObsolete(p)
	c.emitRecord(p, entry.Record{
		Kind: entry.RecordPromise, Epoch: config.Epoch, Payload: entry.EncodeConfiguration(config),
	})
}

// markStateChanged records the time of a change for Status.Since.
func (c *Core) markStateChanged(p *partition) { p.stateChangedAt = c.now }

// stepDown ends p's role. Logged requests may still be committed, so their outcome is unknown. Requests that only waited
// were not executed.
func (c *Core) stepDown(p *partition) {
	c.closeTxnTable(p)
	for i := range p.tail.len() {
		t := p.tail.at(i)
		if t.token != nil {
			c.answer(Answer{Token: t.token, Verdict: OutcomeUnknown, Reason: "the primary lost its role"})
			t.token = nil
		}
	}
	for i := range p.barrierWaits {
		c.answer(Answer{Token: p.barrierWaits[i].answer.Token, Verdict: NotPrimary})
	}
	clear(p.barrierWaits)
	p.role, p.members, p.barrierWaits, p.barrier, p.barrierUnsent = roleNone, nil, nil, 0, false
}

// configure processes a configuration that the coordinators have decided.
func (c *Core) configure(config *ring.Partition) {
	c.router.updateRoute(config)
	known := c.partitions[config.ID]
	member := config.IsInSync(c.cfg.Self) || config.IsJoining(c.cfg.Self)
	if known == nil && !member {
		return
	}
	p := c.ensurePartition(config.ID)
	switch {
	case config.Epoch < p.config.Epoch:
	case config.Epoch == p.config.Epoch:
		p.config.Recovered = p.config.Recovered || config.Recovered // a configuration from a peer or from the disk lacks it
		c.resumeAfterRestart(p)
	case config.Primary == c.cfg.Self && p.role == rolePrimary && config.Epoch == p.config.Epoch.Next():
		if config.SeqFloor == p.config.SeqFloor {
			c.stayPrimary(p, config.Clone())
		} else {
			c.raiseSeqFloor(p, config.Clone())
		}
	case config.Primary == c.cfg.Self:
		released, continues, since := c.succeedsReleasedPrimary(p, config), p.continuesLogEndWait(config), p.logEndsRequestedAt
		c.promiseEpoch(p, config.Clone())
		if released {
			p.leaseGrantedUntil = c.now
		}
		c.becomePrimary(p)
		if continues {
			p.logEndsRequestedAt = since
		}
	default:
		asked := p.mayHaveRequested(config)
		// A follower takes the epoch from here or from its primary's first message, whichever comes first. The sooner it
		// refuses the old primary, the sooner that primary stops.
		c.promiseEpoch(p, config.Clone())
		c.becomeFollower(p)
		p.mustForwardConfig = asked && p.role == roleFollower
		if p.mustForwardConfig {
			c.scheduleAck(p)
		}
	}
	c.retryDeferred(p)
}

// resumeAfterRestart lets a restarted follower continue in the epoch that it had promised. A restarted primary stays closed until its
// epoch has been raised (rule 6).
func (c *Core) resumeAfterRestart(p *partition) {
	if !p.restarted || p.config.Primary == c.cfg.Self {
		return
	}
	p.restarted = false
	c.becomeFollower(p)
}

// becomeFollower gives p the role that its configuration assigns to this node, if that is not primary.
func (c *Core) becomeFollower(p *partition) {
	if !p.config.IsInSync(c.cfg.Self) && !p.config.IsJoining(c.cfg.Self) {
		p.role = roleNone
		c.dropTail(p)
		return
	}
	p.role = roleFollower
	p.primary = c.ensurePeer(p.config.Primary)
}

// dropTail releases the entries in memory, which this node no longer needs there. Their records were already output for
// the disk.
func (c *Core) dropTail(p *partition) {
	for i := range p.tail.len() {
		c.tailBytes -= len(p.tail.at(i).bytes)
	}
	p.tail.truncate(0)
	p.tailBase = p.lastSeq
}

// isPromiseDurable reports whether p's promise, and any jump after it, is durable. Only then may an ack name its epoch.
func (c *Core) isPromiseDurable(p *partition) bool { return p.promisePosition <= c.syncedPosition }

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

// answerWithCommitted is like answer, and adds the commit point, which every answer of a primary contains.
func (c *Core) answerWithCommitted(p *partition, a Answer) {
	a.Committed = p.committed
	c.answer(a)
}

func (c *Core) activate(p *partition) {
	if !p.inActiveList {
		p.inActiveList = true
		c.activePartitions = append(c.activePartitions, p)
	}
}
