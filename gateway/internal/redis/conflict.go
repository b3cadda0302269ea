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

// lessons is what an attempt learns from the earlier tries of its tasks.
type lessons struct {
	contested  []string        // keys that another writer has changed: the attempt reserves them
	used       []use           // keys that scripts did not declare: the attempt reads them at its start
	work       time.Duration   // the longest time from a reservation to the commit
	onlyReads  bool            // the last try had a conflict, and had changed nothing
	pages      map[string]bool // that such tries have used
	pageBytes  int
	mostServed int   // waiters
	memory     int   // bytes that an earlier try lacked: the attempt waits for them at its start
	bulk       *bulk // nil: the tasks are no bulk task
}

const (
	// A reader reserves all its keys if they are in at most so many partitions. The client reserves these in order, so that two
	// readers cannot wait for each other.
	fewPartitions = 8
	// maxLearnedPages bounds lessons.pages.
	maxLearnedPages = 4096
	// endWithin bounds the wait for the end of a reservation. By then, the node is about to end it anyway.
	endWithin = 500 * time.Millisecond
)

// conflict notes that other writers have changed keys, and returns errConflict. For a second, the other attempts of this gateway
// reserve these keys too.
func (at *attempt) conflict(keys ...string) error {
	const most = 64
	l := at.lessons
	for _, key := range keys[:min(len(keys), most)] {
		at.hot.add(strings.Clone(key))
		l.contested = append(l.contested, key)
	}
	if l.bulk != nil {
		at.forget(keys)
		return errConflict
	}
	l.used = append(l.used, at.undeclared...)
	slices.SortFunc(l.used, func(a, b use) int { return strings.Compare(a.key, b.key) })
	l.used = slices.CompactFunc(l.used, func(a, b use) bool { return a.key == b.key })
	l.onlyReads = true
	for _, s := range at.slots {
		l.onlyReads = l.onlyReads && !s.changed
	}
	return errConflict
}

// reserve reads those keys that other writers change all the time, and makes these writers wait for this attempt. The other keys of
// their partitions come in the same request. It returns the keys that it has not read.
func (at *attempt) reserve(uses []use) (rest []string, err error) {
	table := at.Client.Table()
	hot := at.partitionsToReserve(table, uses)
	for _, u := range uses {
		if len(hot) > 0 && u.access&unwritable == 0 && hot[partitionOf(table, u.key)] {
			at.reserved = append(at.reserved, u.key)
		} else {
			rest = append(rest, u.key)
		}
	}
	if len(at.reserved) == 0 {
		return rest, nil
	}
	at.reservation = client.NewReservation()
	if at.lessons.bulk != nil {
		return rest, at.reserveInOrder()
	}
	err = at.record(at.reserved, func() ([]client.OpResult, error) {
		return at.readAtomic(at.ctx, at.reserved, client.ReserveLonger(at.reservation, 2*at.lessons.work))
	})
	at.holds = err == nil
	return rest, err
}

func (at *attempt) partitionsToReserve(table *ring.Table, uses []use) map[ring.PartitionID]bool {
	contested := at.lessons.contested
	isBulk := at.writes && at.lessons.bulk != nil && at.lessons.bulk.tries > 0
	if !isBulk && len(contested) == 0 && (!at.writes || at.hot.empty()) {
		return nil
	}
	all, hot := map[ring.PartitionID]bool{}, map[ring.PartitionID]bool{}
	for _, u := range uses {
		id, lost := partitionOf(table, u.key), slices.Contains(contested, u.key)
		all[id] = true
		switch {
		case u.access&unwritable == 0 && (lost || isBulk || at.writes && at.hot.has(u.key)):
			hot[id] = true
		case lost && at.lessons.onlyReads: // a reservation of the other keys would split the read into two moments
			return nil
		}
	}
	if at.lessons.onlyReads && len(all) <= fewPartitions {
		return all
	}
	return hot
}

// endReservation passes the reserved keys to the next writer, unless the commit has done that.
func (at *attempt) endReservation() {
	if !at.holds {
		return
	}
	ctx, cancel := context.WithTimeout(at.ctx, endWithin)
	defer cancel()
	table, keyOf := at.Client.Table(), map[ring.PartitionID]string{}
	for _, key := range at.reserved {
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

// notePages remembers pages for the next try, as far as they fit into one read.
func (at *attempt) notePages(pages []tree.Page, values []string) {
	l, maxBytes := at.lessons, min(client.MaxAtomicBytes, at.maxAnswer())/2
	if l.pages == nil {
		l.pages = map[string]bool{}
	}
	for i, page := range pages {
		if !l.pages[page.Key] && len(l.pages) < maxLearnedPages && l.pageBytes+len(values[i]) <= maxBytes {
			l.pages[page.Key], l.pageBytes = true, l.pageBytes+len(values[i])
		}
	}
}

// pagesWith returns the pages that the attempt reads together with its keys.
func (at *attempt) pagesWith(keys []string) ([]string, error) {
	l := at.lessons
	if !l.onlyReads || at.holds || len(l.pages) == 0 || len(keys)+len(l.pages) > at.keyLimit {
		return nil, nil
	}
	return slices.Collect(maps.Keys(l.pages)), at.take(l.pageBytes)
}
