package consensus

import (
	"errors"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"
)

// DiskFault simulates a failing disk in tests and fault runs. The coordinator calls it with the name of an operation
// before every operation on its log and its snapshots. An error that it returns is the error of the disk. Until it
// returns, the disk hangs.
type DiskFault func(operation string) error

func openSnapshots(dir string, logger *slog.Logger, fault DiskFault) (raft.SnapshotStore, error) {
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, retainedSnapshots, newRaftLogger(logger))
	if err != nil || fault == nil {
		return store, err
	}
	return faultySnapshots{store, fault}, nil
}

// faultySnapshots are snapshots on a disk that may fail.
type faultySnapshots struct {
	raft.SnapshotStore
	fault DiskFault
}

func (s faultySnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configured uint64,
	t raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.fault("create"); err != nil {
		return nil, err
	}
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configured, t)
	if err != nil {
		return nil, err
	}
	return faultySink{sink, s.fault}, nil
}

func (s faultySnapshots) List() ([]*raft.SnapshotMeta, error) {
	if err := s.fault("list"); err != nil {
		return nil, err
	}
	return s.SnapshotStore.List()
}

func (s faultySnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.fault("open"); err != nil {
		return nil, nil, err
	}
	return s.SnapshotStore.Open(id)
}

// faultySink is a snapshot that is being written.
type faultySink struct {
	raft.SnapshotSink
	fault DiskFault
}

func (s faultySink) Write(p []byte) (int, error) {
	if err := s.fault("write"); err != nil {
		return 0, err
	}
	return s.SnapshotSink.Write(p)
}

// Close syncs the snapshot.
func (s faultySink) Close() error {
	if err := s.fault("sync"); err != nil {
		return errors.Join(err, s.SnapshotSink.Cancel())
	}
	return s.SnapshotSink.Close()
}
