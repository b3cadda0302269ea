package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/phase"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

// Expired keys that no request reads are deleted in the background, each by an entry in the log. A round searches up to
// expiryPartitionsPerRound at once, and the next round follows soon while there are more. The longer keys have waited, the more
// of them a round takes, until only the log limits the rate (replica.Core.ExpiryDue). A round that finds no expired keys
// costs a read of one number in memory for each partition.
const (
	expiryIdleInterval = 250 * time.Millisecond
	expiryBusyInterval = 10 * time.Millisecond
	// expiryRoundsUntilIdle is the number of rounds without expired keys after which rounds become rare again. By then, the last
	// logged expiries are applied.
	expiryRoundsUntilIdle    = 25
	expiryPartitionsPerRound = 16
	expiryBatchKeys          = 128 // keys of a partition in a round: about 0.2 ms of the protocol's time
	// A round takes expiryBatchKeys more for each second of delay, up to maxExpiryBatchKeys.
	maxExpiryBatchKeys = 2048
)

func newExpiryDelay() prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "kring_node_expiry_delay_seconds", Help: "Time since the expiry of the oldest key that a primary's search has found.",
		Buckets: []float64{0.25, 0.5, 1, 2, 5, 30, 300},
	})
}

// expireLoop looks for expired keys until ctx ends. An error comes from the store.
func (e *engine) expireLoop(ctx context.Context, p phase.Phase) error {
	timer := time.NewTimer(expiryIdleInterval)
	defer timer.Stop()
	delays := make(map[ring.PartitionID]time.Duration)
	for idle := expiryRoundsUntilIdle; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		}
		busy, err := e.expireRound(delays)
		if err != nil {
			return err
		}
		idle++
		if busy {
			idle = 0
		}
		e.expiryActive.Store(idle < expiryRoundsUntilIdle)
		if idle < expiryRoundsUntilIdle {
			timer.Reset(expiryBusyInterval)
		} else {
			timer.Reset(p.Until(expiryIdleInterval))
		}
	}
}

// expireRound reports some expired keys to the protocol. It is busy if it has found any, if stale index records
// may hide some, or if more partitions may be due: after a start, all of them are. delays has the delay of each
// partition's last search.
func (e *engine) expireRound(delays map[ring.PartitionID]time.Duration) (busy bool, err error) {
	e.expiryMu.Lock()
	defer e.expiryMu.Unlock()
	found := 0
	defer func() {
		if found > 0 {
			e.expiryRounds++
		}
	}()
	e.mu.Lock()
	due, before := e.core.ExpiryDue(expiryPartitionsPerRound)
	e.mu.Unlock()
	searches := make([]expirySearch, len(due))
	var group errgroup.Group
	for i, p := range due {
		limit := min(1+int(delays[p].Seconds()), maxExpiryBatchKeys/expiryBatchKeys) * knob.Value("expiry.keys", expiryBatchKeys)
		group.Go(func() (err error) {
			searches[i], err = e.expirePartition(p, before, limit)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return false, err
	}
	for i, s := range searches {
		knob.MarkIf("expiry.keys", s.more)
		found, busy, delays[due[i]] = found+s.found, busy || s.more, s.delay
	}
	return busy || found > 0 || len(due) == expiryPartitionsPerRound, nil
}

// expirySearch is the result of a search in one partition.
type expirySearch struct {
	found int
	more  bool          // the search has not reached the present
	delay time.Duration // time since the expiry of the oldest key that a primary has found
}

// expirePartition reports up to limit expired keys of a partition to the protocol. On a follower, its only effect is that the
// store removes outdated records from its index of expiries.
func (e *engine) expirePartition(p ring.PartitionID, before uint64, limit int) (s expirySearch, err error) {
	e.mu.Lock()
	mark, _ := e.core.AppliedMark(p)
	primary := e.core.LogsExpiries(p)
	e.mu.Unlock()
	due, next, err := e.store.Expired(p, before, limit)
	s.more = next != 0 && next <= before
	if errors.Is(err, repair.ErrAwaitingRepair) {
		due, next, err = nil, before, nil // the partition stays due, and reads check each key's expiry themselves
	}
	if err != nil {
		return s, fmt.Errorf("node: keys past their expiry cannot be found, so this node stops: %w", err)
	}
	ev := replica.Expire{Partition: p, Mark: mark, Next: next}
	for _, x := range due {
		ev.Keys = append(ev.Keys, replica.Expiring{Key: x.Key, Millis: x.Millis})
	}
	if primary && len(due) > 0 {
		s.delay = time.Duration(before-due[0].Millis) * time.Millisecond
		e.expiryDelay.Observe(s.delay.Seconds())
	}
	e.step(&ev)
	s.found = len(due)
	return s, nil
}

// countExpired counts the keys of users whose expiry this node has applied as their primary.
func (e *engine) countExpired(batch []replica.Apply) {
	for i := range batch {
		if a := &batch[i]; a.Led && a.Entry.Op == entry.OpExpire && (string(a.Entry.Key) < ownkeys.RangeStart || string(a.Entry.Key) >= ownkeys.RangeEnd) {
			e.expiredKeys.Add(1)
		}
	}
}
