package store

import (
	"bytes"
	"context"
	"errors"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/repair"
)

// repairer replaces damaged pieces while the store is in use (docs/internals/damage.md):
//
//	a value             by the same version from another replica, in a new file    repair_values.go
//	blocks of a table   by the records of their key range from other replicas      repair_tables.go, package tablerepair
//	a log segment       by a flush, after which the log no longer needs it         repair_log.go
//	other files         by their content in memory                                 repair_files.go, pebble_manifest.go
//
// No step removes anything before its replacement is durable. After a crash, the damage is repaired or still there.
type repairer struct {
	store           *diskStore
	savedDamageList []byte // content of the damage file; nil: not known
}

var _ repair.Store = (*repairer)(nil)

// Repairs returns the part of the store that finds and repairs damage.
func (d *diskStore) Repairs() repair.Store { return &d.repairer }

func (r *repairer) DamageFound() <-chan struct{} { return r.store.damage.foundCh }

func (r *repairer) Damage() repair.Report {
	report := r.store.damage.summary()
	if r.store.log.LastDamagedSegment() != 0 {
		report.Pending++
	}
	return report
}

func (r *repairer) Repair(ctx context.Context, from repair.Source) error {
	if err := r.store.rlockIfOpen(); err != nil {
		return err
	}
	defer r.store.closeMu.RUnlock()
	defer r.store.device.Prioritize(cold.WorkTables, cold.WorkCopies)() // reads of the damaged data wait
	// Tables come before values, because the search for damaged values reads all tables.
	return errors.Join(r.repairLog(), r.repairTables(ctx, from), r.repairValues(ctx, from), r.saveDamageList())
}

// saveDamageList writes the damage file if the list has changed.
func (r *repairer) saveDamageList() error {
	d := r.store
	content := d.damage.encode()
	if bytes.Equal(content, r.savedDamageList) {
		return nil
	}
	if err := writeText(d.options.FS, d.dataDir(), damageFile, content); err != nil {
		return err
	}
	r.savedDamageList = content
	return nil
}

var errRepairNoSpace = errors.New("the disk is too full for the repair: free some space")

// checkFreeSpace returns an error if a repair must not write more. A repair may use half of the reserve, because it can free
// space: the collector and compactions wait for it.
func (r *repairer) checkFreeSpace() error {
	r.store.space.refresh()
	if r.store.Exhausted() {
		return errRepairNoSpace
	}
	return nil
}
