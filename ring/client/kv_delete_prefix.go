package client

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// prefixDeleteBatchSize is how many keys DeletePrefix deletes at the same time.
const prefixDeleteBatchSize = 256

// DeletePrefix deletes the keys that begin with prefix, and returns their number. The prefix must not be empty.
//
// It first records the commit point of each partition. Values that are written after that point survive. The deletion
// is not atomic: other clients see the keys disappear one by one. After an error, at least the returned number of keys
// are deleted, and another call deletes the rest. The error is then ErrOutcomeUnknown, unless nothing was deleted.
//
// If progress is not nil, DeletePrefix calls it every few hundred keys with the number so far. An error from progress
// ends the call. If ctx has no deadline, Config.Timeout applies to each key.
func (c *Client) DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (uint64, error) {
	switch {
	case len(prefix) == 0:
		return 0, kverr.New(kverr.BadRequest, "the prefix is empty and would select every key: give at least one byte")
	case len(prefix) > ring.MaxKeyBytes:
		return 0, kverr.Newf(kverr.KeyTooLong, "the prefix has %d bytes: give at most %d", len(prefix), ring.MaxKeyBytes)
	}
	d := prefixDeletion{client: c, scan: newScan(c, &Range{Prefix: prefix})}
	defer d.scan.attachMemoryBudget(ctx)()
	d.scan.startCommitPoints = slices.Repeat([]uint64{math.MaxUint64}, len(c.cachedRing.Table().Partitions))
	report := listingReport{reporter: c.reporter, began: c.reporter.begin(ctx)}
	ctx = context.WithValue(ctx, partOfCall{}, true)
	for {
		ops, more, err := d.nextBatch(ctx)
		if err == nil {
			err = d.delete(ctx, ops)
		}
		report.observe(ctx, err)
		if err == nil && more && progress != nil {
			err = progress(d.deleted)
		}
		if err != nil || !more {
			return d.deleted, d.wrapPartialError(err)
		}
	}
}

// prefixDeletion is one call of DeletePrefix.
type prefixDeletion struct {
	client  *Client
	scan    *scan
	deleted uint64
}

// nextBatch returns the deletions of the next round. more is false at the end of the prefix.
func (d *prefixDeletion) nextBatch(ctx context.Context) (ops []Op, more bool, err error) {
	began := d.scan.startCommitPoints
	for n := 0; !knob.Reached("client.delete-round", n, prefixDeleteBatchSize); n++ {
		item, err := d.scan.next(ctx)
		if item == nil {
			return ops, false, err
		}
		// A version is a sequence number of the key's partition. The condition protects writes after the listing.
		if item.GetVersion() <= began[ring.PartitionOf(item.GetKey(), uint32(len(began)))] {
			ops = append(ops, Op{Kind: OpDelete, Key: item.GetKey(), Options: []Option{IfVersion(item.GetVersion())}})
		}
	}
	return ops, true, nil
}

// delete runs one round. If the client's token has a rate limit, delete waits for it.
func (d *prefixDeletion) delete(ctx context.Context, ops []Op) error {
	for waited := false; ; waited = true {
		var limited []Op
		var failure error
		results := d.client.Batch(ctx, ops)
		for i := range results {
			err := results[i].Err
			switch code := kverr.CodeOf(err); {
			case err == nil:
				d.deleted++
			case code == kverr.PreconditionFailed: // the key has changed, or is gone
			case code == kverr.RateLimited:
				limited = append(limited, ops[i])
			case failure == nil || isAmbiguousCode(code):
				failure = err
			}
		}
		if failure != nil || len(limited) == 0 {
			return failure
		}
		if len(limited) == len(ops) && waited {
			return results[0].Err // other requests use up the token's rate
		}
		ops = limited
		if !backoff.Sleep(ctx, time.Second) {
			return contextError(ctx)
		}
	}
}

// wrapPartialError returns the error for the caller. After the first deletion, no error may say that nothing was changed.
func (d *prefixDeletion) wrapPartialError(err error) error {
	if err == nil || d.deleted == 0 {
		return err
	}
	e := kverr.Newf(kverr.OutcomeUnknown, "the deletion stopped after %d keys, and a repeat deletes the rest: %v", d.deleted, err)
	if _, refused := errors.AsType[*kverr.Error](err); refused {
		return wrapContextError(e, err)
	}
	return e.Because(err)
}
