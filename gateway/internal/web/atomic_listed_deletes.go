package web

import (
	"context"
	"crypto/sha256"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// The delete of a listed key succeeds if the key has the listed version, or is gone. No single condition says both. So a transaction
// first expects the versions. If it fails only for keys that are gone, it runs again, and expects these keys to be absent.

const (
	maxListedDeleteAttempts   = 8 // bounds the retries while further keys disappear
	maxConcurrentAbsenceReads = 64
)

// transactWithListedDeletes runs a transaction. listed has the indexes of its deletes of listed keys.
func (srv *Server) transactWithListedDeletes(ctx context.Context, ops []client.Op, listed []int, options []client.Option) ([]client.OpResult, error) {
	if len(listed) > 0 {
		ops, listed = slices.Clone(ops), slices.Clone(listed) // expectAbsent changes both
	}
	for attempt := 1; ; attempt++ {
		results, err := srv.store.Atomic(ctx, ops, options...)
		if kverr.CodeOf(err) != kverr.PreconditionFailed || attempt == maxListedDeleteAttempts || !onlyListedKeysGone(results, listed) {
			return results, err
		}
		if listed, err = srv.expectAbsent(ctx, ops, listed); err != nil {
			return nil, err
		}
	}
}

// onlyListedKeysGone reports whether each failed condition is that of a listed key which is gone.
func onlyListedKeysGone(results []client.OpResult, listed []int) (gone bool) {
	for i := range results {
		if results[i].Err == nil {
			continue
		}
		if _, found := slices.BinarySearch(listed, i); !found || results[i].Version != 0 {
			return false
		}
		gone = true
	}
	return gone
}

// expectAbsent changes the condition of each listed key that is gone, and returns the others. It reads all of them, because a failed
// transaction reports the keys of only one partition.
func (srv *Server) expectAbsent(ctx context.Context, ops []client.Op, listed []int) ([]int, error) {
	gone := make([]bool, len(ops))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(maxConcurrentAbsenceReads)
	for _, i := range listed {
		reads.Go(func() error {
			_, err := srv.core.Client.Head(ctx, ops[i].Key)
			if kverr.CodeOf(err) != kverr.NotFound {
				return err
			}
			gone[i], ops[i].Options = true, []client.Option{client.IfVersion(0)}
			return nil
		})
	}
	err := reads.Wait()
	return slices.DeleteFunc(listed, func(i int) bool { return gone[i] }), err
}

// listedDeleteHash returns the hash under which the cluster remembers a transaction with listed keys. The client's own hash would differ
// between the attempts. Without listed keys, it returns nil, which selects the client's hash.
func listedDeleteHash(ops []client.Op, listed []int) []byte {
	if len(listed) == 0 {
		return nil
	}
	h := &fingerprint{hash: sha256.New()}
	for i := range ops {
		asked := client.AskedBy(ops[i].Options...)
		h.writeInt(int64(ops[i].Kind))
		h.writeBytes(ops[i].Key)
		h.writeBytes(ops[i].Value)
		h.writeCondition(&asked.Condition)
		h.writeAttributes(&asked.Attributes)
		h.writeInt(asked.Attributes.Expires.UnixMilli())
		h.writeInt(int64(asked.TTL))
		if ops[i].Kind == client.OpIncr { // for other kinds, the hash must equal that of older gateways
			h.writeInt(ops[i].Delta)
		}
	}
	return h.hash.Sum(nil)
}
