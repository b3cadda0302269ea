package store

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"math/rand/v2"
	"strconv"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// Replaced describes a store that was replaced by another one.
type Replaced struct {
	Old       Identity // zero if it could not be read
	Reason    string
	Directory string // where its files are now; an operator may delete it
}

// Accept asks the cluster to accept an empty store in place of a damaged one. id.Boot and start belong to a start
// (Store.Starts) that never happens; the store's own starts follow it. An error means that the cluster has not agreed,
// and no file is moved.
type Accept func(id Identity, start uint64) error

// Replace opens a new, empty store in place of the quarantined one in dir. It has the same node and cluster, but
// another store id. accept must agree before any file is moved. Replace returns and logs what it has replaced. If it
// fails halfway, another call continues.
func Replace(dir string, options Options, accept Accept) (Store, *Replaced, error) {
	o := options.withDefaults()
	replaced, err := replace(dir, o, accept)
	if err != nil {
		return nil, nil, fmt.Errorf("store: replace %s: %w", dir, err)
	}
	s, err := New(dir, options)
	if err != nil {
		return nil, replaced, err
	}
	o.Logger.Error("the data directory was damaged: its files were moved aside and an empty store takes their place, "+
		"to be filled from the other copies; keep what was moved until all copies are in sync",
		"directory", dir, "moved_to", replaced.Directory, "reason", replaced.Reason,
		"old_store", replaced.Old.Store, "new_store", s.Identity().Store)
	return s, replaced, nil
}

// replace does the remaining steps for a marked directory, except for opening the new store.
func replace(dir string, o Options, accept Accept) (_ *Replaced, err error) {
	lock, err := lockDir(o.FS, dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	q, found, err := readQuarantine(o.FS, dir)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, errors.New("it is not marked as damaged")
	}
	if err := replaceFiles(dir, o, q, accept); err != nil {
		return nil, err
	}
	if err := errors.Join(o.FS.Remove(o.FS.PathJoin(dir, quarantineFile)), diskio.SyncDir(o.FS, dir)); err != nil {
		return nil, err
	}
	if err := pruneQuarantined(o, dir); err != nil { // old directories only take space
		o.Logger.Warn("what was moved aside earlier could not be deleted", "directory", dir, "error", err)
	}
	return &Replaced{Old: q.oldIdentity, Reason: q.reason, Directory: o.FS.PathJoin(dir, q.targetDir)}, nil
}

// replaceFiles has the cluster accept another store, moves the old files and writes the new identity. Each attempt uses
// a new store id, so no id has to be remembered. The store of an interrupted attempt is empty, and the cluster lets the
// next one replace it.
func replaceFiles(dir string, o Options, q quarantineMarker, accept Accept) error {
	present, found, err := readIdentity(o.FS, dir)
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return err
	}
	next := Identity{ClusterID: q.oldIdentity.ClusterID, Node: q.oldIdentity.Node, Store: newStoreID(), Boot: 1}
	switch {
	case next.Node == "":
		next.Node = o.Node
	case o.Node != "" && o.Node != next.Node:
		return fmt.Errorf("%w: %s belongs to node %q, not %q", ErrForeign, dir, next.Node, o.Node)
	}
	// Make the marker durable before accept. After that, the cluster refuses the old store permanently. If the marker
	// were lost, the node would start with the old store.
	if err := writeText(o.FS, dir, quarantineFile, encodeQuarantine(q)); err != nil {
		return err
	}
	first := startIDs{current: rand.Uint64() | 1}
	if err := accept(next, first.current); err != nil {
		return err
	}
	if moved := found && present.Boot == 0 && present.Store != q.oldIdentity.Store; !moved {
		if err := moveToQuarantine(o.FS, dir, q.targetDir); err != nil {
			return err
		}
	}
	next.Boot = 0
	if err := writeIdentity(o.FS, dir, next); err != nil {
		return err
	}
	return writeText(o.FS, dir, startsFile, first.encode())
}

// moveToQuarantine moves the store's files from dir into its subdirectory into. It skips those that are already moved.
func moveToQuarantine(fs vfs.FS, dir, into string) error {
	target := fs.PathJoin(dir, into)
	if err := fs.MkdirAll(target, 0o700); err != nil {
		return err
	}
	if err := diskio.SyncDir(fs, dir); err != nil {
		return err
	}
	for _, name := range []string{identityFile, startsFile, settingsFile, restoredFile, "log", "data"} {
		err := fs.Rename(fs.PathJoin(dir, name), fs.PathJoin(target, name))
		if err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
	}
	// Sync the new place first and then the old one. So no file is lost, whatever the file system does.
	return errors.Join(diskio.SyncDir(fs, target), diskio.SyncDir(fs, dir))
}

// pruneQuarantined deletes the quarantine directories except for the oldest and the newest.
func pruneQuarantined(o Options, dir string) error {
	numbers, err := listQuarantined(o.FS, dir)
	if err != nil || len(numbers) <= 2 {
		return err
	}
	for _, n := range numbers[1 : len(numbers)-1] {
		name := o.FS.PathJoin(dir, quarantinePrefix+strconv.Itoa(n))
		if err := o.FS.RemoveAll(name); err != nil {
			return err
		}
		o.Logger.Warn("deleted what was moved aside earlier; the oldest and the newest are kept", "directory", name)
	}
	return nil
}
