package store

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
)

const (
	valuesDir   = "values"
	valueSuffix = ".val"

	// A release without value files would recycle log segments that pointers refer to. Before it changes anything, it
	// removes all names with incomingTablePrefix. It cannot remove a directory that is not empty, so it stops with this name in
	// its error.
	downgradeBarrierDir  = incomingTablePrefix + "do-not-remove-this-data-needs-a-newer-release"
	downgradeBarrierFile = "README"
	downgradeBarrierText = "This directory keeps older releases of Kring from opening the data, because they would destroy it. Do not remove it.\n"
)

func (f *valueFiles) dir() string { return f.fs.PathJoin(f.dataDir, valuesDir) }

func (f *valueFiles) path(number uint64) string {
	return f.fs.PathJoin(f.dir(), strings.TrimSuffix(wal.SegmentName(number), wal.SegmentSuffix)+valueSuffix)
}

func (f *valueFiles) logPath(number uint64) string {
	return f.fs.PathJoin(f.logDir, wal.SegmentName(number))
}

// currentPath returns where a file is now, for errors.
func (f *valueFiles) currentPath(number uint64) string {
	if _, err := f.fs.Stat(f.logPath(number)); err == nil {
		return f.logPath(number)
	}
	return f.path(number)
}

func (f *valueFiles) missingFileError(number uint64) error {
	return fmt.Errorf("%w: %s is missing; %s", ErrCorrupt, f.path(number), diskio.CorruptionAdvice)
}

// prepareDirectory creates data/values and the barrier against older releases. Both are durable on return.
func (f *valueFiles) prepareDirectory() error {
	barrier := f.fs.PathJoin(f.dataDir, downgradeBarrierDir)
	for _, dir := range []string{f.dir(), barrier} {
		if err := f.fs.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	if _, err := f.fs.Stat(f.fs.PathJoin(barrier, downgradeBarrierFile)); err != nil {
		if err := writeText(f.fs, barrier, downgradeBarrierFile, []byte(downgradeBarrierText)); err != nil {
			return err
		}
	}
	return errors.Join(diskio.SyncDir(f.fs, barrier), diskio.SyncDir(f.fs, f.dataDir))
}

// adoptSegment makes a value file of a segment that the log has dropped. It makes the new name durable before it
// removes the old one. So the file has a name at every moment, whatever the file system does.
func (f *valueFiles) adoptSegment(number uint64) error {
	old, name := f.logPath(number), f.path(number)
	if err := f.fs.Remove(name); err != nil && !errors.Is(err, iofs.ErrNotExist) { // left by an interrupted attempt
		return err
	}
	// The log may have a disk of its own, and some file systems have no links. Their errors for that differ.
	if f.fs.Link(old, name) != nil {
		if err := vfs.Copy(f.fs, old, name); diskio.IsNotExist(err) && f.isMissing(number) {
			f.onMissing(number)
		} else if err != nil {
			return err
		}
	}
	if err := diskio.SyncDir(f.fs, f.dir()); err != nil {
		return err
	}
	if err := f.fs.Remove(old); !diskio.IsNotExist(err) {
		return err
	}
	return nil
}

// reconcileWithDisk seals the loaded files that are not in the log, and removes the files without a V record. Those were
// being written or removed when the store stopped. It records missing files for a repair.
func (f *valueFiles) reconcileWithDisk(inLog []uint64) error {
	for _, file := range f.inState(fileGrowing) {
		if slices.Contains(inLog, file.number) {
			continue
		}
		info, err := f.fs.Stat(f.path(file.number))
		if errors.Is(err, iofs.ErrNotExist) {
			f.seal(file.number, 0)
			f.onMissing(file.number)
			continue
		}
		if err != nil {
			return fmt.Errorf("store: %w", err)
		}
		f.seal(file.number, info.Size())
	}
	names, err := f.fs.List(f.dir())
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return fmt.Errorf("store: %w", err)
	}
	for _, name := range names {
		digits, ok := strings.CutSuffix(name, valueSuffix)
		if number, numbered := wal.SegmentNumber(digits + wal.SegmentSuffix); !ok || !numbered || f.has(number) {
			continue
		}
		if err := f.fs.Remove(f.fs.PathJoin(f.dir(), name)); err != nil {
			return fmt.Errorf("store: %w", err)
		}
	}
	return nil
}

// loadValueFiles reads the V and S records. It must be called before the log is replayed.
func (d *diskStore) loadValueFiles() error {
	marked, err := readFileRecords(d.db)
	if err != nil {
		return err
	}
	for _, number := range marked {
		d.valueFiles.add(number)
		d.log.ReserveFileNumber(number)
	}
	return d.valueSizes.load(d.db)
}

// adoptSegmentValues takes over a segment with values that the log has dropped.
func (d *diskStore) adoptSegmentValues(number uint64, size int64) error {
	if err := errors.Join(d.valueFiles.adoptSegment(number), d.valueFiles.invalidateHandle(number)); err != nil {
		return fmt.Errorf("store: make a value file of %s: %w", d.valueFiles.logPath(number), err)
	}
	d.valueFiles.seal(number, size)
	d.collector.wake()
	return nil
}

// discardValueFile removes an unregistered file, or lets the log recycle it. Without that, a few large values among
// many small ones would leave no segment to recycle.
func (d *diskStore) discardValueFile(file *valueFile) error {
	switch {
	case d.valueFiles.isMissing(file.number):
		return nil
	case file.damaged.Load() || d.space.isLowOrUnknown():
		return d.options.FS.Remove(d.valueFiles.path(file.number))
	}
	return d.log.Recycle(d.valueFiles.path(file.number), file.size)
}
