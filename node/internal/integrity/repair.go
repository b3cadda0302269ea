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
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

const (
	repairApart     = 20 * time.Millisecond // the least time between two attempts
	repairRetryMin  = 100 * time.Millisecond
	repairRetryMax  = 10 * time.Second // far below the time for which a node keeps a stray copy: a returning node may have the only intact copy
	repairPatience  = 10 * time.Second // damage is reported once its repair has failed for this long
	strayPatience   = 90 * time.Second // the same for damage in a stray copy, which ends with the deletion of that copy
	replaceAfter    = 5 * time.Minute  // if a table stays damaged for this long, the node asks for an empty store
	replaceHeadroom = 512 << 20        // free bytes that an empty store needs besides the size of the damaged one
)

// Repairer repairs the damage that the store has found, with data from other replicas (docs/internals/damage.md). The node
// serves meanwhile. If the store cannot be repaired in place, the node asks the coordinators to let it start empty.
type Repairer struct {
	node    *Config
	checker *Checker
	disk    repair.Store // nil: the store cannot be repaired

	mu          sync.Mutex
	failure     error     // of the last attempt; nil: it has left no damage
	since       time.Time // when attempts began to leave pending damage; zero: the last one has not
	tablesSince time.Time // since when tables have been damaged; zero: none is
	found       error     // damage that the check has found outside of any value or table; nil: none
}

func (r *Repairer) Damage() repair.Report {
	if r.disk == nil {
		return repair.Report{}
	}
	return r.disk.Damage()
}

// Run repairs until ctx ends.
func (r *Repairer) Run(ctx context.Context) {
	if r.disk == nil {
		return
	}
	retry := backoff.Backoff{Base: repairRetryMin, Max: repairRetryMax}
	for again := (<-chan time.Time)(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-r.disk.DamageFound():
		case <-again:
		}
		progress, left := false, true
		if r.node.Formed() {
			progress, left = r.attempt(ctx)
		}
		if progress || !left {
			retry.Reset()
		}
		again = nil
		if left {
			again = time.After(retry.Next())
		}
		backoff.Pause(ctx, repairApart)
	}
}

// attempt tries once to repair all damage. left reports whether there is some afterwards.
func (r *Repairer) attempt(ctx context.Context) (progress, left bool) {
	source := &repairSource{node: r.node, checker: r.checker, peers: newPeerConnections(r.node), silent: make(map[ring.NodeID]error)}
	defer source.peers.close()
	before := r.disk.Damage()
	r.noteTables(&before, time.Now())
	err := r.disk.Repair(ctx, source)
	after := r.disk.Damage()
	progress = after.Repaired > before.Repaired
	if progress {
		r.node.Log.Warn("damaged data was repaired: check the disk", "pieces", after.Repaired-before.Repaired,
			"fetched_bytes", after.FetchedBytes-before.FetchedBytes)
	}
	if ctx.Err() == nil {
		r.noteAttempt(&after, err, time.Now())
		r.noteTables(&after, time.Now())
	}
	return progress, after.Pending+after.Lost > 0
}

func (r *Repairer) noteAttempt(left *repair.Report, err error, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && r.failure == nil {
		r.node.Log.Error("damaged data cannot be repaired now; the node continues, and tries again", "error", err)
	}
	r.failure = err
	switch {
	case err == nil || left.Pending == 0:
		r.since = time.Time{}
	case r.since.IsZero():
		r.since = now
	}
}

func (r *Repairer) noteTables(d *repair.Report, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d.Tables == 0 {
		r.tablesSince = time.Time{}
	} else if r.tablesSince.IsZero() {
		r.tablesSince = now
	}
}

// noteFound sets the damage that the check has found and that the store cannot repair; nil: none.
func (r *Repairer) noteFound(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.found = err
}

// stuck returns why pending damage stays; nil: there is none, or its repair has only just begun.
func (r *Repairer) stuck() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	patience := repairPatience
	if errors.Is(r.failure, errStray) {
		patience = strayPatience
	}
	if !r.since.IsZero() && time.Since(r.since) >= patience {
		return r.failure
	}
	return r.overdue()
}

// overdue returns damage that no attempt is about to repair. An attempt may never end: after very many flushes that
// it cannot compact, Pebble blocks all writes. mu must be held.
func (r *Repairer) overdue() error {
	if r.found == nil && !r.tablesSince.IsZero() && time.Since(r.tablesSince) >= replaceAfter {
		return errors.Join(fmt.Errorf("a table has been damaged for over %v", replaceAfter), r.failure)
	}
	return r.found
}

// repairs reports whether damage is pending, and its repair is not stuck.
func (r *Repairer) repairs() bool { return r.Damage().Pending > 0 && r.stuck() == nil }

// settle waits until no damage is pending, or its repair is stuck.
func (r *Repairer) settle(ctx context.Context) error {
	for r.repairs() {
		if !backoff.Pause(ctx, repairApart) {
			return ctx.Err()
		}
	}
	return nil
}

// needsEmptyStore returns the damage that only an empty store repairs; nil: none.
func (r *Repairer) needsEmptyStore() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.tablesSince.IsZero() && (errors.Is(r.failure, repair.ErrTooLarge) || errors.Is(r.failure, repair.ErrOldRelease)) {
		return r.failure
	}
	return r.overdue()
}

// missingRoom returns how many more bytes must be free for an empty store. The damaged files stay until it is filled.
func missingRoom(s store.Stats) uint64 {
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
		missing := missingRoom(stats)
		req.WantsEmptyStore = missing == 0
		if missing > 0 {
			remedy = fmt.Sprintf("free %d MiB on its disk, so that it can replace its data directory", missing>>20+1)
		}
	}
	if r.stuck() != nil {
		req.Concerns = append(req.Concerns, concern.New(concern.Damaged, remedy,
			"has damaged data that it cannot repair yet; 'kring check --status' says why"))
	}
	if d := r.Damage(); d.Lost > 0 {
		req.Concerns = append(req.Concerns, concern.New(concern.ValuesLost, "overwrite or delete each key, or restore it from a backup",
			"has keys (%s) whose values are damaged on all replicas", r.lostText(&d)))
	}
}

// lostText names some lost keys. Any token may read the status, so in a cluster with tokens it only counts them.
func (r *Repairer) lostText(d *repair.Report) string {
	const mostKeys, mostBytes = 3, 100
	if r.node.HasTokens() {
		return fmt.Sprintf("%d, which 'kring check --status' lists", d.Lost)
	}
	text := fmt.Sprintf("%.*q", mostBytes, d.LostKeys[0])
	for _, key := range d.LostKeys[1:min(len(d.LostKeys), mostKeys)] {
		text += fmt.Sprintf(", %.*q", mostBytes, key)
	}
	if d.Lost > mostKeys {
		text += fmt.Sprintf(" and %d more, which 'kring check --status' lists", d.Lost-mostKeys)
	}
	return text
}

// describe adds the damage to the state of the check.
func (r *Repairer) describe(s *kringv1.CheckState) {
	d := r.Damage()
	s.Repaired, s.RepairBytes, s.LostValues, s.LostKeys = d.Repaired, d.FetchedBytes, uint32(d.Lost), d.LostKeys
	s.Damage = ""
	if err := r.stuck(); err != nil {
		s.Damage = damageText(err)
	}
}

// Permitted stops the node, because the coordinators let it start with an empty store.
func (r *Repairer) Permitted() {
	if err := r.needsEmptyStore(); err != nil {
		r.node.Fail(fmt.Errorf("node: the coordinators permit an empty store, so this node stops: %w: %s", store.ErrCorrupt, err.Error()))
	}
}
