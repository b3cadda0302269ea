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

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	updateInterval      = 350 * time.Millisecond // every second heartbeat, by default
	rateWindow          = 5 * time.Second        // rates are means of about so long
	silentJoinerTimeout = time.Minute            // after that, the log is no longer kept for a joiner that does not answer
	maxReportedMoves    = 256                    // the limit in one heartbeat; the moves that have begun come first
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
type Snapshot interface{ Seq() uint64 }

// RetainingSnapshot is a Snapshot that knows how many bytes of overwritten and deleted data it keeps on the disk, apart from the log.
type RetainingSnapshot interface{ Kept() uint64 }

// Config is what a Tracker needs of its node.
type Config struct {
	Store Store
	Log   *slog.Logger
	// Status returns the state of the node's partitions. The Tracker holds no lock during the call.
	Status func() []replica.Status
	// CopyBytes estimates the bytes of a copy.
	CopyBytes func(ring.PartitionID) uint64
	// SetMinRates sets the bytes a second that some partitions may send whatever the limits are. It replaces the previous call.
	SetMinRates func(map[ring.PartitionID]float64)
}

// Tracker has the accounts of one node. It is safe for concurrent use.
type Tracker struct {
	cfg    Config
	report atomic.Pointer[[]*kringv1.MoveAccount]

	mu         sync.Mutex // taken before the locks of the store
	moves      map[moveKey]*move
	updatedAt  time.Time
	needsFlush bool // the last update has abandoned a move
}

type moveKey struct {
	partition ring.PartitionID
	joiner    ring.Replica
}

// move is the account of one joiner.
type move struct {
	snapshot *OutgoingSnapshot // nil: no snapshot is being sent
	// While pinsLog is set, the store keeps the entries after joinerSeq. The joiner has those up to it, or gets them
	// with a snapshot.
	pinsLog            bool
	joinerSeq, lastSeq uint64
	lastAnsweredAt     time.Time // when the joiner was last not silent
	lagShrankAt        time.Time // when the joiner last got more than clients wrote, or the move began to keep something
	abandonCount       uint32

	snapshotBytesLeft, logBytesLeft, retainedBytes uint64
	// The rates measure the growth of what the joiner has, of the partition's log, and of retainedBytes.
	progressRate, writeRate, retainedGrowthRate movingRate
}

func (m *move) remainingBytes() uint64 { return m.snapshotBytesLeft + m.logBytesLeft }

// movingRate is a mean of bytes a second in which older times weigh less.
type movingRate struct{ bytes, seconds float64 }

func (r *movingRate) add(bytes uint64, passed time.Duration) {
	fade := math.Exp(-passed.Seconds() / rateWindow.Seconds())
	r.bytes, r.seconds = r.bytes*fade+float64(bytes), r.seconds*fade+passed.Seconds()
}

func (r *movingRate) perSecond() float64 { return r.bytes / max(r.seconds, updateInterval.Seconds()) }

// New returns an empty Tracker.
func New(cfg Config) *Tracker { return &Tracker{cfg: cfg, moves: map[moveKey]*move{}} }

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
	if t == nil || now.Sub(tr.updatedAt) < updateInterval {
		return
	}
	sends := func(p ring.Partition) bool { return len(p.Joining) > 0 && p.Primary == self }
	if tr.hasWork() || slices.ContainsFunc(t.Partitions, sends) {
		tr.update(t, tr.cfg.Status(), now)
	}
	tr.updatedAt = now
}

func (tr *Tracker) hasWork() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.moves) > 0 || tr.needsFlush
}

func (tr *Tracker) update(t *ring.Table, status []replica.Status, now time.Time) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.needsFlush { // by now, its snapshot is closed too
		tr.cfg.Store.FlushSoon()
	}
	before, hurried, disk := tr.moves, map[ring.PartitionID]float64{}, diskSpaceOf(tr.cfg.Store)
	tr.moves, tr.needsFlush = map[moveKey]*move{}, false
	var report []*kringv1.MoveAccount
	for k, m := range before {
		if m.snapshot != nil { // it may be newer than status
			tr.moves[k] = m
		}
	}
	for i := range status {
		s := &status[i]
		for _, j := range s.Joiners {
			k := moveKey{s.Partition, j.Replica}
			m := cmp.Or(before[k], &move{joinerSeq: j.Match, lastAnsweredAt: now})
			tr.moves[k] = m
			member := t.Member(j.Replica.Node)
			tr.updateMove(k.partition, m, j, s.Last, member == nil || member.Aside(), now)
			if m.pinsLog && disk.shouldAbandon(m, now) {
				tr.abandon(k, m)
			}
			needs := disk.minRate(m)
			if needs > 0 {
				hurried[k.partition] += needs
			}
			if !j.Silent {
				report = append(report, m.toProto(k, needs))
			}
		}
	}
	slices.SortStableFunc(report, func(x, y *kringv1.MoveAccount) int { return cmp.Compare(reportRank(x), reportRank(y)) })
	report = report[:min(len(report), maxReportedMoves)]
	tr.report.Store(&report)
	tr.updateLogRetention()
	tr.cfg.SetMinRates(hurried)
}

func reportRank(a *kringv1.MoveAccount) int {
	if a.GetBegun() {
		return 0
	}
	return 1
}

// updateMove updates the figures of a move. A joiner that catches up from the log keeps it from its first advance on, so that it never has to
// start over with a snapshot. A sidelined one does not: it may stay behind for days.
func (tr *Tracker) updateMove(id ring.PartitionID, m *move, j replica.JoinerStatus, last uint64, sidelined bool, now time.Time) {
	s, passed := tr.cfg.Store, now.Sub(tr.updatedAt)
	if !j.Silent {
		m.lastAnsweredAt = now
	}
	var advance uint64
	if j.Match > m.joinerSeq && !j.Snapshot {
		advance, m.joinerSeq = s.EntryBytes(id, m.joinerSeq, j.Match), j.Match
		if !m.pinsLog && !sidelined {
			m.pinsLog, m.lagShrankAt = true, now
		}
	}
	catchesUp := m.pinsLog && now.Sub(m.lastAnsweredAt) < silentJoinerTimeout
	m.pinsLog = m.snapshot != nil || catchesUp
	kept := m.retainedBytes
	m.snapshotBytesLeft, m.retainedBytes = 0, 0
	m.logBytesLeft = s.EntryBytes(id, m.joinerSeq, last)
	if m.pinsLog {
		m.retainedBytes = s.LogSince(id, m.joinerSeq)
	}
	switch {
	case m.snapshot != nil:
		sent, left, garbage := m.snapshot.takeProgress()
		advance += sent
		m.snapshotBytesLeft = left
		m.retainedBytes += garbage
	case !m.pinsLog && (j.Snapshot || j.Match == 0):
		m.snapshotBytesLeft, m.logBytesLeft = tr.cfg.CopyBytes(id), 0
	}
	if m.lastSeq != 0 {
		m.progressRate.add(advance, passed)
		m.writeRate.add(s.EntryBytes(id, m.lastSeq, last), passed)
		m.retainedGrowthRate.add(m.retainedBytes-min(kept, m.retainedBytes), passed)
	}
	m.lastSeq = last
	if m.progressRate.perSecond() > m.writeRate.perSecond() {
		m.lagShrankAt = now
	}
}

// abandon lets go of all that a move keeps. The joiner asks for another snapshot.
func (tr *Tracker) abandon(k moveKey, m *move) {
	if m.snapshot != nil || m.abandonCount == 0 {
		tr.cfg.Log.Warn("a move is abandoned and will start again, because it keeps too much of the disk", "partition", k.partition,
			"joiner", k.joiner.Node, "kept_bytes", m.retainedBytes, "lacking_bytes", m.remainingBytes())
		m.abandonCount++
	}
	if m.snapshot != nil {
		close(m.snapshot.abandoned)
	}
	m.snapshot = nil
	m.pinsLog, m.retainedBytes = false, 0
	tr.needsFlush = true
}

// updateLogRetention tells the store which entries the joiners need. mu must be held.
func (tr *Tracker) updateLogRetention() {
	after := map[ring.PartitionID]uint64{}
	for k, m := range tr.moves {
		if other, shared := after[k.partition]; m.pinsLog && (!shared || m.joinerSeq < other) {
			after[k.partition] = m.joinerSeq
		}
	}
	tr.cfg.Store.KeepLog(after)
}

// toProto returns m as a message. minRate is its result of diskSpace.minRate.
func (m *move) toProto(k moveKey, minRate float64) *kringv1.MoveAccount {
	if math.IsInf(minRate, 1) {
		minRate = m.progressRate.perSecond()
	}
	return &kringv1.MoveAccount{
		Partition: uint32(k.partition), To: string(k.joiner.Node), Begun: m.pinsLog, CopyBytes: m.snapshotBytesLeft, LogBytes: m.logBytesLeft, KeptBytes: m.retainedBytes,
		SentBytesPerSecond: uint64(m.progressRate.perSecond()), WrittenBytesPerSecond: uint64(m.writeRate.perSecond()),
		HurryBytesPerSecond: uint64(minRate), Abandoned: m.abandonCount,
	}
}
