// Package budget limits what a node spends on moves, backups and checks: bytes a second, and CPU time while there are
// clients. The coordinators send the limits of bytes in their answers to heartbeats, and these stay in force until new
// ones arrive. The node finds the share of its CPU time itself (cpu.go). docs/internals/moves.md has the reasons.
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
	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/node/internal/pacer"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// ChunkBytes is the size of the items in one message of a snapshot, unless one item is larger.
	ChunkBytes = 256 << 10

	defaultConcurrentStreams = 2 // see MaxConcurrentStreams

	// NoPartition stands for backups, restores and checks. They share the limit of bytes with moves, and never that of
	// re-replications.
	NoPartition = ring.PartitionID(ring.MaxPartitions)

	// burstDuration is how long unused bytes are saved up. A busy node wakes a move late, and the move would otherwise lose them.
	burstDuration   = 100 * time.Millisecond
	maxPollInterval = time.Second // the longest time between two polls of a bucket
)

// Budget is safe for concurrent use. Re-replications have buckets of their own, so that they never wait for other moves.
type Budget struct {
	pacer *pacer.Pacer
	// Each is full while a snapshot pauses. They pause in turns, so that requests run between any two chunks.
	movePause, rereplicationPause chan struct{}

	mu                  sync.Mutex
	currentLimits       *kringv1.TransferLimits // nil: there are no limits yet
	limitsChanged       chan struct{}           // closed and replaced when the limits change
	moveBucket          tokenBucket
	rereplicationBucket tokenBucket
	minRateBuckets      map[ring.PartitionID]*tokenBucket // see SetMinRates
	sideJobBucket       tokenBucket                       // limits the CPU time of NoPartition, in bytes
	cpuShare, cores     float64                           // see ObserveCPU

	rateWaitNanos, yieldNanos, workNanos, receiveNanos atomic.Int64 // see Times
	cpuNanos                                           atomic.Int64 // see TakeCPUTime
}

// tokenBucket is a token bucket that may be overdrawn, so that no message is too large to be sent.
type tokenBucket struct {
	rate       float64 // bytes a second; 0: no limit
	debtBytes  float64 // negative: saved
	refilledAt time.Time
}

// refill returns how long b stays overdrawn.
func (b *tokenBucket) refill(now time.Time) time.Duration {
	b.debtBytes, b.refilledAt = max(b.debtBytes-b.rate*now.Sub(b.refilledAt).Seconds(), -b.rate*burstDuration.Seconds()), now
	if b.rate == 0 {
		b.debtBytes = 0
		return 0
	}
	return max(time.Duration(b.debtBytes/b.rate*float64(time.Second)), 0)
}

func (b *tokenBucket) setRate(rate float64, now time.Time) {
	b.refill(now)
	b.rate = rate
}

// New returns a Budget without limits.
func New(p *pacer.Pacer) *Budget {
	b := &Budget{
		pacer: p, limitsChanged: make(chan struct{}), cpuShare: movecost.MinShare, cores: 1,
		movePause: make(chan struct{}, 1), rereplicationPause: make(chan struct{}, 1),
	}
	b.applyCPUShare()
	return b
}

// SetLimits sets the limits, unless they are nil. Moves that wait for bytes use them at once. It reports whether they have changed.
func (b *Budget) SetLimits(limits *kringv1.TransferLimits) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if limits == nil || proto.Equal(limits, b.currentLimits) {
		return false
	}
	now := time.Now()
	b.moveBucket.setRate(float64(limits.GetBytesPerSecond()), now)
	b.rereplicationBucket.setRate(float64(limits.GetRepairBytesPerSecond()), now)
	close(b.limitsChanged)
	b.currentLimits, b.limitsChanged = limits, make(chan struct{})
	b.applyCPUShare()
	return true
}

// SetMinRates lets some partitions send so many bytes a second even if their bucket is overdrawn. A rate may be
// infinite. It replaces the previous call.
func (b *Budget) SetMinRates(rates map[ring.PartitionID]float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.minRateBuckets
	b.minRateBuckets = make(map[ring.PartitionID]*tokenBucket, len(rates))
	for id, rate := range rates {
		if math.IsInf(rate, 1) {
			rate = 0
		}
		b.minRateBuckets[id] = cmp.Or(before[id], new(tokenBucket))
		b.minRateBuckets[id].setRate(rate, time.Now())
	}
	if len(rates) > 0 {
		close(b.limitsChanged)
		b.limitsChanged = make(chan struct{})
	}
}

func (b *Budget) limits() *kringv1.TransferLimits {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.currentLimits
}

// MaxConcurrentStreams returns how many streams of snapshots the node may receive at once.
func (b *Budget) MaxConcurrentStreams() int {
	return cmp.Or(int(b.limits().GetTransfers()), defaultConcurrentStreams)
}

// HasClients reports whether the coordinators pace moves for the sake of clients.
func (b *Budget) HasClients() bool {
	return b.limits().GetTimePermille() > 0
}

// RateBesideClients returns the bytes a second of NoPartition, or 0 if there are no clients.
func (b *Budget) RateBesideClients() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return uint64(min(b.sideJobBucket.rate, b.moveBucket.rate))
}

// Rate returns the limit of a partition's moves in bytes a second; 0: there is none.
func (b *Budget) Rate(id ring.PartitionID) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return uint64(b.sharedBucket(id).rate)
}

// IsFutureFollower reports whether the coordinators plan another primary for a partition that this node joins.
func (b *Budget) IsFutureFollower(id ring.PartitionID) bool {
	_, found := slices.BinarySearch(b.limits().GetFutureFollowers(), uint32(id))
	return found
}

// NextChunkBytes returns the size of the next chunk of a snapshot. With larger chunks, a re-replication gets more of a busy node.
func (b *Budget) NextChunkBytes(id ring.PartitionID) int {
	if b.HasClients() && !b.IsRereplication(id) {
		return knob.Value("move.chunk-bytes", busyChunkBytes)
	}
	return knob.Value("move.chunk-bytes", ChunkBytes)
}

// IsRereplication reports whether the coordinators count the moves of a partition as re-replications.
func (b *Budget) IsRereplication(id ring.PartitionID) bool { return isRereplication(b.limits(), id) }

func isRereplication(limits *kringv1.TransferLimits, id ring.PartitionID) bool {
	_, found := slices.BinarySearch(limits.GetRepairs(), uint32(id))
	return found
}

// waitTime returns how long a partition must wait for bytes. mu must be held.
func (b *Budget) waitTime(id ring.PartitionID) time.Duration {
	wait := b.sharedBucket(id).refill(time.Now())
	if id == NoPartition {
		return max(wait, b.sideJobBucket.refill(time.Now()))
	}
	if own := b.minRateBuckets[id]; own != nil {
		return min(wait, own.refill(time.Now()))
	}
	return wait
}

// sharedBucket returns the bucket that a partition shares with others. mu must be held.
func (b *Budget) sharedBucket(id ring.PartitionID) *tokenBucket {
	if isRereplication(b.currentLimits, id) {
		return &b.rereplicationBucket
	}
	return &b.moveBucket
}

// charge takes bytes for a partition. One with a minimum rate leaves no debt to the others beyond one message. mu must
// be held.
func (b *Budget) charge(id ring.PartitionID, bytes int) {
	shared, own := b.sharedBucket(id), b.minRateBuckets[id]
	if id == NoPartition {
		b.sideJobBucket.refill(time.Now())
		b.sideJobBucket.debtBytes += float64(bytes)
	}
	if shared.refill(time.Now()) == 0 || own == nil {
		shared.debtBytes += float64(bytes)
	}
	if own != nil {
		own.refill(time.Now())
		own.debtBytes += float64(bytes)
	}
}

// TryAcquire takes bytes for a partition if its bucket is not overdrawn. Otherwise it returns how long the bucket stays overdrawn, and a
// channel that is closed if that may have changed.
func (b *Budget) TryAcquire(id ring.PartitionID, bytes int) (wait time.Duration, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if wait = b.waitTime(id); wait == 0 {
		b.charge(id, bytes)
	}
	return wait, b.limitsChanged
}

// Charge takes bytes for a partition, even if its bucket is overdrawn.
func (b *Budget) Charge(id ring.PartitionID, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.charge(id, bytes)
}

// Acquire waits until TryAcquire succeeds. Whenever it has waited for every, it calls waiting, which can tell the
// joiner that the sender is alive.
func (b *Budget) Acquire(ctx context.Context, id ring.PartitionID, bytes int, every time.Duration, waiting func() error) error {
	for called := time.Now(); ; {
		after, changed := b.TryAcquire(id, bytes)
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
		case <-time.After(min(after, every-began.Sub(called), maxPollInterval)):
		}
		b.rateWaitNanos.Add(int64(time.Since(began)))
	}
}

// RecordReceiveTime counts the time for which a joiner has waited for a chunk.
func (b *Budget) RecordReceiveTime(took time.Duration) { b.receiveNanos.Add(int64(took)) }

// Times returns how the moves have spent their time.
func (b *Budget) Times() *kringv1.MoveTimes {
	micros := func(sum *atomic.Int64) uint64 { return uint64(time.Duration(sum.Load()).Microseconds()) }
	return &kringv1.MoveTimes{
		RateMicros: micros(&b.rateWaitNanos), YieldMicros: micros(&b.yieldNanos), WorkMicros: micros(&b.workNanos), ReceiveMicros: micros(&b.receiveNanos),
	}
}
