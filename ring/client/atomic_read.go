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
// moment between the rounds (rule 12 in node/txn/README.md).
//
// If a partition has changed, the next try reads it alone between the rounds, and does not confirm it. That read is then the
// moment. So the keys of one partition may change all the time, and the reader still delays no writer.

const (
	// The client tries without locks at least minTries times. It continues up to maxTries times, for at most triesFor. After
	// that, the partition of the first key locks all keys.
	minTries = 3
	maxTries = 16
	triesFor = 100 * time.Millisecond
	// reservedInOrder is the largest number of partitions that a read reserves one after the other. Two such reads never wait
	// for each other. With more partitions, the first reservation could end before the last one begins.
	reservedInOrder = 8
	// readAtOnce is the largest number of partitions that the first round reads at a time. They share MaxAtomicBytes.
	readAtOnce = 64
	// confirmAtOnce is the same for the second round, whose answers have no values.
	confirmAtOnce = 256
)

// errChanged ends a read that may not try again.
var errChanged = errors.New("a key has changed during the read")

// share is the parts of a transaction that belong to one partition.
type share struct {
	partition ring.PartitionID
	places    []int // of the parts in the transaction
	parts     []*kringv1.Request_Part
	results   []OpResult // of the first round
	large     bool       // its values exceed its part of MaxAtomicBytes, so it is read alone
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

// acrossRead is a transaction of gets, or of checks, whose keys are in several partitions.
type acrossRead struct {
	client *Client
	call   *call
	shares []share
	slot   sharedSlot
	began  time.Time
	size   atomic.Int64 // of the values that the present try has read
}

// readAcross runs a transaction of gets, or of checks, whose keys have different hash tags. Unless retries is set, a change
// during the read ends it with errChanged.
func (c *Client) readAcross(ctx context.Context, q *call, retries bool) ([]OpResult, error) {
	r := &acrossRead{client: c, call: q, shares: sharesOf(q.parts, len(c.Table().Partitions)), slot: sharedSlot{waiting: c.waiting}}
	if len(r.shares) == 1 {
		return c.transact(ctx, q)
	}
	defer r.slot.leave()
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	r.began = time.Now()
	reservation, confirmed := q.reservation, len(r.shares)
	for try := 0; try < minTries || try < maxTries && time.Since(r.began) < triesFor; try++ {
		switch failed, err := r.read(ctx, confirmed, reservation); {
		case kverr.CodeOf(err) == kverr.PreconditionFailed:
			return mergeShares(len(q.parts), r.shares[failed:failed+1]), err
		case err != nil:
			return nil, err
		}
		changed, err := r.confirm(ctx, r.shares[:confirmed])
		switch {
		case err == nil:
			return mergeShares(len(q.parts), r.shares), nil
		case kverr.CodeOf(err) != kverr.PreconditionFailed:
			return nil, err
		case !retries:
			for _, part := range r.shares[changed].parts {
				c.contended.note(part.GetKey())
			}
			return nil, errChanged
		}
		admission.Meter(ctx, -int(r.size.Load())) // the next try replaces these values
		confirmed = len(r.shares) - 1
		r.shares[changed], r.shares[confirmed] = r.shares[confirmed], r.shares[changed]
		reservation = 0 // one has run out; waiting for it again would hold up the keys of the others
	}
	q.slot = &r.slot
	return c.transact(ctx, q)
}

// withTimeout gives ctx the client's timeout, unless it has a deadline. Calls that send several requests need it.
func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.cfg.Timeout)
}

// round returns the request to one partition.
func (r *acrossRead) round(parts []*kringv1.Request_Part, reservation Reservation) *call {
	return &call{
		op: r.call.op, key: parts[0].GetKey(), parts: parts, reservation: reservation, reserved: r.call.reservation != 0, slot: &r.slot,
		began:   r.began,
		guarded: r.call.guarded && (reservation != 0 || parts[0].GetOp() != kringv1.Op_OP_GET), // the second round needs absences
	}
}

// read reads the first shares together, and then the others in order. If it returns an error, failed is the share that has
// caused it.
//
// The partitions that it reads together share the limit of bytes. A partition that needs more is read again alone, with what
// is left of the limit. So the client receives at most about twice the limit for a read that is too large.
func (r *acrossRead) read(ctx context.Context, together int, reservation Reservation) (failed int, err error) {
	r.size.Store(0)
	if reservation != 0 && !knob.Exceeds("client.ordered-reservations", len(r.shares), reservedInOrder) {
		together = 0
	}
	if together > 0 {
		failed, err = eachShare(ctx, r.shares[:together], readAtOnce, func(ctx context.Context, s *share) error {
			if s.large {
				return nil
			}
			err := r.readShare(ctx, s, reservation, MaxAtomicBytes/min(together, readAtOnce))
			s.large = kverr.CodeOf(err) == kverr.ValueTooLarge && r.size.Load() <= MaxAtomicBytes
			if s.large {
				return nil
			}
			return err
		})
	}
	for i := 0; i < len(r.shares) && err == nil; i++ {
		if s := &r.shares[i]; s.large || i >= together {
			failed, err = i, r.readShare(ctx, s, reservation, max(MaxAtomicBytes-int(r.size.Load()), 1))
		}
	}
	return failed, err
}

func (r *acrossRead) readShare(ctx context.Context, s *share, reservation Reservation, limit int) (err error) {
	q := r.round(s.parts, reservation)
	q.readLimit, q.reserveExtra = limit, r.call.reserveExtra
	s.results, err = r.client.transact(ctx, q)
	for i := range s.results {
		if r.size.Add(int64(s.results[i].Size)) > MaxAtomicBytes {
			return kverr.Newf(kverr.ValueTooLarge, "the values together are too large for one transaction: at most %d bytes", MaxAtomicBytes)
		}
	}
	return err
}

// confirm runs the second round. If a key has changed since the first one, it fails with kverr.PreconditionFailed, and returns
// the index of its share.
func (r *acrossRead) confirm(ctx context.Context, shares []share) (changed int, err error) {
	return eachShare(ctx, shares, confirmAtOnce, func(ctx context.Context, s *share) error {
		checks := make([]*kringv1.Request_Part, len(s.parts))
		for i, part := range s.parts {
			same := &kringv1.Condition{AbsentSince: uint64(s.results[i].Absence)}
			if same.AbsentSince == 0 {
				same.IfVersions = []uint64{s.results[i].Version}
			}
			checks[i] = &kringv1.Request_Part{Key: part.GetKey(), Condition: same}
		}
		_, err := r.client.do(ctx, r.round(checks, 0))
		return err
	})
}

// eachShare calls do for all shares in order, with at most atOnce calls in progress. The first error ends the other calls.
// eachShare returns it with the index of its share.
func eachShare(ctx context.Context, shares []share, atOnce int, do func(context.Context, *share) error) (failed int, first error) {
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
