package replica

import (
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// Time is in nanoseconds on the node's boot-time clock, which never steps back and includes suspend.
type Time int64

func (t Time) add(d time.Duration) Time { return t + Time(d) }

// Token identifies a request for the caller. The Answer returns it.
type Token any

// Event is something that happened; see the types that implement it.
type Event interface{ event() }

// Configure brings configurations that the coordinators have decided, in any order and perhaps repeatedly. It also
// brings the cluster's settings if the caller knows them.
type Configure struct {
	Partitions []ring.Partition
	MinInSync  int // copied from ring.Settings; 0: not known
	Replicas   int // copied from ring.Settings
	// Retired lists replicas whose data directory the cluster refuses permanently: another one has replaced it, or its node
	// was removed.
	Retired []ring.Replica
}

// Propose asks the primary to log a mutation. The caller sets Request, Attempt, Op, Key, Value, Attributes, Idempotency
// and WantExisted of Entry, and the core sets the rest. Exactly one Answer follows.
type Propose struct {
	Token     Token
	Partition ring.PartitionID
	Epoch     ring.Epoch
	Entry     *entry.Entry
	Condition *Condition // nil: none
	Deadline  Time
	Ahead     *Ahead // nil: the caller has read nothing
	// Refusal is the error of the answer unless the request repeats one that is logged. Nothing is logged then. nil: none.
	Refusal error
	// KnownCommitted is the partition's commit point that the client knew before its first attempt.
	KnownCommitted uint64
	// After is a request that must be in the log already, or the verdict is Conflict (rule 40). Zero: none.
	After entry.RequestID
	// KeepRefusal stores a refusal that depends on the key's state under Entry's idempotency key, and accepts a stored
	// one as the answer (rule 41). Entry must have an idempotency key, and must not be a transaction.
	KeepRefusal bool
	// Increment sets the value to the key's current number plus Delta. An absent key counts as 0. Entry must be an
	// OpPut without a value. An existing key keeps its attributes.
	Increment bool
	Delta     int64
	// Touch logs the key's current value and attributes again, with the expiry of TTLMillis or of Entry. Entry must be
	// an OpPut without a value.
	Touch bool
	// TTLMillis is the time until the key expires. If it is 0, Entry.Attributes has the expiry. With Increment, it
	// applies only to a new key.
	TTLMillis uint64
	// Checks are the keys on which a transaction depends. Entry is then an OpTransaction. If it has no parts, the
	// transaction only reads: nothing is logged.
	Checks []Check
	TTLs   []uint64 // TTLMillis of each part of a transaction; nil: none has one
	// Others has the keys of a transaction that belong to other partitions, sorted by partition. This partition is then the
	// home of the transaction (package txn). Answer.States continues with their checks.
	Others []txn.Share
	// Parked is set by the core if the proposal waits for a handover, or for its only key. A transaction that waits for
	// some of its keys is not parked: more of them in flight would only conflict more.
	Parked bool
	// Reservation is the ID under which a transaction of gets reserves its keys. Any other proposal passes that reservation
	// and ends it. 0: none.
	Reservation uint64
	// ReserveExtraMillis is the extra time that a transaction of gets asks for its reservation.
	ReserveExtraMillis uint32
	// Guarded makes a transaction of gets within this partition guard its absent keys (State.Guard). With a
	// Reservation, it allows more extra time instead.
	Guarded bool
	// ReadLimit lowers MaxReadBytes for a transaction of gets within this partition. 0: no other limit.
	ReadLimit int
}

// readLimit returns the largest sum of the values that ev may read.
func (ev *Propose) readLimit() int {
	if ev.ReadLimit <= 0 {
		return MaxReadBytes
	}
	return min(ev.ReadLimit, MaxReadBytes)
}

// Condition must hold in the newest state, or the mutation is not logged.
type Condition = entry.Condition

// Check is a key of a transaction that must meet a condition, or whose state the answer contains.
type Check = entry.Check

// State is the state of a key at one point of the log.
type State = entry.State

// Judged reports whether the outcome of the proposal depends on the key's state.
func (ev *Propose) Judged() bool {
	return ev.Condition != nil || ev.NeedsValue() || ev.Entry.WantExisted || ev.Entry.Op == entry.OpDelete || len(ev.Checks) > 0
}

// NeedsValue reports whether the proposal's entry is made from the key's current value.
func (ev *Propose) NeedsValue() bool { return ev.Increment || ev.Touch }

// Ahead is what the caller has read for a proposal, so that it need not wait for a Load. The caller first gets the mark
// from AppliedMark. If the proposal is Judged, it then reads the key, with the value if NeedsValue. It also reads
// the idempotency key, if there is one. The core uses Ahead only if nothing was applied to the partition since the
// mark.
type Ahead struct {
	Mark     uint64
	State    State
	States   []State // one state for each of a transaction's Checks
	Replaced []State // one state for each key of Propose.Replaces; nil: not read
	Kept     *Kept   // nil: no answer is stored
}

// isCurrent reports whether nothing was applied to p since a was read.
func (a *Ahead) isCurrent(p *partition) bool { return a != nil && a.Mark == p.applying }

// Kept is the stored answer to an idempotent request.
type Kept struct {
	Version uint64
	Millis  uint64 // when it was answered, in Unix milliseconds
	Existed bool
	Number  int64
	Hash    []byte
	Answer  []byte // see entry.Idempotency
}

// Read asks whether the caller may answer with a value that it has just read from the applied state. Step sets Result.
// After ReadWaits, exactly one Answer follows.
type Read struct {
	Token     Token
	Partition ring.PartitionID
	Epoch     ring.Epoch
	Deadline  Time
	ReadAt    Time   // taken before the caller read the value
	Key       []byte // empty: a listing, which ignores locks
	// ExpiresMillis is the expiry of the key as it was read; 0: it does not expire.
	ExpiresMillis uint64
	// Near asks this node as a follower, whatever Epoch is. Such a read never waits.
	Near bool

	Result    ReadResult
	Answer    Answer // set with ReadRefused
	Committed uint64 // set with ReadAllowed: the partition's commit point
	TTLMillis uint64 // set with ReadAllowed: time left until ExpiresMillis; 0: the key does not expire

	NearRefusal NearRefusal // set with Near and ReadRefused
}

// ReadResult is the core's decision on a Read.
type ReadResult uint8

// The results of a Read.
const (
	ReadAllowed ReadResult = iota + 1 // answer with the value that was read
	ReadWaits                         // keep the value until the Answer arrives
	ReadRefused
)

// Received is a frame from a peer. The caller has decoded its entries and verified their checksums.
type Received struct {
	From  ring.Replica
	Boot  uint64
	Frame *Frame
}

// PeerUp reports a new connection to a peer, on which frames can be sent. Frames in flight before may be lost.
type PeerUp struct {
	Peer ring.Replica
	Boot uint64
}

// PeerDown reports that no frames can be sent to a peer.
type PeerDown struct{ Peer ring.Replica }

// Synced reports that every record up to Position is durable.
type Synced struct{ Position uint64 }

// Applied reports that a batch from TakeApplies is visible to reads.
type Applied struct{ Batch []Apply }

// Tick lets the core act on the passing of time. It is due at least twice per beacon interval.
type Tick struct{}

// Release asks an open primary to hand its partition over to the replica To. If To is zero, the successor is the
// in-sync replica that can take over soonest. The primary admits no more requests and waits until everything logged is
// committed. Then it requests the change (Output.Changes) with Released set. If the coordinators do not decide in time,
// it admits requests again. Release has no effect if the epoch differs, the partition is not open here, or no replica
// can take it.
type Release struct {
	Partition ring.PartitionID
	Epoch     ring.Epoch
	To        ring.Replica
}

// Leave announces a clean stop of this node. The node releases every partition of which it is the primary. It requests
// to leave every in-sync set that can do without it. There it becomes a joiner, so that it is added again when it
// returns. It requests no new roles. Left reports when there is nothing left to wait for.
type Leave struct{}

// Installing reports that the caller has begun to load a snapshot into a new generation, as Output.Fetches requested.
type Installing struct {
	Partition  ring.PartitionID
	Epoch      ring.Epoch
	Generation uint32
}

// Installed reports that a snapshot is complete and flushed in its generation. It holds everything up to Seq and
// nothing after. The core switches to the snapshot, or drops it if it is outdated by now. If the core has not requested
// the snapshot, it sets Ignored, and the caller aborts the generation.
type Installed struct {
	Partition  ring.PartitionID
	Epoch      ring.Epoch // the epoch of the Fetch
	Generation uint32
	Seq        uint64
	SeqEpoch   ring.Epoch
	HybridTime uint64
	Requests   [][]byte // recent request IDs, from Core.Requests on the node that sent the snapshot

	Ignored bool
}

// InstallFailed reports that the caller could not fetch or load the snapshot. The core drops the generation. It
// requests a snapshot again if the replica still needs one.
type InstallFailed struct {
	Partition  ring.PartitionID
	Epoch      ring.Epoch
	Generation uint32 // 0: loading had not begun
}

// Drop reports that the caller has made an empty generation, to replace a stray copy (Strays) that the cluster does not
// need. If the copy is no longer stray, or is in use, the core sets Ignored, and the caller aborts the generation.
type Drop struct {
	Partition  ring.PartitionID
	Epoch      ring.Epoch // the epoch from Strays
	Generation uint32

	Ignored bool
}

// Expire names keys in the applied state whose expiry has passed. The primary removes them. Next is when the partition
// has to be searched again, in Unix milliseconds. If Next is 0, this is not necessary before another key with an expiry
// is written.
type Expire struct {
	Partition ring.PartitionID
	Mark      uint64 // the result of AppliedMark before the keys were read
	Keys      []Expiring
	Next      uint64
}

// Pause keeps this node from deciding transactions across partitions until the given time. A time in the past ends the
// pause.
type Pause struct{ Until Time }

// Expiring is a key that exists and expires at Millis.
type Expiring struct {
	Key    []byte
	Millis uint64
}

func (*Pause) event()         {}
func (*Expire) event()        {}
func (*Configure) event()     {}
func (*Release) event()       {}
func (*Leave) event()         {}
func (*Installing) event()    {}
func (*Installed) event()     {}
func (*InstallFailed) event() {}
func (*Drop) event()          {}
func (*Propose) event()       {}
func (*Read) event()          {}
func (*Received) event()      {}
func (*PeerUp) event()        {}
func (*PeerDown) event()      {}
func (*Synced) event()        {}
func (*Applied) event()       {}
func (*Tick) event()          {}

// Verdict is how a request ended.
type Verdict uint8

// The verdicts. Only OutcomeUnknown leaves open whether the mutation takes effect.
const (
	OK                  Verdict = iota + 1
	NotPrimary                  // Configuration is set if this node knows a newer one than the request's
	Busy                        // too many requests are waiting; nothing was logged
	Unavailable                 // the partition cannot serve now; nothing was logged
	PreconditionFailed          // Version and Existed, or States, describe the state that did not match
	OutcomeUnknown              // may have been logged, and is not known to be committed
	TooLate                     // the deadline passed before anything was logged
	Failed                      // the disk returned an error; Err is set, nothing was logged
	RequestTooOld               // first attempt with a KnownCommitted before the remembered part; nothing was logged
	Conflict                    // a request with the same idempotency key is in progress; nothing was logged
	IdempotencyMismatch         // the idempotency key was used for another request; nothing was logged
	NotANumber                  // increment of a value that is no number, or beyond an int64; nothing was logged
	NotFound                    // touch of a key that does not exist; nothing was logged
	Invalid                     // touch of a key whose attributes have no room for an expiry; nothing was logged
	DiskFull                    // a disk is too full for a transaction across partitions; nothing was changed
)

// Answer ends a request.
type Answer struct {
	Token     Token
	Verdict   Verdict
	Version   uint64
	Existed   bool
	Number    int64  // the result of an increment
	Committed uint64 // the partition's commit point, if this node is its primary
	Forgotten bool   // set with OutcomeUnknown: a retry will not learn more
	Replayed  bool   // this is the stored answer for the idempotency key
	Kept      []byte // set with Replayed: Kept.Answer
	TTLMillis uint64 // set for a Read with OK: time left until the key expires; 0: it does not expire
	// Set for a Read with OK: unless it is nil, the caller answers with this state instead.
	Read          *State
	States        []State         // one state for each of Checks, if the transaction logged nothing
	Configuration *ring.Partition // shared; must not be modified
	Reason        string          // human-readable
	RetryAfter    time.Duration   // set with Unavailable: an earlier retry is pointless; 0: retry at any time
	Err           error
}

// Apply is a committed entry that the caller makes visible.
type Apply struct {
	Partition ring.PartitionID
	Entry     *entry.Entry
	Led       bool // this replica is the primary, which serves the reads
	Near      bool // this replica is a follower that serves near reads
}

// Output collects the caller's work after a Step. The caller takes Records and Answers, and empties both. It calls
// Collect for each peer in Wake. If Applies is set, it calls TakeApplies.
type Output struct {
	Records []entry.Record // the caller appends them to the log, in this order
	Answers []Answer
	Wake    []ring.Replica // peers for which Collect has something to send
	Dials   []ring.Replica // peers that a message needs a connection to, perhaps repeated; only with Config.DialsOnDemand
	Applies bool           // there is something to apply
	// The caller requests them from the coordinators; the core repeats a request that stays undecided.
	Changes []ChangeRequest
	Fetches []Fetch   // snapshots to be fetched
	Loads   []*Load   // the caller runs them in any order; only with Config.DefersReads
	SetBack []SetBack // the caller logs and counts them
	TickAt  Time      // a Tick is due then, unless one comes earlier; 0: the regular ones are enough
}

// SetBack reports that an in-sync replica, perhaps this one, lacks committed entries. Its data directory was replaced
// by an older copy.
type SetBack struct {
	Partition ring.PartitionID
	Replica   ring.Replica
	Last      uint64 // the last entry in its log
	Committed uint64 // entries up to here are committed, perhaps more
}

// ChangeRequest is a new configuration to request from the coordinators: a compare-and-set on Expected. The decision
// arrives as a Configure, or not at all.
type ChangeRequest struct {
	Expected ring.Epoch
	Desired  ring.Partition // its epoch is ignored
	Reason   string         // human-readable
	CanWait  bool           // the result of ring.CanWait
}

// Fetch requests a snapshot of a partition from its primary. A partition has at most one fetch in progress. The caller
// reports Installing, and then Installed or InstallFailed.
type Fetch struct {
	Partition ring.PartitionID
	Epoch     ring.Epoch
	From      ring.Replica
}

// Reset empties o and keeps its memory.
func (o *Output) Reset() {
	clear(o.Records)
	clear(o.Answers)
	clear(o.Changes)
	o.Records, o.Answers, o.Wake, o.Applies = o.Records[:0], o.Answers[:0], o.Wake[:0], false
	o.Changes, o.Fetches, o.SetBack = o.Changes[:0], o.Fetches[:0], o.SetBack[:0]
	clear(o.Loads)
	o.Loads, o.Dials, o.TickAt = o.Loads[:0], o.Dials[:0], 0
}

// Frame is one message from one node to another.
type Frame struct {
	SentAt    Time // the sender's clock, echoed in acks
	Appends   []Append
	Acks      []Ack
	Beacon    *Beacon
	BeaconAck *BeaconAck
	Decided   []ring.Partition // requested by the sender, whose new primary is the receiver
	Messages  []*txn.Message   // messages of transactions across partitions

	NearRequest *NearRequest
	NearGrant   *NearGrant

	Pace Pace // set by the caller of Collect; nil: nothing is held back
	// If the caller of Collect sets PreferSnapshots, joiners without entries fetch snapshots. A joiner fetches only as fast as
	// its link allows. Entries are pushed by all primaries at once, and delay the clients' writes on that link.
	PreferSnapshots bool
	Room            *Room // set by the caller of Collect; nil: the link takes everything
}

// Pace limits how fast joiners catch up. No request waits for them, but they share disks and network with other
// traffic. Collect consults Pace for the partitions of which this node is the primary.
type Pace interface {
	// MaySend reports whether a joiner of partition p may get entries now. If not, the caller must call Collect again
	// once it may. Until then, Collect sends twice as many entries as are appended, so that the joiner catches up at any
	// pace.
	MaySend(p ring.PartitionID) bool
	// Sent reports how many bytes were sent after MaySend allowed it.
	Sent(p ring.PartitionID, bytes int)
}

// Empty reports whether there is nothing in f.
func (f *Frame) Empty() bool {
	return len(f.Appends) == 0 && len(f.Acks) == 0 && f.Beacon == nil && f.BeaconAck == nil && len(f.Decided) == 0 &&
		len(f.Messages) == 0 && f.NearRequest == nil && f.NearGrant == nil
}

// Append carries entries of one partition from its primary.
type Append struct {
	Partition     ring.PartitionID
	Epoch         ring.Epoch
	PrevSeq       uint64
	PrevEpoch     ring.Epoch
	Entries       []Encoded // seqs PrevSeq+1, PrevSeq+2, …
	Committed     uint64
	Barrier       uint64
	Configuration *ring.Partition // set until the receiver has acked the epoch
	FetchSnapshot bool            // tells a joiner that the log no longer holds entry PrevSeq+1
	AskEnd        bool            // the ack must report where the log ends
	Open          bool            // the primary has opened, so nothing above Committed is committed
	// Tells a joiner that after Entries, the log has jumped to SeqFloor in this epoch (seq_jump.go); 0: it has not.
	JumpEpoch ring.Epoch
	Visible   uint64 // the same as in NearLease; 0: the receiver has no such lease
}

// Encoded is an entry with its encoding, which is the same in all logs and messages.
type Encoded struct {
	Entry *entry.Entry // nil in collected frames: the receiver decodes Bytes
	Bytes []byte
}

// Ack reports how far a follower's log has got, and grants a lease.
type Ack struct {
	Partition ring.PartitionID
	Epoch     ring.Epoch // promised by the follower
	Match     uint64
	Mismatch  bool
	Hint      uint64
	SentAt    Time
	Barrier   uint64

	// TellsEnd is set if the primary has asked where the log ends, or after a mismatch. Then the following fields are
	// set.
	TellsEnd     bool
	EndEpoch     ring.Epoch
	EndSeq       uint64 // the last entry, of epoch EndEpoch
	EndCommitted uint64 // the follower's commit point
}

// Beacon lists the partitions that have the sender as primary and the receiver as a follower.
type Beacon struct {
	Number  uint64
	Entries []BeaconEntry
	Leaving bool // the sender is stopping
}

// BeaconEntry is one partition of a Beacon.
type BeaconEntry struct {
	Partition ring.PartitionID
	Epoch     ring.Epoch
	Committed uint64
}

// BeaconAck grants leases for the partitions that beacon Number listed, except for Exceptions.
type BeaconAck struct {
	Number     uint64
	Exceptions []ring.PartitionID
}
