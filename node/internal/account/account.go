// Package account keeps an account of each move that a node sends: what the joiner lacks, whether that shrinks, and how many bytes the
// move keeps on this node's disk. The accounts decide how much of the log stays, and which moves hurry or are abandoned (space.go).
// Heartbeats report them, so the coordinators' progress and status show the same figures.
package account

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/node/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	updateEvery = 350 * time.Millisecond // every second heartbeat, by default
	ratesOver   = 5 * time.Second        // rates are means of about so long
	silentFor   = time.Minute            // after that, the log is no longer kept for a joiner that does not answer
	maxReported = 256                    // in one heartbeat; the moves that have begun come first
)

// Store is what the accounts need of a store.
type Store interface {
	// KeepLog keeps the entries of some partitions after a sequence number, unless the disk is full. It replaces the previous call.
	KeepLog(after map[ring.PartitionID]uint64)
	// EntryBytes estimates the size of a partition's entries from after+1 to through, as far as the log has them.
	EntryBytes(id ring.PartitionID, after, through uint64) uint64
	// LogSince returns the bytes of all partitions that the log has from a partition's entry after+1 on; 0: it lacks that entry.
	LogSince(id ring.PartitionID, after uint64) uint64
	// Space returns the free bytes of the disk, and those below which it is full. ok is false if that is unknown.
	Space() (free, reserve uint64, ok bool)
	// FlushSoon starts a flush, which drops the part of the log that is no longer kept.
	FlushSoon()
}

// Snapshot is an open snapshot of the store.
type Snapshot interface {
	Seq() uint64
	Bytes() uint64
}

// Keeper is a Snapshot that knows how many bytes of overwritten and deleted data it keeps on the disk, apart from the log.
type Keeper interface{ Kept() uint64 }

// Config is what a Tracker needs of its node.
type Config struct {
	Store Store // nil: the Tracker keeps no accounts
	Log   *slog.Logger
	// Status returns the state of the node's partitions. The Tracker holds no lock during the call.
	Status func() []replica.Status
	// Size estimates the bytes of a copy.
	Size func(ring.PartitionID) uint64
	// Hurry sets the bytes a second that some partitions may send whatever the limits are. It replaces the previous call.
	Hurry func(map[ring.PartitionID]float64)
}

// Tracker has the accounts of one node. It is safe for concurrent use.
type Tracker struct {
	cfg    Config
	report atomic.Pointer[[]*kringv1.MoveAccount]

	mu       sync.Mutex // taken before the locks of the store
	moves    map[key]*move
	updated  time.Time
	released bool // the last update has abandoned a move
}

type key struct {
	partition ring.PartitionID
	joiner    ring.Replica
}

// move is the account of one joiner.
type move struct {
	sending *Sending // nil: no snapshot is being sent
	// While pinsLog is set, the store keeps the entries after `after`. The joiner has those up to it, or gets them
	// with a snapshot.
	pinsLog     bool
	after, last uint64
	answered    time.Time // when the joiner was last not silent
	shrank      time.Time // when the joiner last got more than clients wrote, or the move began to keep something
	abandoned   uint32

	copyLeft, logLeft, kept uint64
	advance, writes, growth rate // of what the joiner has, of the partition's log, and of kept
}

func (m *move) lacks() uint64 { return m.copyLeft + m.logLeft }

// rate is a mean of bytes a second in which older times weigh less.
type rate struct{ bytes, seconds float64 }

func (r *rate) add(bytes uint64, passed time.Duration) {
	fade := math.Exp(-passed.Seconds() / ratesOver.Seconds())
	r.bytes, r.seconds = r.bytes*fade+float64(bytes), r.seconds*fade+passed.Seconds()
}

func (r *rate) perSecond() float64 { return r.bytes / max(r.seconds, updateEvery.Seconds()) }

// New returns an empty Tracker.
func New(cfg Config) *Tracker { return &Tracker{cfg: cfg, moves: map[key]*move{}} }

// Report returns the accounts as of the last Update. It never waits.
func (tr *Tracker) Report() []*kringv1.MoveAccount {
	if report := tr.report.Load(); report != nil {
		return *report
	}
	return nil
}

// Update updates the accounts and acts on them, if that is due. t is the node's partition map, and may be nil.
// Calls must not overlap.
func (tr *Tracker) Update(t *ring.Table, self ring.Replica, now time.Time) {
	if tr.cfg.Store == nil || t == nil || now.Sub(tr.updated) < updateEvery {
		return
	}
	sends := func(p ring.Partition) bool { return len(p.Joining) > 0 && p.Primary == self }
	if tr.isOpen() || slices.ContainsFunc(t.Partitions, sends) {
		tr.update(t, tr.cfg.Status(), now)
	}
	tr.updated = now
}

func (tr *Tracker) isOpen() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.moves) > 0 || tr.released
}

func (tr *Tracker) update(t *ring.Table, status []replica.Status, now time.Time) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.released { // by now, its snapshot is closed too
		tr.cfg.Store.FlushSoon()
	}
	before, hurried, disk := tr.moves, map[ring.PartitionID]float64{}, spaceOf(tr.cfg.Store)
	tr.moves, tr.released = map[key]*move{}, false
	var report []*kringv1.MoveAccount
	for k, m := range before {
		if m.sending != nil { // it may be newer than status
			tr.moves[k] = m
		}
	}
	for i := range status {
		s := &status[i]
		for _, j := range s.Joiners {
			k := key{s.Partition, j.Replica}
			m := cmp.Or(before[k], &move{after: j.Match, answered: now})
			tr.moves[k] = m
			member := t.Member(j.Replica.Node)
			tr.count(k.partition, m, j, s.Last, member == nil || member.Aside(), now)
			if m.pinsLog && disk.abandons(m, now) {
				tr.abandon(k, m)
			}
			needs := disk.minRate(m)
			if needs > 0 {
				hurried[k.partition] += needs
			}
			if !j.Silent {
				report = append(report, m.account(k, needs))
			}
		}
	}
	slices.SortStableFunc(report, func(x, y *kringv1.MoveAccount) int { return cmp.Compare(rank(x), rank(y)) })
	report = report[:min(len(report), maxReported)]
	tr.report.Store(&report)
	tr.keepLog()
	tr.cfg.Hurry(hurried)
}

func rank(a *kringv1.MoveAccount) int {
	if a.GetBegun() {
		return 0
	}
	return 1
}

// count updates the figures of a move. A joiner that catches up from the log keeps it from its first advance on, so that it never has to
// start over with a snapshot. A sidelined one does not: it may stay behind for days.
func (tr *Tracker) count(id ring.PartitionID, m *move, j replica.JoinerStatus, last uint64, sidelined bool, now time.Time) {
	s, passed := tr.cfg.Store, now.Sub(tr.updated)
	if !j.Silent {
		m.answered = now
	}
	var advance uint64
	if j.Match > m.after && !j.Snapshot {
		advance, m.after = s.EntryBytes(id, m.after, j.Match), j.Match
		if !m.pinsLog && !sidelined {
			m.pinsLog, m.shrank = true, now
		}
	}
	catchesUp := m.pinsLog && now.Sub(m.answered) < silentFor
	m.pinsLog = m.sending != nil || catchesUp
	kept := m.kept
	m.copyLeft, m.kept = 0, 0
	m.logLeft = s.EntryBytes(id, m.after, last)
	if m.pinsLog {
		m.kept = s.LogSince(id, m.after)
	}
	switch {
	case m.sending != nil:
		sent, left, garbage := m.sending.take()
		advance += sent
		m.copyLeft = left
		m.kept += garbage
	case !m.pinsLog && (j.Snapshot || j.Match == 0):
		m.copyLeft, m.logLeft = tr.cfg.Size(id), 0
	}
	if m.last != 0 {
		m.advance.add(advance, passed)
		m.writes.add(s.EntryBytes(id, m.last, last), passed)
		m.growth.add(m.kept-min(kept, m.kept), passed)
	}
	m.last = last
	if m.advance.perSecond() > m.writes.perSecond() {
		m.shrank = now
	}
}

// abandon lets go of all that a move keeps. The joiner asks for another snapshot.
func (tr *Tracker) abandon(k key, m *move) {
	if m.sending != nil || m.abandoned == 0 {
		tr.cfg.Log.Warn("a move is abandoned and will start again, because it keeps too much of the disk", "partition", k.partition,
			"joiner", k.joiner.Node, "kept_bytes", m.kept, "lacking_bytes", m.lacks())
		m.abandoned++
	}
	if m.sending != nil {
		close(m.sending.abandoned)
	}
	m.sending = nil
	m.pinsLog, m.kept = false, 0
	tr.released = true
}

// keepLog tells the store which entries the joiners need. mu must be held.
func (tr *Tracker) keepLog() {
	after := map[ring.PartitionID]uint64{}
	for k, m := range tr.moves {
		if other, shared := after[k.partition]; m.pinsLog && (!shared || m.after < other) {
			after[k.partition] = m.after
		}
	}
	tr.cfg.Store.KeepLog(after)
}

// account returns m as a message. minRate is its result of space.minRate.
func (m *move) account(k key, minRate float64) *kringv1.MoveAccount {
	if math.IsInf(minRate, 1) {
		minRate = m.advance.perSecond()
	}
	return &kringv1.MoveAccount{
		Partition: uint32(k.partition), To: string(k.joiner.Node), Begun: m.pinsLog, CopyBytes: m.copyLeft, LogBytes: m.logLeft, KeptBytes: m.kept,
		SentBytesPerSecond: uint64(m.advance.perSecond()), WrittenBytesPerSecond: uint64(m.writes.perSecond()),
		HurryBytesPerSecond: uint64(minRate), Abandoned: m.abandoned,
	}
}
