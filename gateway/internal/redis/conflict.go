package redis

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// Other writers could win against an attempt every time. So after a conflict, the next try protects itself:
//
//   - It reserves the keys, for as long as the earlier tries have needed them.
//   - A reader reads all its keys at one moment, so that it has nothing to confirm.
//   - A reader that may not reserve also reads the pages of its collections at that moment.

// retryHints is what an attempt learns from the earlier tries of its tasks.
type retryHints struct {
	conflictKeys    []string        // keys that another writer has changed: the attempt reserves them
	undeclaredKeys  []keyAccess     // keys that scripts did not declare: the attempt reads them at its start
	maxWorkDuration time.Duration   // the longest time from a reservation to the commit
	readOnly        bool            // the last try had a conflict, and had changed nothing
	prefetchPages   map[string]bool // pages that such tries have used
	pageBytes       int
	maxWaiters      int
	neededMemory    int        // bytes that an earlier try lacked: the attempt waits for them at its start
	bulk            *bulkState // nil: the tasks are no bulk task
}

const (
	// A reader reserves all its keys if they are in at most so many partitions. The client reserves these in order, so that two
	// readers cannot wait for each other.
	maxFullyReservedPartitions = 8
	// maxPrefetchPages bounds retryHints.prefetchPages.
	maxPrefetchPages = 4096
	// endReservationTimeout bounds the wait for the end of a reservation. By then, the node is about to end it anyway.
	endReservationTimeout = 500 * time.Millisecond
)

// recordConflict records that other writers have changed keys, and returns errConflict. For a second, the other
// attempts of this gateway reserve these keys too.
func (at *attempt) recordConflict(keys ...string) error {
	const most = 64
	l := at.hints
	for _, key := range keys[:min(len(keys), most)] {
		at.hotKeys.add(strings.Clone(key))
		l.conflictKeys = append(l.conflictKeys, key)
	}
	if l.bulk != nil {
		at.invalidateReads(keys)
		return errConflict
	}
	l.undeclaredKeys = append(l.undeclaredKeys, at.undeclaredKeys...)
	slices.SortFunc(l.undeclaredKeys, func(a, b keyAccess) int { return strings.Compare(a.key, b.key) })
	l.undeclaredKeys = slices.CompactFunc(l.undeclaredKeys, func(a, b keyAccess) bool { return a.key == b.key })
	l.readOnly = true
	for _, s := range at.keyStates {
		l.readOnly = l.readOnly && !s.changed
	}
	return errConflict
}

// reserveHotKeys reads those keys that other writers change all the time, and makes these writers wait for this attempt. The other keys of
// their partitions come in the same request. It returns the keys that it has not read.
func (at *attempt) reserveHotKeys(uses []keyAccess) (rest []string, err error) {
	table := at.Client.Table()
	hot := at.partitionsToReserve(table, uses)
	for _, u := range uses {
		if len(hot) > 0 && u.access&noWriteRight == 0 && hot[partitionOf(table, u.key)] {
			at.reservedKeys = append(at.reservedKeys, u.key)
		} else {
			rest = append(rest, u.key)
		}
	}
	if len(at.reservedKeys) == 0 {
		return rest, nil
	}
	at.reservation = client.NewReservation()
	if at.hints.bulk != nil {
		return rest, at.reserveInOrder()
	}
	err = at.readAndCache(at.reservedKeys, func() ([]client.OpResult, error) {
		return at.readAtomic(at.ctx, at.reservedKeys, client.ReserveLonger(at.reservation, 2*at.hints.maxWorkDuration))
	})
	at.holdsReservation = err == nil
	return rest, err
}

func (at *attempt) partitionsToReserve(table *ring.Table, uses []keyAccess) map[ring.PartitionID]bool {
	contested := at.hints.conflictKeys
	isBulk := at.mayWrite && at.hints.bulk != nil && at.hints.bulk.tries > 0
	if !isBulk && len(contested) == 0 && (!at.mayWrite || at.hotKeys.empty()) {
		return nil
	}
	all, hot := map[ring.PartitionID]bool{}, map[ring.PartitionID]bool{}
	for _, u := range uses {
		id, lost := partitionOf(table, u.key), slices.Contains(contested, u.key)
		all[id] = true
		switch {
		case u.access&noWriteRight == 0 && (lost || isBulk || at.mayWrite && at.hotKeys.has(u.key)):
			hot[id] = true
		case lost && at.hints.readOnly: // a reservation of the other keys would split the read into two moments
			return nil
		}
	}
	if at.hints.readOnly && len(all) <= maxFullyReservedPartitions {
		return all
	}
	return hot
}

// endReservation passes the reserved keys to the next writer, unless the commit has done that.
func (at *attempt) endReservation() {
	if !at.holdsReservation {
		return
	}
	ctx, cancel := context.WithTimeout(at.ctx, endReservationTimeout)
	defer cancel()
	table, keyOf := at.Client.Table(), map[ring.PartitionID]string{}
	for _, key := range at.reservedKeys {
		keyOf[partitionOf(table, key)] = key
	}
	var ending sync.WaitGroup
	for _, key := range keyOf {
		ending.Go(func() {
			check := client.Op{Kind: client.OpCheck, Key: resp.Bytes(key), Options: []client.Option{client.IfVersion(0)}}
			// Any check ends the reservation in its partition, whatever it finds. If it gets lost, the reservation runs out.
			_, _ = at.Client.Atomic(ctx, []client.Op{check}, client.Reserve(at.reservation))
		})
	}
	ending.Wait()
}

// recordPagesForRetry remembers pages for the next try, as far as they fit into one read.
func (at *attempt) recordPagesForRetry(pages []tree.Page, values []string) {
	l, maxBytes := at.hints, min(client.MaxAtomicBytes, at.answerByteLimit())/2
	if l.prefetchPages == nil {
		l.prefetchPages = map[string]bool{}
	}
	for i, page := range pages {
		if !l.prefetchPages[page.Key] && len(l.prefetchPages) < maxPrefetchPages && l.pageBytes+len(values[i]) <= maxBytes {
			l.prefetchPages[page.Key], l.pageBytes = true, l.pageBytes+len(values[i])
		}
	}
}

// pagesToPrefetch returns the pages that the attempt reads together with its keys.
func (at *attempt) pagesToPrefetch(keys []string) ([]string, error) {
	l := at.hints
	if !l.readOnly || at.holdsReservation || len(l.prefetchPages) == 0 || len(keys)+len(l.prefetchPages) > at.keyLimit {
		return nil, nil
	}
	return slices.Collect(maps.Keys(l.prefetchPages)), at.chargeMemory(l.pageBytes)
}
