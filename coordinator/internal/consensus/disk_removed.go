package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

const removedFile = "REMOVED" // exists once the coordinator was removed

// RemovedError returns the error with which a removed coordinator stops.
func (d *Disk) RemovedError() error {
	return fmt.Errorf("coordinator: %s was removed from the cluster's coordinators, and its directory %s cannot be used again: stop it and "+
		"delete the directory; to run a coordinator here again, start one with a new --id and an empty directory, and add it", d.identity.ID, d.dir)
}

// MarkRemoved marks the directory. OpenDisk refuses it from then on.
func (d *Disk) MarkRemoved() error {
	if err := writeSynced(filepath.Join(d.dir, removedFile), nil); err != nil {
		return fmt.Errorf("coordinator: data directory: %w", err)
	}
	return syncDirectory(d.dir)
}

func (d *Disk) checkRemoved() error {
	_, err := os.Stat(filepath.Join(d.dir, removedFile))
	switch {
	case err == nil:
		return d.RemovedError()
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("coordinator: data directory: %w", err)
	}
	return nil
}
