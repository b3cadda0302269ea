package store

import (
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// Checker is the part of a Store that checks its data while it is in use.
//
// If CheckTable or Sums find damage, the error wraps ErrCorrupt, and the store continues. It records a damaged value
// or table for a repair. Sums continues after a damaged value, because the digest needs only the value's checksum.
type Checker interface {
	Historian
	// Tables returns the numbers of Pebble's tables, ascending.
	Tables() ([]uint64, error)
	// CheckTable reads a table from its file and verifies all checksums. It calls pace with the length of each read, and
	// ends if that returns an error. A table that a compaction has replaced is no error.
	CheckTable(number uint64, pace func(bytes int) error) error
	// Sums reads a range of a partition's applied keys, all as of one position in the log.
	Sums(p ring.PartitionID, r SumRange) (*Sums, error)
	// CheckRecord returns what KeepCheckRecord stored last; nil: nothing.
	CheckRecord() ([]byte, error)
	// KeepCheckRecord stores the progress of the check, at most 32 KiB. It is durable on return.
	KeepCheckRecord(record []byte) error
}

// The check file is text (text_file.go). It is in data/, so that a new store does not inherit it.
const (
	checkFile   = "CHECK"
	checkFormat = "kring-check 1"
)

func (d *diskStore) CheckRecord() ([]byte, error) {
	b, found, err := readText(d.options.FS, d.dataDir(), checkFile)
	if err != nil || !found {
		return nil, err
	}
	values, err := decodeText(b, checkFormat, "record")
	if err == nil {
		b, err = base64.StdEncoding.DecodeString(values[0])
	}
	if err != nil {
		return nil, fmt.Errorf("store: read %s: %w", d.options.FS.PathJoin(d.dataDir(), checkFile), err)
	}
	return b, nil
}

func (d *diskStore) KeepCheckRecord(record []byte) error {
	if err := d.rlockIfOpen(); err != nil {
		return err
	}
	defer d.closeMu.RUnlock()
	return writeText(d.options.FS, d.dataDir(), checkFile, encodeText(checkFormat, textField{"record", base64.StdEncoding.EncodeToString(record)}))
}

func (d *diskStore) tablesByLevel() ([][]pebble.SSTableInfo, error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer d.closeMu.RUnlock()
	levels, err := d.db.SSTables()
	return levels, diskio.WrapPebbleError(err)
}

func (d *diskStore) Tables() (numbers []uint64, err error) {
	levels, err := d.tablesByLevel()
	for _, tables := range levels {
		for i := range tables {
			numbers = append(numbers, uint64(tables[i].BackingSSTNum))
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers), err
}

func (d *diskStore) CheckTable(number uint64, pace func(bytes int) error) error {
	table := d.tables().Table(number, pace)
	failure := table.Verify()
	if !diskio.IsUnreadable(failure) {
		return diskio.WrapPebbleError(failure)
	}
	levels, err := d.tablesByLevel()
	if err != nil {
		return err
	}
	if used, err := table.HasLiveDamage(levels); err != nil || !used {
		return err
	}
	d.damage.recordTable(number)
	return newLocalDamageError(fmt.Errorf("%s: %w", table.Path(), failure))
}
