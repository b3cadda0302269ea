package store

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/ring"
)

// Checker is a Store whose data can be checked while it is in use. New and NewMemory return Checkers.
//
// If CheckTable or Sums find damage, the error says so (Damaged), but the store continues as far as it can. The caller
// knows whether other copies can replace this one.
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

var _ Checker = (*disk)(nil)

// The check file is text (text.go). It is in data/, so that a new store does not inherit it.
const (
	checkFile   = "CHECK"
	checkFormat = "kring-check 1"
)

func (d *disk) CheckRecord() ([]byte, error) {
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

func (d *disk) KeepCheckRecord(record []byte) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.open.RUnlock()
	return writeText(d.options.FS, d.dataDir(), checkFile, encodeText(checkFormat, textField{"record", base64.StdEncoding.EncodeToString(record)}))
}

func (d *disk) Tables() (numbers []uint64, err error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.open.RUnlock()
	levels, err := d.db.SSTables()
	if err != nil {
		return nil, dataError(err)
	}
	for _, tables := range levels {
		for i := range tables {
			numbers = append(numbers, uint64(tables[i].BackingSSTNum))
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers), nil
}

// CheckTable opens the file itself. Pebble would answer from its block cache, and would skip filters and old records.
func (d *disk) CheckTable(number uint64, pace func(bytes int) error) error {
	name := d.options.FS.PathJoin(d.dataDir(), fmt.Sprintf("%06d%s", number, tableSuffix))
	file, err := d.options.FS.Open(name)
	if errors.Is(err, iofs.ErrNotExist) {
		present, err := d.Tables()
		if err == nil && slices.Contains(present, number) {
			err = fmt.Errorf("%w: %s is missing; %s", ErrCorrupt, name, corruptAdvice)
		}
		return err
	}
	if err == nil {
		err = d.validateTable(pacedFile{File: file, pace: pace})
	}
	if err != nil {
		return Confirm(d.options.FS, dataError(fmt.Errorf("%s: %w", name, err)))
	}
	return nil
}

// validateTable closes file.
func (d *disk) validateTable(file pacedFile) error {
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	reader, err := sstable.NewReader(context.Background(), readable, d.dataOptions.MakeReaderOptions())
	if err != nil {
		return firstError(err, readable.Close())
	}
	return firstError(reader.ValidateBlockChecksums(), reader.Close())
}

type pacedFile struct {
	vfs.File
	pace func(bytes int) error
}

func (f pacedFile) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.pace(len(b)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(b, offset)
}
