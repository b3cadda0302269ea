package store

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	valuesDir   = "values"
	valueSuffix = ".val"

	// A release without value files would recycle log segments that pointers refer to. Before it changes anything, it
	// removes all names with tablePrefix. It cannot remove a directory that is not empty, so it stops with this name in
	// its error.
	barrierDir  = tablePrefix + "do-not-remove-this-data-needs-a-newer-release"
	barrierFile = "README"
	barrierText = "This directory keeps older releases of Kring from opening the data, because they would destroy it. Do not remove it.\n"
)

func (f *valueFiles) dir() string { return f.fs.PathJoin(f.dataDir, valuesDir) }

func (f *valueFiles) name(number uint64) string {
	return f.fs.PathJoin(f.dir(), strings.TrimSuffix(segmentName(number), segmentSuffix)+valueSuffix)
}

func (f *valueFiles) logName(number uint64) string {
	return f.fs.PathJoin(f.logDir, segmentName(number))
}

// presentName returns where a file is now, for errors.
func (f *valueFiles) presentName(number uint64) string {
	if _, err := f.fs.Stat(f.logName(number)); err == nil {
		return f.logName(number)
	}
	return f.name(number)
}

func (f *valueFiles) missing(number uint64) error {
	return fmt.Errorf("%w: %s is missing; %s", ErrCorrupt, f.name(number), corruptAdvice)
}

// prepareDirectory creates data/values and the barrier against older releases. Both are durable on return.
func (f *valueFiles) prepareDirectory() error {
	barrier := f.fs.PathJoin(f.dataDir, barrierDir)
	for _, dir := range []string{f.dir(), barrier} {
		if err := f.fs.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if _, err := f.fs.Stat(f.fs.PathJoin(barrier, barrierFile)); err != nil {
		if err := writeText(f.fs, barrier, barrierFile, []byte(barrierText)); err != nil {
			return err
		}
	}
	return errors.Join(syncDir(f.fs, barrier), syncDir(f.fs, f.dataDir))
}

// adopt makes a value file of a segment that the log has dropped. The new name is durable on return, and the log then
// removes the old one. So the file has a name at every moment, whatever the file system does.
func (f *valueFiles) adopt(seg *segment) error {
	name := f.name(seg.number)
	if err := f.fs.Remove(name); err != nil && !errors.Is(err, iofs.ErrNotExist) { // left by an interrupted attempt
		return err
	}
	// The log may have a disk of its own, and some file systems have no links. Their errors for that differ.
	if f.fs.Link(seg.name, name) != nil {
		if err := vfs.Copy(f.fs, seg.name, name); isGone(err) && f.isMissing(seg.number) {
			f.onMissing(seg.number)
		} else if err != nil {
			return err
		}
	}
	return syncDir(f.fs, f.dir())
}

// sealFound seals the loaded files that are not in the log, and removes the files without a V record. Those were
// being written or removed when the store stopped. It notes missing files for a repair.
func (f *valueFiles) sealFound(inLog []uint64) error {
	for _, file := range f.inState(fileGrowing) {
		if slices.Contains(inLog, file.number) {
			continue
		}
		info, err := f.fs.Stat(f.name(file.number))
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
		if number, numbered := segmentNumber(digits + segmentSuffix); !ok || !numbered || f.has(number) {
			continue
		}
		if err := f.fs.Remove(f.fs.PathJoin(f.dir(), name)); err != nil {
			return fmt.Errorf("store: %w", err)
		}
	}
	return nil
}

// loadValueFiles reads the V and S records. It must be called before the log is replayed.
func (d *disk) loadValueFiles() error {
	marked, err := markedFiles(d.db)
	if err != nil {
		return err
	}
	for _, number := range marked {
		d.files.add(number)
		d.log.number = max(d.log.number, number)
	}
	return d.sizes.load(d.db)
}

// keepValues takes over a segment with values that the log drops.
func (d *disk) keepValues(seg *segment) error {
	err := d.files.adopt(seg)
	if err == nil {
		err = d.log.files.remove(seg)
	} else {
		err = errors.Join(err, seg.file.Close())
	}
	if err = errors.Join(err, d.files.reopen(seg.number)); err != nil {
		return fmt.Errorf("store: make a value file of %s: %w", seg.name, err)
	}
	d.files.seal(seg.number, seg.size)
	d.collector.wake()
	return nil
}

// discardValueFile removes a forgotten file, or lets the log recycle it. Without that, a few large values among many
// small ones would leave no segment to recycle.
func (d *disk) discardValueFile(file *valueFile) error {
	seg := &segment{number: file.number, name: d.files.name(file.number), size: file.size}
	if d.files.isMissing(file.number) {
		return nil
	}
	if seg.size != d.options.SegmentBytes || file.damaged.Load() || d.space.scarce() || !d.log.wantsSpare() {
		return d.options.FS.Remove(seg.name)
	}
	var err error
	if seg.file, err = d.options.FS.OpenReadWrite(seg.name, categoryLog); err != nil {
		return err
	}
	spare, err := d.log.files.recycle(seg, d.log.nextNumber())
	if spare == nil { // the rename has failed, as it does if the log has a disk of its own
		return d.log.files.remove(seg)
	}
	if err != nil {
		return errors.Join(err, seg.file.Close())
	}
	d.log.mu.Lock()
	unwanted := d.log.keepSpare(spare)
	d.log.mu.Unlock()
	if unwanted {
		return d.log.files.remove(spare)
	}
	return nil
}

func (l *log) wantsSpare() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.spare) < maxSpare
}
