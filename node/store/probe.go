package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/wal"
)

const probeBytes = 4 << 10

// Probe makes one synced write that changes nothing, so that the caller can time an idle disk. Like the log, it overwrites space
// that is already allocated: the zeros of the reserve. done is false if there is no reserve.
func (d *diskStore) Probe() (done bool, err error) {
	if err := d.rlockIfOpen(); err != nil {
		return false, err
	}
	defer d.closeMu.RUnlock()
	f, err := d.ballast.open()
	if f == nil {
		return false, err
	}
	if _, err = f.WriteAt(make([]byte, probeBytes), 0); err == nil {
		err = f.SyncData()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return false, fmt.Errorf("store: probe of the disk: %w", err)
	}
	return true, nil
}

// open opens the file for writing. It returns nil if there is none.
func (b *ballast) open() (vfs.File, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, err := b.fs.Stat(b.path()); err != nil {
		return nil, nil // a store works without a reserve
	}
	return b.fs.OpenReadWrite(b.path(), wal.Category)
}
