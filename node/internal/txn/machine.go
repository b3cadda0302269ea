package txn

import (
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Limits of one node, for all its partitions. Commit, Abort and Ask count against none of them, so a full node still
// releases its locks.
const (
	maxWaiting      = 2048     // requests and Prepares that wait for keys
	maxWaitingBytes = 16 << 20 // their size; a single one may exceed it
	maxLoading      = 1 << 15  // requests and Prepares that wait only for the disk
	maxLoadingBytes = 64 << 20
	// Size of the keys and values that locks hold; each lock counts at least minLockBytes.
	maxLockedBytes      = 64 << 20
	minLockBytes        = 1 << 10
	maxDecisions        = 1 << 16 // decisions that are not forgotten
	maxReservedKeys     = 1 << 16 // further reservations have no effect
	bytesPerVoteTimeout = 8 << 20 // a participant gets one more baseVoteTimeout for so many bytes of a transaction
	keysPerVoteTimeout  = 8192    // the same for so many keys
)

// Timing. Machine.Tick is due at least every 100 ms. On slow disks, baseVoteTimeout, lockWaitTimeout and ReserveFor are longer by
// Machine.timeoutSlack.
const (
	resendInterval     = 200 * time.Millisecond // time until Remind, Commit or Ask is repeated
	queueTicketTimeout = 3 * resendInterval     // how long a participant and a home keep a place in the queue without a message from each other
	baseVoteTimeout    = time.Second            // a participant that sends nothing for so long counts as offline
	lockWaitTimeout    = time.Second            // how long a run that holds locks waits; nothing waits for a lock that stands still for so long
	forgetDelay        = 500 * time.Millisecond // how long a complete decision waits for an OpDecide that forgets it
	deadlineMargin     = 50 * time.Millisecond  // a request is refused so long before its deadline, so that the refusal arrives
	// ReserveFor is how long a reservation lasts at most, unless its client asks for extra time.
	ReserveFor = 50 * time.Millisecond
	// maxReserveExtra is well below lockWaitTimeout, so that a run that waits for a reservation outlasts it.
	maxReserveExtra = 500 * time.Millisecond
	// maxGuardedExtra replaces it for a guarded transaction, which takes seconds. Other writers of its keys may time out meanwhile.
	maxGuardedExtra = 10 * time.Second
)

// Machine holds the transactions of one node. It is not safe for concurrent use.
type Machine struct {
	host         Host
	activeTables []*Table // tables that have locks, runs, waiting requests or reservations

	// offlinePartitions has the partitions that have not answered a home of this node. No run locks keys elsewhere for such a partition.
	offlinePartitions map[ring.PartitionID]bool
	pausedUntil       Time // see Pause

	hotKeys     hotKeys
	commitTimes commitTimes

	waitingCount, waitingBytes int
	loadingCount, loadingBytes int
	lockedBytes                int
	openDecisions              int
	reservedKeys               int
	guardedKeys                int
	counters                   Counters
}

// Counters count from the start of the node.
type Counters struct {
	// Requests of which this node was the home, by their end. Read counts transactions without writes.
	Committed, Read, ConditionFailed, Refused uint64
	Restarts                                  uint64        // runs that a conflict has ended
	Waits                                     uint64        // requests and Prepares that have waited for keys
	Waited                                    time.Duration // the sum of their waits
	WaitsRefused                              uint64        // requests and Prepares that did not get their keys, at once or after a wait
}

// Stats describes the transactions of a node.
type Stats struct {
	Counters
	LockedKeys int
	Waiting    int        // requests and Prepares
	Decisions  int        // decisions that are not forgotten
	Locks      []LockStat // one for each home, sorted
}

// LockStat describes the locks on this node that wait for one home.
type LockStat struct {
	Home   ring.PartitionID
	Keys   int
	Oldest time.Duration // how long this node has had the oldest lock
}

// New returns a Machine without Tables.
func New(host Host) *Machine {
	return &Machine{host: host, offlinePartitions: make(map[ring.PartitionID]bool)}
}

// Tick repeats messages, and ends what has waited for too long.
func (m *Machine) Tick() {
	for i := 0; i < len(m.activeTables); i++ { // a Table may become active meanwhile
		if t := m.activeTables[i]; !t.closed {
			t.tick()
		}
	}
	m.activeTables = slices.DeleteFunc(m.activeTables, func(t *Table) bool {
		t.active = !t.closed && len(t.lockOrder)+len(t.runOrder)+len(t.queue)+len(t.reservations)+len(t.absenceGuards) > 0
		return !t.active
	})
}

// Pause keeps the homes of this node from logging decisions until the given time. Meanwhile, they forget complete decisions
// at once. A time in the past ends the pause. Backups need a moment without open decisions (rule 14).
func (m *Machine) Pause(until Time) {
	m.pausedUntil = until
	m.Tick()
}

func (m *Machine) paused() bool { return m.host.Now() < m.pausedUntil }

// Decisions returns the number of decisions whose Forget is not applied.
func (m *Machine) Decisions() int { return m.openDecisions }

// Stats returns the counters and the present state.
func (m *Machine) Stats() Stats {
	s := Stats{Counters: m.counters, Waiting: m.waitingCount, Decisions: m.openDecisions}
	now := m.host.Now()
	for _, t := range m.activeTables {
		s.LockedKeys += len(t.lockByKey)
		for _, l := range t.lockOrder {
			if l.released {
				continue
			}
			i, found := slices.BinarySearchFunc(s.Locks, l.run.Home, func(s LockStat, home ring.PartitionID) int { return int(s.Home) - int(home) })
			if !found {
				s.Locks = slices.Insert(s.Locks, i, LockStat{Home: l.run.Home})
			}
			s.Locks[i].Keys += len(l.lockedEntries)
			s.Locks[i].Oldest = max(s.Locks[i].Oldest, time.Duration(now-l.lockedAt))
		}
	}
	return s
}

// Open returns the Table of a partition that opens in this epoch. The whole log must be applied. pending has the entries in
// the partition's slots, from which Open restores the locks and the decisions (rule 11).
func (m *Machine) Open(id ring.PartitionID, epoch ring.Epoch, log Log, pending []*entry.Entry) *Table {
	t := &Table{machine: m, host: m.host, log: log, id: id, epoch: epoch}
	for _, e := range pending {
		t.slots.markUsed(e.Run.Slot)
		if e.Op == entry.OpPrepare {
			t.restoreLock(e)
		} else {
			t.restoreDecision(e)
		}
	}
	return t
}
