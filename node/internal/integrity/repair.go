package integrity

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

const (
	minRepairInterval = 20 * time.Millisecond // the least time between two attempts
	repairRetryMin    = 100 * time.Millisecond
	// repairRetryMax is far below the time for which a node keeps a stray copy, because a returning node may have the
	// only intact copy.
	repairRetryMax     = 10 * time.Second
	repairStuckTimeout = 10 * time.Second // damage is reported once its repair has failed for this long
	replaceStoreAfter  = 5 * time.Minute  // if a table stays damaged for this long, the node asks for an empty store
	replaceHeadroom    = 512 << 20        // free bytes that an empty store needs besides the size of the damaged one

	// strayRepairStuckTimeout replaces repairStuckTimeout for a value of a stray copy. No client reads it, and its
	// damage ends with the regular deletion of that copy.
	strayRepairStuckTimeout = 90 * time.Second
)

// Repairer repairs the damage that the store has found, with data from other replicas (docs/internals/damage.md). The node
// serves meanwhile. If the store cannot be repaired in place, the node asks the coordinators to let it start empty.
type Repairer struct {
	node    *Config
	checker *Checker
	disk    repair.Store

	mu                 sync.Mutex
	lastErr            error     // result of the last attempt; nil: it has left no damage
	failingSince       time.Time // when attempts began to leave pending damage; zero: the last one has not
	tablesDamagedSince time.Time // zero: no table is damaged
	unrepairableErr    error     // damage that the check has found outside of any value or table; nil: none
}

func (r *Repairer) Damage() repair.Report {
	return r.disk.Damage()
}

// Run repairs until ctx ends.
func (r *Repairer) Run(ctx context.Context) {
	retry := backoff.Backoff{Base: repairRetryMin, Max: repairRetryMax}
	for again := (<-chan time.Time)(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-r.disk.DamageFound():
		case <-again:
		}
		progress, left := false, true
		if r.node.IsClusterFormed() {
			progress, left = r.attemptRepair(ctx)
		}
		if progress || !left {
			retry.Reset()
		}
		again = nil
		if left {
			again = time.After(retry.Next())
		}
		backoff.Sleep(ctx, minRepairInterval)
	}
}

// attemptRepair tries once to repair all damage. left reports whether there is some afterwards.
func (r *Repairer) attemptRepair(ctx context.Context) (progress, left bool) {
	source := newRepairSource(r.node, r.checker)
	defer source.peers.close()
	before := r.disk.Damage()
	r.recordTableDamage(&before, time.Now())
	err := r.disk.Repair(ctx, source)
	after := r.disk.Damage()
	progress = after.Repaired > before.Repaired
	if progress {
		r.node.Log.Warn("damaged data was repaired: check the disk", "pieces", after.Repaired-before.Repaired,
			"fetched_bytes", after.FetchedBytes-before.FetchedBytes)
	}
	if len(source.damagedStrays) > 0 {
		deleted, err := r.node.Strays.DropDamaged(source.damagedStrays)
		if err != nil {
			r.node.Fail(err)
		}
		if deleted > 0 {
			r.node.Log.Warn("damaged stray copies were deleted: check the disk", "copies", deleted)
			return true, true // the next attempt shows whether any other damage stays
		}
	}
	if ctx.Err() == nil {
		r.recordAttempt(&after, err, time.Now())
		r.recordTableDamage(&after, time.Now())
	}
	return progress, after.Pending+after.LostValues > 0
}

func (r *Repairer) recordAttempt(left *repair.Report, err error, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && r.lastErr == nil {
		r.node.Log.Error("damaged data cannot be repaired now; the node continues, and tries again", "error", err)
	}
	r.lastErr = err
	switch {
	case err == nil || left.Pending == 0:
		r.failingSince = time.Time{}
	case r.failingSince.IsZero():
		r.failingSince = now
	}
}

func (r *Repairer) recordTableDamage(d *repair.Report, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d.DamagedTables == 0 {
		r.tablesDamagedSince = time.Time{}
	} else if r.tablesDamagedSince.IsZero() {
		r.tablesDamagedSince = now
	}
}

// setUnrepairable sets the damage that the check has found and that the store cannot repair; nil: none.
func (r *Repairer) setUnrepairable(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unrepairableErr = err
}

// stuckError returns why pending damage stays; nil: there is none, or its repair has only just begun.
func (r *Repairer) stuckError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	timeout := repairStuckTimeout
	if errors.Is(r.lastErr, errStray) && r.tablesDamagedSince.IsZero() {
		timeout = strayRepairStuckTimeout
	}
	if !r.failingSince.IsZero() && time.Since(r.failingSince) >= timeout {
		return r.lastErr
	}
	return r.overdueError()
}

// overdueError returns damage that no attempt is about to repair. An attempt may never end: after very many flushes that
// it cannot compact, Pebble blocks all writes. mu must be held.
func (r *Repairer) overdueError() error {
	if r.unrepairableErr == nil && !r.tablesDamagedSince.IsZero() && time.Since(r.tablesDamagedSince) >= replaceStoreAfter {
		return errors.Join(fmt.Errorf("a table has been damaged for over %v", replaceStoreAfter), r.lastErr)
	}
	return r.unrepairableErr
}

// isRepairing reports whether damage is pending, and its repair is not stuck.
func (r *Repairer) isRepairing() bool { return r.Damage().Pending > 0 && r.stuckError() == nil }

// awaitRepairs waits until no damage is pending, or its repair is stuck.
func (r *Repairer) awaitRepairs(ctx context.Context) error {
	for r.isRepairing() {
		if !backoff.Sleep(ctx, minRepairInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// needsEmptyStore returns the damage that only an empty store repairs; nil: none.
func (r *Repairer) needsEmptyStore() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.tablesDamagedSince.IsZero() && errors.Is(r.lastErr, repair.ErrTooLarge) {
		return r.lastErr
	}
	return r.overdueError()
}

// missingFreeBytes returns how many more bytes must be free for an empty store. The damaged files stay until it is filled.
func missingFreeBytes(s store.Stats) uint64 {
	needed := s.DataBytes + s.LogBytes + replaceHeadroom
	if s.FreeBytes == 0 || s.FreeBytes >= needed {
		return 0
	}
	return needed - s.FreeBytes
}

// Report adds the damage to a heartbeat.
func (r *Repairer) Report(req *kringv1.HeartbeatRequest, stats store.Stats) {
	remedy := "bring the other replicas in sync, and the node repairs itself; without any, restore a backup"
	if r.needsEmptyStore() != nil {
		missing := missingFreeBytes(stats)
		req.WantsEmptyStore = missing == 0
		if missing > 0 {
			remedy = fmt.Sprintf("free %d MiB on its disk, so that it can replace its data directory", missing>>20+1)
		}
	}
	if r.stuckError() != nil {
		req.Concerns = append(req.Concerns, concern.New(concern.Damaged, remedy,
			"has damaged data that it cannot repair yet; 'kring check --status' says why"))
	}
	if d := r.Damage(); d.LostValues > 0 {
		req.Concerns = append(req.Concerns, concern.New(concern.ValuesLost, "overwrite or delete each key, or restore it from a backup",
			"has keys (%s) whose values are damaged on all replicas", r.describeLostKeys(&d)))
	}
}

// describeLostKeys names some lost keys. Any token may read the status, so in a cluster with tokens it only counts them.
func (r *Repairer) describeLostKeys(d *repair.Report) string {
	const maxKeys, maxBytes = 3, 100
	if r.node.HasTokens() {
		return fmt.Sprintf("%d, which 'kring check --status' lists", d.LostValues)
	}
	text := fmt.Sprintf("%.*q", maxBytes, d.LostKeys[0])
	for _, key := range d.LostKeys[1:min(len(d.LostKeys), maxKeys)] {
		text += fmt.Sprintf(", %.*q", maxBytes, key)
	}
	if d.LostValues > maxKeys {
		text += fmt.Sprintf(" and %d more, which 'kring check --status' lists", d.LostValues-maxKeys)
	}
	return text
}

func (r *Repairer) addToCheckState(s *kringv1.CheckState) {
	d := r.Damage()
	s.Repaired, s.RepairBytes, s.LostValues, s.LostKeys = d.Repaired, d.FetchedBytes, uint32(d.LostValues), d.LostKeys
	s.Damage = ""
	if err := r.stuckError(); err != nil {
		s.Damage = damageText(err)
	}
}

// OnEmptyStorePermitted stops the node, because the coordinators let it start with an empty store.
func (r *Repairer) OnEmptyStorePermitted() {
	if err := r.needsEmptyStore(); err != nil {
		r.node.Fail(fmt.Errorf("node: the coordinators permit an empty store, so this node stops: %w: %s", store.ErrCorrupt, err.Error()))
	}
}
