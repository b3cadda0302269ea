package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// A transaction without writes needs no log entry, even if its keys are in several partitions. The client reads all
// partitions, and then confirms that no key has changed. Both rounds wait for locks. So all keys had these states at one
// moment between the rounds (rule 12 in node/internal/txn/README.md).
//
// If a partition has changed, the next try reads it alone between the rounds, and does not confirm it. That read is then the
// moment. So the keys of one partition may change all the time, and the reader still delays no writer.

const (
	// The client tries without locks at least minOptimisticReads times. It continues up to maxOptimisticReads times, for at most optimisticReadTimeout. After
	// that, the partition of the first key locks all keys.
	minOptimisticReads    = 3
	maxOptimisticReads    = 16
	optimisticReadTimeout = 100 * time.Millisecond
	// maxOrderedReservations is the largest number of partitions that a read reserves one after the other. Two such reads never wait
	// for each other. With more partitions, the first reservation could end before the last one begins.
	maxOrderedReservations = 8
	// maxConcurrentReads is the largest number of partitions that the first round reads at a time. They share MaxAtomicBytes.
	maxConcurrentReads = 64
	// maxConcurrentConfirms is the same for the second round, whose answers have no values.
	maxConcurrentConfirms = 256
)

// errReadConflict ends a read that may not try again, or the try of an update whose keys have changed.
var errReadConflict = errors.New("a key has changed during the read")

// partitionOps is the parts of a transaction that belong to one partition.
type partitionOps struct {
	partition ring.PartitionID
	opIndexes []int // positions of the parts in the transaction
	parts     []*kringv1.Request_Part
	results   []OpResult // results of the first round
	oversized bool       // its values exceed its part of MaxAtomicBytes, so it is read alone
}

// splitByPartition splits parts by partition. The result is sorted by partition.
func splitByPartition(parts []*kringv1.Request_Part, partitions int) []partitionOps {
	var shares []partitionOps
	index := make(map[ring.PartitionID]int)
	for place, part := range parts {
		id := ring.PartitionOf(part.GetKey(), uint32(partitions))
		i, ok := index[id]
		if !ok {
			i, index[id] = len(shares), len(shares)
			shares = append(shares, partitionOps{partition: id})
		}
		shares[i].opIndexes, shares[i].parts = append(shares[i].opIndexes, place), append(shares[i].parts, part)
	}
	slices.SortFunc(shares, func(a, b partitionOps) int { return cmp.Compare(a.partition, b.partition) })
	return shares
}

// multiPartitionRead is a transaction of gets, or of checks, whose keys are in several partitions.
type multiPartitionRead struct {
	client     *Client
	call       *call
	partitions []partitionOps
	retrySlot  sharedRetrySlot
	startedAt  time.Time
	bytesRead  atomic.Int64 // size of the values that the present try has read
}

// readMultiPartition runs a transaction of gets, or of checks, whose keys have different hash tags. Unless retries is set, a change
// during the read ends it with errReadConflict.
func (c *Client) readMultiPartition(ctx context.Context, q *call, retries bool) ([]OpResult, error) {
	r := &multiPartitionRead{client: c, call: q, partitions: splitByPartition(q.parts, len(c.Table().Partitions)), retrySlot: sharedRetrySlot{slots: c.retrySlots}}
	if len(r.partitions) == 1 {
		return c.transact(ctx, q)
	}
	defer r.retrySlot.release()
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	r.startedAt = time.Now()
	reservation, confirmed := q.reservation, len(r.partitions)
	for try := 0; try < minOptimisticReads || try < maxOptimisticReads && time.Since(r.startedAt) < optimisticReadTimeout; try++ {
		switch failed, err := r.read(ctx, confirmed, reservation); {
		case kverr.CodeOf(err) == kverr.PreconditionFailed:
			return mergeResults(len(q.parts), r.partitions[failed:failed+1]), err
		case err != nil:
			return nil, err
		}
		changed, err := r.confirmUnchanged(ctx, r.partitions[:confirmed])
		switch {
		case err == nil:
			return mergeResults(len(q.parts), r.partitions), nil
		case kverr.CodeOf(err) != kverr.PreconditionFailed:
			return nil, err
		case !retries:
			for _, part := range r.partitions[changed].parts {
				c.contendedKeys.record(part.GetKey())
			}
			return nil, errReadConflict
		}
		admission.ChargeBytes(ctx, -int(r.bytesRead.Load())) // the next try replaces these values
		confirmed = len(r.partitions) - 1
		r.partitions[changed], r.partitions[confirmed] = r.partitions[confirmed], r.partitions[changed]
		reservation = 0 // one has run out; waiting for it again would hold up the keys of the others
	}
	q.sharedRetrySlot = &r.retrySlot
	return c.transact(ctx, q)
}

// withTimeout gives ctx the client's timeout, unless it has a deadline. Calls that send several requests need it.
func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.cfg.Timeout)
}

// newCall returns the request to one partition.
func (r *multiPartitionRead) newCall(parts []*kringv1.Request_Part, reservation Reservation) *call {
	return &call{
		op: r.call.op, key: parts[0].GetKey(), parts: parts, reservation: reservation, holdsReservation: r.call.reservation != 0, sharedRetrySlot: &r.retrySlot,
		readStartedAt: r.startedAt,
		guarded:       r.call.guarded && (reservation != 0 || parts[0].GetOp() != kringv1.Op_OP_GET), // the second round needs absences
	}
}

// read reads the first partitions together, and then the others in order. If it returns an error, failed is the
// partition that has caused it.
//
// The partitions that it reads together share the limit of bytes. A partition that needs more is read again alone, with what
// is left of the limit. So the client receives at most about twice the limit for a read that is too large.
func (r *multiPartitionRead) read(ctx context.Context, together int, reservation Reservation) (failed int, err error) {
	r.bytesRead.Store(0)
	if reservation != 0 && !knob.Exceeds("client.ordered-reservations", len(r.partitions), maxOrderedReservations) {
		together = 0
	}
	if together > 0 {
		failed, err = forEachPartition(ctx, r.partitions[:together], maxConcurrentReads, func(ctx context.Context, s *partitionOps) error {
			if s.oversized {
				return nil
			}
			err := r.readPartition(ctx, s, reservation, MaxAtomicBytes/min(together, maxConcurrentReads))
			s.oversized = kverr.CodeOf(err) == kverr.ValueTooLarge && r.bytesRead.Load() <= MaxAtomicBytes
			if s.oversized {
				return nil
			}
			return err
		})
	}
	for i := 0; i < len(r.partitions) && err == nil; i++ {
		if s := &r.partitions[i]; s.oversized || i >= together {
			failed, err = i, r.readPartition(ctx, s, reservation, max(MaxAtomicBytes-int(r.bytesRead.Load()), 1))
		}
	}
	return failed, err
}

func (r *multiPartitionRead) readPartition(ctx context.Context, s *partitionOps, reservation Reservation, limit int) (err error) {
	q := r.newCall(s.parts, reservation)
	q.readLimit, q.extraReservationTime = limit, r.call.extraReservationTime
	s.results, err = r.client.transact(ctx, q)
	for i := range s.results {
		if r.bytesRead.Add(int64(s.results[i].Size)) > MaxAtomicBytes {
			return kverr.Newf(kverr.ValueTooLarge, "the values together are too large for one transaction: at most %d bytes", MaxAtomicBytes)
		}
	}
	return err
}

// confirmUnchanged runs the second round. If a key has changed since the first one, it fails with kverr.PreconditionFailed, and returns
// the index of its partition.
func (r *multiPartitionRead) confirmUnchanged(ctx context.Context, shares []partitionOps) (changed int, err error) {
	return forEachPartition(ctx, shares, maxConcurrentConfirms, func(ctx context.Context, s *partitionOps) error {
		checks := make([]*kringv1.Request_Part, len(s.parts))
		for i, part := range s.parts {
			same := &kringv1.Condition{AbsentSince: uint64(s.results[i].Absence)}
			if same.AbsentSince == 0 {
				same.IfVersions = []uint64{s.results[i].Version}
			}
			checks[i] = &kringv1.Request_Part{Key: part.GetKey(), Condition: same}
		}
		_, err := r.client.do(ctx, r.newCall(checks, 0))
		return err
	})
}

// forEachPartition calls do for all partitions in order, with at most maxConcurrent calls in progress. The first error
// ends the other calls. forEachPartition returns it with the index of its partition.
func forEachPartition(ctx context.Context, shares []partitionOps, maxConcurrent int, do func(context.Context, *partitionOps) error) (failed int, first error) {
	ctx, cancel := context.WithCancelCause(ctx) // with a cause, queues do not count the other calls as timeouts
	defer cancel(nil)
	var once sync.Once
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1) - 1); i < len(shares); i = int(next.Add(1) - 1) {
			if err := do(ctx, &shares[i]); err != nil {
				once.Do(func() { failed, first = i, err })
				cancel(err)
				return
			}
		}
	}
	var others sync.WaitGroup
	for range min(maxConcurrent, len(shares)) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
	return failed, first
}

// mergeResults returns the results of some partitions in the order of the transaction.
func mergeResults(parts int, shares []partitionOps) []OpResult {
	results := make([]OpResult, parts)
	for i := range shares {
		for j, place := range shares[i].opIndexes {
			results[place] = shares[i].results[j]
		}
	}
	return results
}
