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
//	blocks of a table   by the records of their key range from other replicas      rebuild.go, package tablerepair
//	a log segment       by a flush, after which the log no longer needs it         repair_log.go
//	other files         by their content in memory                                 repair_files.go, manifest.go
//
// No step removes anything before its replacement is durable. After a crash, the damage is repaired or still there.
type repairer struct {
	disk  *disk
	saved []byte // content of the damage file; nil: not known
}

var _ repair.Store = (*repairer)(nil)

// Repairs returns the part of the store that finds and repairs damage.
func (d *disk) Repairs() repair.Store { return &d.repairer }

func (r *repairer) DamageFound() <-chan struct{} { return r.disk.damage.found }

func (r *repairer) Damage() repair.Report {
	report := r.disk.damage.summary()
	if r.disk.log.Damaged() != 0 {
		report.Pending++
	}
	return report
}

func (r *repairer) Repair(ctx context.Context, from repair.Source) error {
	if err := r.disk.enter(); err != nil {
		return err
	}
	defer r.disk.open.RUnlock()
	defer r.disk.reads.Prioritize(cold.Tables, cold.Copies)() // reads of the damaged data wait
	// Tables come before values, because the search for damaged values reads all tables.
	return errors.Join(r.repairLog(), r.repairTables(ctx, from), r.repairValues(ctx, from), r.save())
}

// save writes the damage file if the list has changed.
func (r *repairer) save() error {
	d := r.disk
	content := d.damage.encode()
	if bytes.Equal(content, r.saved) {
		return nil
	}
	if err := writeText(d.options.FS, d.dataDir(), damageFile, content); err != nil {
		return err
	}
	r.saved = content
	return nil
}

var errNoRoom = errors.New("the disk is too full for the repair: free some space")

// checkRoom returns an error if a repair must not write more. A repair may use half of the reserve, because it can free
// space: the collector and compactions wait for it.
func (r *repairer) checkRoom() error {
	r.disk.space.ask()
	if r.disk.Exhausted() {
		return errNoRoom
	}
	return nil
}
