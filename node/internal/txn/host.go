package txn

import (
	"time"

	"github.com/kringdb/kring/node/internal/entry"
)

// Time is in nanoseconds on the node's boot-time clock. Times decide only when to retry or to give up, never an outcome.
type Time int64

func (t Time) add(d time.Duration) Time { return t + Time(d) }

// Host is what a Machine needs from its node. No method may call the Machine or one of its Tables.
type Host interface {
	Now() Time
	// Millis returns the cluster's time in Unix milliseconds.
	Millis() uint64
	// TickAt requests a call of Machine.Tick at this time, unless one comes earlier.
	TickAt(Time)
	// Send passes a message to the primary of m.To. It may get lost, arrive late or arrive twice.
	Send(m *Message)
}

// Log is a partition of which this node is the open primary. Only Serve may call the Table.
type Log interface {
	// Serving reports whether the partition may log entries. It is false during a handover.
	Serving() bool
	// Short reports whether the partition has too few in-sync replicas for a write.
	Short() bool
	// Applied returns the last applied entry.
	Applied() uint64
	// Refusal returns why the partition cannot take a share now. Its Outcome is OK if the partition can.
	Refusal(s *Share) Result
	// Judge evaluates the checks of a share against the newest state, including entries that are not applied. The Outcome is
	// OK, ConditionFailed, TooLarge or Unavailable.
	Judge(s *Share) Result
	// Writes returns a copy of the share's writes in which each TTL has become a time.
	Writes(s *Share) ([]entry.Entry, error)
	// Append logs an entry, whatever the limits are, and sets its Seq.
	Append(e *entry.Entry)
	// SendLeased is Host.Send once entry after is applied, and the primary has proved that it still is one (rule 10).
	SendLeased(m *Message, after uint64)
	// Answer ends a client's request. If the result has states, it waits like SendLeased.
	Answer(token any, deadline Time, r Result)
	// Serve processes a Waiter's request, whose keys are free now.
	Serve(request any)
}

// Stored stands for the stored states that a request needs. The host reads them from the disk in the background, and keeps
// them up to date until Release. When a read ends, the host calls Table.Wake.
type Stored interface {
	// Ready reports whether the request can be evaluated without a read from the disk. It starts the reads that are
	// missing.
	Ready() bool
	// Refusal returns why the states could not be read. Its Outcome is OK if no read has failed.
	Refusal() Result
	// Release ends the use of the states. Further calls do nothing.
	Release()
}

// Loader is a Log whose Judge and Writes need stored states. For any other Log, all states are ready at once.
type Loader interface {
	Load(s *Share) Stored
}

// inMemory is the Stored of a request that needs no read.
type inMemory struct{}

func (inMemory) Ready() bool     { return true }
func (inMemory) Refusal() Result { return Result{} }
func (inMemory) Release()        {}

// Outcome is how a request, or a participant's share of it, has ended. The values are sent between nodes.
type Outcome uint8

// The outcomes. Only Unknown leaves open whether the transaction takes effect.
const (
	OK              Outcome = iota
	ConditionFailed         // Result.States says which
	Conflict                // an older transaction needs a key of the share
	Busy                    // a limit is reached
	Unavailable             // a partition does not serve, or a key stays locked
	DiskFull                // a node's disk is nearly full
	TooLarge                // the values that were read exceed MaxReadBytes
	NotPrimary              // this node has lost the request's partition
	Unknown                 // the request is decided, and not known to be complete
)

// Result is an Outcome with its details.
type Result struct {
	Outcome Outcome
	Reason  string        // explains a refusal to people
	States  []entry.State // one state for each check
	Seq     uint64        // the last entry on which States depend, or the decision of a commit
}

// Limits of the values and the attributes that one transaction reads. Together they fit into one message.
const (
	MaxReadBytes          = 16 << 20
	MaxReadAttributeBytes = 2 << 20
)

// ReadSize counts what a transaction reads.
type ReadSize struct{ values, attributes int }

// Add counts a state, and reports whether all states so far are within the limits.
func (r *ReadSize) Add(s *entry.State) bool {
	r.values += len(s.Value)
	r.attributes += s.Attributes.EncodedBytes()
	return r.values <= MaxReadBytes && r.attributes <= MaxReadAttributeBytes
}
