// Package budget limits what a node spends on moves: bytes a second, and a part of its time. The coordinators send both limits in
// their answers to heartbeats, and they stay in force until new ones arrive. docs/internals/moves.md explains how they find them.
package budget

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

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

// NextChunkBytes returns the size of the next chunk of a snapshot. With larger chunks, a re-replication gets more of a busy node.
func (b *Budget) NextChunkBytes(id ring.PartitionID) int {
	if b.HasClients() && !rereplicates(b.limits(), id) {
		return busyChunkBytes
	}
	return ChunkBytes
}

func rereplicates(limits *kringv1.TransferLimits, id ring.PartitionID) bool {
	_, found := slices.BinarySearch(limits.GetRepairs(), uint32(id))
	return found
}

// of returns the bucket of a partition. mu must be held.
func (b *Budget) of(id ring.PartitionID) *bucket {
	if rereplicates(b.told, id) {
		return &b.repairs
	}
	return &b.moves
}

// Try takes bytes for a partition if its bucket is not overdrawn. Otherwise it returns how long the bucket stays overdrawn, and a
// channel that is closed if that may have changed.
func (b *Budget) Try(id ring.PartitionID, bytes int) (wait time.Duration, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	bucket := b.of(id)
	if wait = bucket.debt(time.Now()); wait == 0 {
		bucket.owed += float64(bytes)
	}
	return wait, b.changed
}

// Charge takes bytes for a partition, even if its bucket is overdrawn.
func (b *Budget) Charge(id ring.PartitionID, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	bucket := b.of(id)
	bucket.debt(time.Now())
	bucket.owed += float64(bytes)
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
	if rereplicates(b.limits(), id) {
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
