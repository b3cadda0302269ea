package coordinator

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/internal/consensus"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// restoredIndexShift: restored coordinators continue at the log index 4096 times the Unix time in seconds, if that
	// is above the index of the backup. The versions of partition maps and the ids of events and operations follow from
	// the index. So they rise with every restore, even with a second one from the same backup. This fails only if the
	// coordinators have decided more than 4096 entries a second ever since the first restore.
	restoredIndexShift  = 12
	minRestoredIndexGap = 1 << 20 // least distance to the index of the backup, whatever the clock says
)

// RestoreConfig describes the coordinator that Restore or Rebuild creates.
type RestoreConfig struct {
	ID            string // the ID of the coordinator
	DataDir       string // empty, missing, or without any decision
	RaftAdvertise string // "IP:PORT" at which others will reach its raft listener
	Logger        *slog.Logger
}

// Restore creates the data directory of a first coordinator from a backup, without starting the coordinator. That
// coordinator leads alone until others are added. Before it decides anything, it requests the records of the nodes.
// Then it gives every partition an epoch with a restore count that was never used. It also takes over tokens that were
// created or revoked after the backup, as far as the nodes know them.
func Restore(cfg RestoreConfig, backup io.Reader) (*kringv1.BackupHeader, error) {
	header, b, err := ReadBackup(backup)
	if err != nil {
		return nil, err
	}
	_, s, err := decodeBackup(b)
	if err != nil {
		return nil, err
	}
	if !s.Table.Formed() {
		return nil, errors.New("coordinator: the cluster had not formed when the backup was taken: there is nothing to restore, begin a new one")
	}
	if err := cfg.checkEmpty(); err != nil {
		return nil, err
	}
	return header, cfg.writeDataDir(s, header.GetAppliedIndex(), header.GetTerm(), nil)
}

// BackupTokens returns the list of tokens in a backup; nil: no token had been made.
func BackupTokens(backup []byte) (*kringv1.AccessList, error) {
	_, s, err := decodeBackup(backup)
	if err != nil {
		return nil, err
	}
	return s.Access, nil
}

// checkEmpty returns an error if the data directory contains anything. It accepts the files of a coordinator that has
// only waited for a cluster: a supervisor starts one on every empty volume.
func (cfg RestoreConfig) checkEmpty() error {
	found, err := consensus.ReadIdentity(cfg.DataDir)
	if err == nil && found.ID == cfg.ID && found.Format != 0 && found.Cluster == "" {
		d, err := consensus.OpenDisk(cfg.DataDir, cfg.ID, slog.New(slog.DiscardHandler), nil)
		if err != nil {
			return err
		}
		if err := d.Close(); err != nil || d.Fresh() {
			return err
		}
	}
	entries, err := os.ReadDir(cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("coordinator: data directory: %w", err)
	}
	for _, e := range entries {
		if e.Name() != "lost+found" { // exists in the root of a mounted file system
			return fmt.Errorf("coordinator: %s is not empty, there is %s in it: give an empty directory, or one that is not there yet", cfg.DataDir,
				e.Name())
		}
	}
	return nil
}

// writeDataDir creates the data directory. without lists the nodes that are accepted as missing.
func (cfg RestoreConfig) writeDataDir(s *state.State, index, term uint64, without []string) (err error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if _, leaves := s.Leaving[cfg.ID]; leaves {
		return fmt.Errorf("coordinator: %s was removed from these coordinators before: choose another id", cfg.ID)
	}
	restores := maxRestoreCount(s.Table)
	if restores == math.MaxUint16 {
		return fmt.Errorf("coordinator: the restore count of epochs is at its end, %d", restores)
	}
	s.Restored = &kringv1.CoordinatorSnapshot_Restored{Restores: uint32(restores) + 1, AcceptedMissing: without}
	d, err := consensus.OpenDisk(cfg.DataDir, cfg.ID, cfg.Logger, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	index = max(index+minRestoredIndexGap, uint64(time.Now().Unix())<<restoredIndexShift)
	if err := d.WriteFirstSnapshot(snapshot{s}, index, term+1, raft.Server{
		Suffrage: raft.Voter, ID: raft.ServerID(cfg.ID), Address: raft.ServerAddress(cfg.RaftAdvertise),
	}); err != nil {
		return err
	}
	return d.MarkCaughtUp() // the disk holds all known decisions
}

func maxRestoreCount(t *ring.Table) uint16 {
	highest := uint16(0)
	for i := range t.Partitions {
		highest = max(highest, t.Partitions[i].Epoch.Restores())
	}
	return highest
}
