// Package budget limits what a node spends on moves: bytes a second, and a part of its time. The coordinators send both limits in
// their answers to heartbeats, and they stay in force until new ones arrive. docs/internals/moves.md explains how they find them.
package budget

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/pacer"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// ChunkBytes is the size of the items in one message of a snapshot, unless one item is larger.
	ChunkBytes = 256 << 10
	// busyChunkBytes replaces it while clients send requests. It is less than a millisecond of work, for which a request may wait.
	busyChunkBytes = 128 << 10

	defaultPlaces = 2   // see Places
	olderPermille = 250 // of the time, if a leader of an older release says only that there are clients

	// savedFor is how long unused bytes are saved up. A busy node wakes a move late, and the move would otherwise lose them.
	savedFor    = 100 * time.Millisecond
	longestWait = time.Second // between two looks at a bucket
)

// Budget is safe for concurrent use. Re-replications have buckets of their own, so that they never wait for other moves.
type Budget struct {
	pacer *pacer.Pacer

	mu      sync.Mutex
	told    *kringv1.TransferLimits // nil: there are no limits yet
	changed chan struct{}           // closed and replaced when the limits change
	clients bool                    // moves pause for requests
	moves   bucket
	repairs bucket
	hurried map[ring.PartitionID]*bucket // see Hurry

	waited, paused, worked, received atomic.Int64 // see Times
}

// bucket is a token bucket that may be overdrawn, so that no message is too large to be sent.
type bucket struct {
	rate float64 // a second; 0: no limit
	owed float64 // negative: saved
	at   time.Time
}

// debt returns how long b stays overdrawn.
func (b *bucket) debt(now time.Time) time.Duration {
	b.owed, b.at = max(b.owed-b.rate*now.Sub(b.at).Seconds(), -b.rate*savedFor.Seconds()), now
	if b.rate == 0 {
		b.owed = 0
		return 0
	}
	return max(time.Duration(b.owed/b.rate*float64(time.Second)), 0)
}

func (b *bucket) setRate(rate float64, now time.Time) {
	b.debt(now)
	b.rate = rate
}

// New returns a Budget without limits.
func New(p *pacer.Pacer) *Budget { return &Budget{pacer: p, changed: make(chan struct{})} }

// Tell sets the limits, unless they are nil. Moves that wait for bytes use them at once. It reports whether they have changed.
func (b *Budget) Tell(limits *kringv1.TransferLimits) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if limits == nil || proto.Equal(limits, b.told) {
		return false
	}
	now, permille := time.Now(), limits.GetTimePermille()
	if limits.GetFetchesApartMicros() > 0 {
		permille = cmp.Or(permille, olderPermille)
	}
	b.moves.setRate(float64(limits.GetBytesPerSecond()), now)
	b.repairs.setRate(float64(limits.GetRepairBytesPerSecond()), now)
	b.pacer.SetShare(pacer.Snapshot, float64(permille)/1000)
	b.pacer.SetShare(pacer.Rereplication, float64(limits.GetRepairTimePermille())/1000)
	close(b.changed)
	b.told, b.clients, b.changed = limits, permille > 0, make(chan struct{})
	return true
}

// Hurry lets some partitions send so many bytes a second even if their bucket is overdrawn. A rate may be infinite. Hurry replaces the
// previous call.
func (b *Budget) Hurry(rates map[ring.PartitionID]float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.hurried
	b.hurried = make(map[ring.PartitionID]*bucket, len(rates))
	for id, rate := range rates {
		if math.IsInf(rate, 1) {
			rate = 0
		}
		b.hurried[id] = cmp.Or(before[id], new(bucket))
		b.hurried[id].setRate(rate, time.Now())
	}
	if len(rates) > 0 {
		close(b.changed)
		b.changed = make(chan struct{})
	}
}

func (b *Budget) limits() *kringv1.TransferLimits {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.told
}

// Places returns how many snapshots the node may receive at once.
func (b *Budget) Places() int { return cmp.Or(int(b.limits().GetTransfers()), defaultPlaces) }

// HasClients reports whether the coordinators pace moves for the sake of clients.
func (b *Budget) HasClients() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.clients
}

// ThrottledRate returns the bytes a second of moves while the throttle lowers them, or 0.
func (b *Budget) ThrottledRate() uint64 {
	if limits := b.limits(); limits.GetThrottled() {
		return limits.GetBytesPerSecond()
	}
	return 0
}

// NextChunkBytes returns the size of the next chunk of a snapshot. With larger chunks, a re-replication gets more of a busy node.
func (b *Budget) NextChunkBytes(id ring.PartitionID) int {
	if b.HasClients() && !b.Rereplicates(id) {
		return knob.Value("move.chunk-bytes", busyChunkBytes)
	}
	return knob.Value("move.chunk-bytes", ChunkBytes)
}

// Rereplicates reports whether the coordinators count the moves of a partition as re-replications.
func (b *Budget) Rereplicates(id ring.PartitionID) bool { return rereplicates(b.limits(), id) }

func rereplicates(limits *kringv1.TransferLimits, id ring.PartitionID) bool {
	_, found := slices.BinarySearch(limits.GetRepairs(), uint32(id))
	return found
}

// debt returns how long a partition must wait for bytes. mu must be held.
func (b *Budget) debt(id ring.PartitionID) time.Duration {
	wait := b.of(id).debt(time.Now())
	if own := b.hurried[id]; own != nil {
		return min(wait, own.debt(time.Now()))
	}
	return wait
}

// of returns the bucket that a partition shares with others. mu must be held.
func (b *Budget) of(id ring.PartitionID) *bucket {
	if rereplicates(b.told, id) {
		return &b.repairs
	}
	return &b.moves
}

// charge takes bytes for a partition. One that hurries leaves no debt to the others beyond one message. mu must be held.
func (b *Budget) charge(id ring.PartitionID, bytes int) {
	shared, own := b.of(id), b.hurried[id]
	if shared.debt(time.Now()) == 0 || own == nil {
		shared.owed += float64(bytes)
	}
	if own != nil {
		own.debt(time.Now())
		own.owed += float64(bytes)
	}
}

// Try takes bytes for a partition if its bucket is not overdrawn. Otherwise it returns how long the bucket stays overdrawn, and a
// channel that is closed if that may have changed.
func (b *Budget) Try(id ring.PartitionID, bytes int) (wait time.Duration, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if wait = b.debt(id); wait == 0 {
		b.charge(id, bytes)
	}
	return wait, b.changed
}

// Charge takes bytes for a partition, even if its bucket is overdrawn.
func (b *Budget) Charge(id ring.PartitionID, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.charge(id, bytes)
}

// Take waits until Try succeeds. Whenever it has waited for every, it calls waiting, which can tell the joiner that the sender is alive.
func (b *Budget) Take(ctx context.Context, id ring.PartitionID, bytes int, every time.Duration, waiting func() error) error {
	for called := time.Now(); ; {
		after, changed := b.Try(id, bytes)
		if after == 0 {
			return nil
		}
		began := time.Now()
		if began.Sub(called) >= every {
			if err := waiting(); err != nil {
				return err
			}
			called = began
		}
		select {
		case <-ctx.Done():
			return kverr.New(kverr.Canceled, "the joiner went away")
		case <-changed:
		case <-time.After(min(after, every-began.Sub(called), longestWait)):
		}
		b.waited.Add(int64(time.Since(began)))
	}
}

// Yield pauses after the work on one chunk, until that work is within the moves' part of the time. The work includes waits for the
// disk and for a processor, so the pause grows with the node's load.
func (b *Budget) Yield(ctx context.Context, id ring.PartitionID, worked time.Duration) {
	job, began := pacer.Snapshot, time.Now()
	if b.Rereplicates(id) {
		job = pacer.Rereplication
	}
	b.worked.Add(int64(worked))
	b.pacer.Rest(ctx, job, worked, pacer.Due)
	b.paused.Add(int64(time.Since(began)))
}

// NoteReceiving counts the time for which a joiner has waited for a chunk.
func (b *Budget) NoteReceiving(took time.Duration) { b.received.Add(int64(took)) }

// Times returns how the moves have spent their time.
func (b *Budget) Times() *kringv1.MoveTimes {
	micros := func(sum *atomic.Int64) uint64 { return uint64(time.Duration(sum.Load()).Microseconds()) }
	return &kringv1.MoveTimes{
		RateMicros: micros(&b.waited), YieldMicros: micros(&b.paused), WorkMicros: micros(&b.worked), ReceiveMicros: micros(&b.received),
	}
}
