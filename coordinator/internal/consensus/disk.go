package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/internal/durable"
)

const (
	identityFile      = "coordinator.json"
	catchingUpFile    = "NEW" // exists while catchingUp is set
	identityFormat    = 1
	retainedSnapshots = 2
	directoryMode     = 0o700
	fileMode          = 0o600
	firstTerm         = 1
	currentTermKey    = "CurrentTerm" // the key that hashicorp/raft uses in the stable store
)

// Disk is a coordinator's data directory, locked against a second process.
type Disk struct {
	lock       io.Closer
	log        *diskLog
	snapshots  raft.SnapshotStore
	dir        string
	fresh      bool // it holds no log entry and no snapshot
	catchingUp bool // it was fresh and has not caught up since; see voteFilter
	identity   Identity
}

// Identity names the owner of a data directory. Older releases write only Format and ID, and ignore the rest.
type Identity struct {
	Format  int    `json:"format"`
	ID      string `json:"id"`
	Cluster string `json:"cluster,omitempty"` // ID of the cluster; empty: unknown
}

// OpenDisk opens or creates the data directory of coordinator id. An earlier run may have ended at any moment and left
// it incomplete. fault may be nil.
func OpenDisk(dir, id string, logger *slog.Logger, fault DiskFault) (d *Disk, err error) {
	if err := os.MkdirAll(dir, directoryMode); err != nil {
		return nil, fmt.Errorf("coordinator: data directory: %w", err)
	}
	if err := datadir.CheckDir(datadir.Coordinator, dir); err != nil {
		return nil, fmt.Errorf("coordinator: %w", err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "log"), directoryMode); err != nil {
		return nil, fmt.Errorf("coordinator: data directory: %w", err)
	}
	d = &Disk{dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Close())
		}
	}()
	if d.lock, err = datadir.Lock(dir, true); err != nil {
		return d, fmt.Errorf("coordinator: data directory: %w", err)
	}
	if d.identity, err = checkIdentity(dir, id); err != nil {
		return d, err
	}
	datadir.MakePrivate(dir, logger)
	if err := d.checkRemoved(); err != nil {
		return d, err
	}
	if d.log, err = openDiskLog(dir, logger, fault); err != nil {
		return d, fmt.Errorf("coordinator: log in %s: %w", dir, err)
	}
	if err := checkWritable(dir); err != nil {
		return d, fmt.Errorf("coordinator: data directory: %w", err)
	}
	if d.snapshots, err = openSnapshots(dir, logger, fault); err != nil {
		return d, fmt.Errorf("coordinator: snapshots in %s: %w", dir, err)
	}
	if err := d.detectFresh(); err != nil {
		return d, err
	}
	// Raft reads the log too, but panics at the first entry that it cannot read.
	if err := d.ReadLog(func(*raft.Log) {}); err != nil {
		return d, err
	}
	return d, d.initCatchingUp()
}

// Dir returns the path of the directory.
func (d *Disk) Dir() string { return d.dir }

// Fresh reports whether the directory had no log entry and no snapshot when it was opened.
func (d *Disk) Fresh() bool { return d.fresh }

// CatchingUp reports whether the directory may have lacked decisions when it was opened: it was fresh at this start or an
// earlier one, and MarkCaughtUp was not called since.
func (d *Disk) CatchingUp() bool { return d.catchingUp }

// Cluster returns the ID of the cluster that the directory belongs to, or an empty string.
func (d *Disk) Cluster() string { return d.identity.Cluster }

// ReadLog calls visit for every entry of the log, in order.
func (d *Disk) ReadLog(visit func(*raft.Log)) error {
	first, err := d.log.FirstIndex()
	if err != nil {
		return fmt.Errorf("coordinator: log: %w", err)
	}
	last, err := d.log.LastIndex()
	if err != nil {
		return fmt.Errorf("coordinator: log: %w", err)
	}
	if last == 0 {
		return nil
	}
	for i := first; i <= last; i++ {
		var entry raft.Log
		if err := d.log.GetLog(i, &entry); err != nil {
			return fmt.Errorf("coordinator: the log in %s is damaged: entry %d of %d to %d: %w; while most other coordinators "+
				"run, move the directory away and start this one again: it gets everything from them", d.dir, i, first, last, err)
		}
		visit(&entry)
	}
	return nil
}

// checkWritable creates a file and removes it. Raft's snapshot store does this too, but hides the error of the disk.
func checkWritable(dir string) error {
	path := filepath.Join(dir, "probe.tmp")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, fileMode)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(path))
}

// ReadIdentity returns the zero Identity if dir has none.
func ReadIdentity(dir string) (found Identity, err error) {
	path := filepath.Join(dir, identityFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, nil
	}
	if err != nil {
		return Identity{}, fmt.Errorf("coordinator: data directory: %w", err)
	}
	if err := json.Unmarshal(b, &found); err != nil {
		return Identity{}, fmt.Errorf("coordinator: %s: %w", path, err)
	}
	if found.Format != identityFormat {
		return Identity{}, fmt.Errorf("coordinator: %s has format %d, this release knows %d", path, found.Format, identityFormat)
	}
	return found, nil
}

func checkIdentity(dir, id string) (Identity, error) {
	found, err := ReadIdentity(dir)
	switch {
	case err != nil:
		return Identity{}, err
	case found.Format == 0:
		found = Identity{Format: identityFormat, ID: id}
		return found, writeIdentity(dir, found)
	case found.ID != id:
		return Identity{}, fmt.Errorf("coordinator: %s is the data directory of coordinator %q: start it with that id, or %q with its own "+
			"directory", dir, found.ID, id)
	}
	return found, nil
}

// SetCluster saves the ID of the cluster, once it is known.
func (d *Disk) SetCluster(id string) error {
	if d.identity.Cluster == id {
		return nil
	}
	next := d.identity
	next.Cluster = id
	if err := writeIdentity(d.dir, next); err != nil {
		return err
	}
	d.identity.Cluster = id // other goroutines read the remaining fields
	return nil
}

func writeIdentity(dir string, next Identity) error {
	path := filepath.Join(dir, identityFile)
	b, err := json.Marshal(next)
	if err != nil {
		return fmt.Errorf("coordinator: identity: %w", err)
	}
	if err := durable.WriteFile(path, append(b, '\n'), fileMode); err != nil {
		return fmt.Errorf("coordinator: identity: %w", err)
	}
	return nil
}

// syncDirectory fails on a file system that cannot sync directories, because the log is not safe there.
func syncDirectory(dir string) error {
	parent, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("coordinator: data directory: %w", err)
	}
	return errors.Join(parent.Sync(), parent.Close())
}

func writeSynced(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, fileMode)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}

// detectFresh checks whether the disk is fresh. It also repairs a disk whose bootstrap was interrupted.
func (d *Disk) detectFresh() error {
	last, err := d.log.LastIndex()
	if err != nil {
		return fmt.Errorf("coordinator: log: %w", err)
	}
	kept, err := d.snapshots.List()
	if err != nil {
		return fmt.Errorf("coordinator: snapshots: %w", err)
	}
	d.fresh = last == 0 && len(kept) == 0
	if !d.fresh {
		return nil
	}
	term, err := d.log.GetUint64([]byte(currentTermKey))
	if err != nil {
		return fmt.Errorf("coordinator: log: %w", err)
	}
	// A bootstrap writes term 1 and then the first entry. Raft refuses to bootstrap if it finds a term. An election has
	// term 2 or above. So term 1 without an entry means that a bootstrap was interrupted, and no other coordinator
	// knows of it.
	if term == firstTerm {
		if err := d.log.SetUint64([]byte(currentTermKey), 0); err != nil {
			return fmt.Errorf("coordinator: log: %w", err)
		}
	}
	return nil
}

// initCatchingUp sets catchingUp. It marks an empty disk before raft can write to it, so that the mark survives restarts.
func (d *Disk) initCatchingUp() error {
	if d.fresh {
		d.catchingUp = true
		return d.setCatchingUpMarker(true)
	}
	_, err := os.Stat(filepath.Join(d.dir, catchingUpFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("coordinator: data directory: %w", err)
	}
	d.catchingUp = err == nil
	return nil
}

// MarkCaughtUp saves that the directory holds all decisions. After a restart, the coordinator then has its vote at once.
func (d *Disk) MarkCaughtUp() error { return d.setCatchingUpMarker(false) }

// setCatchingUpMarker creates or removes the mark.
func (d *Disk) setCatchingUpMarker(is bool) error {
	path := filepath.Join(d.dir, catchingUpFile)
	var err error
	if is {
		err = writeSynced(path, nil)
	} else if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("coordinator: data directory: %w", err)
	}
	return syncDirectory(d.dir)
}

// WriteFirstSnapshot prepares a fresh directory so that raft starts from a snapshot, with self as the only voter.
func (d *Disk) WriteFirstSnapshot(s raft.FSMSnapshot, index, term uint64, self raft.Server) error {
	if err := d.log.SetUint64([]byte(currentTermKey), term); err != nil {
		return fmt.Errorf("coordinator: log: %w", err)
	}
	_, transport := raft.NewInmemTransport(self.Address) // only to encode addresses
	sink, err := d.snapshots.Create(raft.SnapshotVersionMax, index, term, raft.Configuration{Servers: []raft.Server{self}}, index, transport)
	if err != nil {
		return errors.Join(fmt.Errorf("coordinator: snapshot: %w", err), transport.Close())
	}
	return errors.Join(s.Persist(sink), transport.Close())
}

// Close closes the log and unlocks the directory. After ErrDiskStuck, the directory stays locked until the process ends.
func (d *Disk) Close() error {
	var errs []error
	if d.log != nil {
		err := d.log.close()
		if errors.Is(err, ErrDiskStuck) {
			return fmt.Errorf("coordinator: %s stays locked until this process ends: %w", d.dir, err)
		}
		errs = append(errs, err)
	}
	if d.lock != nil {
		errs = append(errs, d.lock.Close())
	}
	return errors.Join(errs...)
}
