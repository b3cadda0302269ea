package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// A transaction without writes needs no log entry, even if its keys are in several partitions. The client reads all
// partitions, and then confirms that no key has changed. Both rounds wait for locks. So all keys had these states at one
// moment between the rounds (rule 12 in node/txn/README.md).

const (
	// readsWithoutLocks is how often the client tries both rounds. After that, the partition of the first key locks all keys.
	readsWithoutLocks = 2
	// reservedInOrder is the largest number of partitions that a read reserves one after the other. Two such reads never wait
	// for each other. With more partitions, the first reservation could end before the last one begins.
	reservedInOrder = 8
	// readAtOnce is the largest number of partitions that the first round reads at a time. It bounds the values in transit when a
	// read turns out to be too large.
	readAtOnce = 64
)

// share is the parts of a transaction that belong to one partition.
type share struct {
	partition ring.PartitionID
	places    []int // of the parts in the transaction
	parts     []*kringv1.Request_Part
	results   []OpResult // of the first round
}

// sharesOf splits parts by partition. The shares are sorted by partition.
func sharesOf(parts []*kringv1.Request_Part, partitions int) []share {
	var shares []share
	index := make(map[ring.PartitionID]int)
	for place, part := range parts {
		id := ring.PartitionOf(part.GetKey(), uint32(partitions))
		i, ok := index[id]
		if !ok {
			i, index[id] = len(shares), len(shares)
			shares = append(shares, share{partition: id})
		}
		shares[i].places, shares[i].parts = append(shares[i].places, place), append(shares[i].parts, part)
	}
	slices.SortFunc(shares, func(a, b share) int { return cmp.Compare(a.partition, b.partition) })
	return shares
}

// readAcross runs a transaction of gets, or of checks, whose keys have different hash tags.
func (c *Client) readAcross(ctx context.Context, q *call) ([]OpResult, error) {
	shares := sharesOf(q.parts, len(c.Table().Partitions))
	if len(shares) == 1 {
		return c.transact(ctx, q)
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	reservation := q.reservation
	for range readsWithoutLocks {
		switch failed, err := c.readShares(ctx, q, shares, reservation); {
		case kverr.CodeOf(err) == kverr.PreconditionFailed:
			return mergeShares(len(q.parts), shares[failed:failed+1]), err
		case err != nil:
			return nil, err
		}
		switch err := c.confirmShares(ctx, q, shares); {
		case err == nil:
			return mergeShares(len(q.parts), shares), nil
		case kverr.CodeOf(err) != kverr.PreconditionFailed:
			return nil, err
		}
		reservation = 0 // one has run out; waiting for it again would hold up the keys of the others
	}
	return c.transact(ctx, q)
}

// withTimeout gives ctx the client's timeout, unless it has a deadline. Calls that send several requests need it.
func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.cfg.Timeout)
}

// round returns the request of q to one partition.
func (q *call) round(parts []*kringv1.Request_Part, reservation Reservation) *call {
	return &call{op: q.op, key: parts[0].GetKey(), parts: parts, reservation: reservation, reserved: q.reservation != 0}
}

// readShares runs the first round. If it returns an error, failed is the share that has caused it.
func (c *Client) readShares(ctx context.Context, q *call, shares []share, reservation Reservation) (failed int, err error) {
	var size atomic.Uint64
	atOnce := readAtOnce
	if reservation != 0 && len(shares) <= reservedInOrder {
		atOnce = 1
	}
	return eachShare(ctx, shares, atOnce, func(ctx context.Context, s *share) (err error) {
		s.results, err = c.transact(ctx, q.round(s.parts, reservation))
		for i := range s.results {
			if size.Add(s.results[i].Size) > MaxAtomicBytes {
				return kverr.Newf(kverr.ValueTooLarge, "the values together are too large for one transaction: at most %d bytes", MaxAtomicBytes)
			}
		}
		return err
	})
}

// confirmShares runs the second round. If a key has changed since the first one, it fails with kverr.PreconditionFailed.
func (c *Client) confirmShares(ctx context.Context, q *call, shares []share) error {
	_, err := eachShare(ctx, shares, len(shares), func(ctx context.Context, s *share) error {
		checks := make([]*kringv1.Request_Part, len(s.parts))
		for i, part := range s.parts {
			same := &kringv1.Condition{AbsentSince: uint64(s.results[i].Absence)}
			if same.AbsentSince == 0 {
				same.IfVersions = []uint64{s.results[i].Version}
			}
			checks[i] = &kringv1.Request_Part{Key: part.GetKey(), Condition: same}
		}
		_, err := c.do(ctx, q.round(checks, 0))
		return err
	})
	return err
}

// eachShare calls do for all shares in order, with at most atOnce calls in progress. The first error ends the other calls.
// eachShare returns it with the index of its share.
func eachShare(ctx context.Context, shares []share, atOnce int, do func(context.Context, *share) error) (failed int, first error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var once sync.Once
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1) - 1); i < len(shares); i = int(next.Add(1) - 1) {
			if err := do(ctx, &shares[i]); err != nil {
				once.Do(func() { failed, first = i, err })
				cancel()
				return
			}
		}
	}
	var others sync.WaitGroup
	for range min(atOnce, len(shares)) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
	return failed, first
}

// mergeShares returns the results of some shares in the order of the transaction.
func mergeShares(parts int, shares []share) []OpResult {
	results := make([]OpResult, parts)
	for i := range shares {
		for j, place := range shares[i].places {
			results[place] = shares[i].results[j]
		}
	}
	return results
}
