package redis

import (
	"context"
	"maps"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// The deletion of a prefix spares the keys that are written meanwhile. But RPUSH and INCR keep the old data in such a key, and
// LMOVE and RENAME carry it to another one. So a flush then reads from the history which keys were written since it began, and deletes
// them in one transaction. If the history shows no further key afterwards, no key with old data has existed beside that transaction.

const (
	// maxFlushRounds bounds these transactions, because some applications create new keys all the time. Old data then stays only if it
	// has moved to a new name during each round.
	maxFlushRounds = 6
	// flushBatchKeys is the most keys of one such transaction. That fits every cluster level, with the longest keys too.
	flushBatchKeys = 1024
)

var errHistoryLost = kverr.New(kverr.Unavailable, "the history of a partition does not reach back to the begin of the flush")

// flushWriteTracker is the keys that clients have written during a flush.
type flushWriteTracker struct {
	*conn
	prefix     layout.Database       // shared by all these keys
	inScope    func(key []byte) bool // reports whether a key with that prefix belongs to the flush
	position   client.Position
	keys       map[string]bool
	hasNewKeys bool // a key is new since the last deletion
}

// deleteAll deletes the keys that were written after the position.
func (w *flushWriteTracker) deleteAll() error {
	for range maxFlushRounds {
		if err := w.catchUp(); err != nil || !w.hasNewKeys {
			return err
		}
		if err := w.deleteBatch(); err != nil {
			return err
		}
	}
	return nil
}

// catchUp reads the history up to the present. Without a position, it only sets that.
func (w *flushWriteTracker) catchUp() error {
	ctx, cancel := context.WithTimeout(w.ctx, bulkTimeoutFactor*w.config.commandTimeout)
	defer cancel()
	for changes, err := range w.Client.WatchBatches(ctx, client.Range{Prefix: []byte(w.prefix)}, client.WatchOptions{Since: w.position}) {
		if err != nil {
			return asReadError(err)
		}
		for _, change := range changes {
			switch change.Kind {
			case client.ChangePut:
				if err := w.add(change.Key); err != nil {
					return err
				}
			case client.ChangeReset:
				return errHistoryLost
			case client.ChangeStalled:
				return kverr.New(kverr.Unavailable, "a partition does not answer")
			case client.ChangeSynced:
				w.position = change.Position
				return nil
			}
		}
	}
	return errWaitedTooLong
}

func (w *flushWriteTracker) add(key []byte) error {
	if !w.inScope(key) || w.keys[string(key)] {
		return nil
	}
	if len(w.keys) == flushBatchKeys {
		if err := w.deleteBatch(); err != nil {
			return err
		}
		clear(w.keys)
	}
	w.keys[string(key)], w.hasNewKeys = true, true
	return nil
}

func (w *flushWriteTracker) deleteBatch() error {
	if err := w.checkFlushClientWaiting(); err != nil {
		return err
	}
	var ops []client.Op
	for _, key := range slices.Sorted(maps.Keys(w.keys)) {
		ops = append(ops, client.Op{Kind: client.OpDelete, Key: []byte(key)})
	}
	w.hasNewKeys = false
	_, err := w.Client.Atomic(w.ctx, ops)
	return err
}
