package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// The coordinators keep notes of the backups and restores of keys. So monitoring needs no access to the backups, and a
// restore can resume on any machine. backup.go is about the coordinators' own state.

const (
	maxTargetIDBytes   = 32
	maxLossReportBytes = 4 << 10
)

func validTargetName(name string) bool {
	isControl := func(r rune) bool { return r < ' ' }
	return name != "" && len(name) <= ring.MaxTargetNameBytes && !strings.ContainsFunc(name, isControl)
}

func (s server) NoteBackup(ctx context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	return runOnLeader(ctx, s.Coordinator, "NoteBackup", req, s.updateBackupNotes, peerClient.NoteBackup)
}

func (s server) RaiseVersions(ctx context.Context, req *kringv1.RaiseVersionsRequest) (*kringv1.RaiseVersionsResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "RaiseVersions", req, s.raiseVersionFloors, peerClient.RaiseVersions)
}

// updateBackupNotes also proposes an empty request, so that the answer has everything that was decided before.
func (c *Coordinator) updateBackupNotes(
	ctx context.Context, req *kringv1.NoteBackupRequest,
) (*kringv1.BackupNotes, error) {
	if r := req.GetRestore(); len(r.GetToPrefix()) > ring.MaxKeyBytes || len(r.GetOptions()) > sha256.Size {
		return nil, kverr.New(kverr.BadRequest, "the prefix or the options of the restore are too long")
	}
	if at := req.GetRestore().GetMomentUnixMillis(); at < 0 || at > time.Now().AddDate(100, 0, 0).UnixMilli() {
		return nil, kverr.New(kverr.BadRequest, "the moment of the restore is out of range")
	}
	if t := req.GetStreamTarget(); t != nil && (!validTargetName(t.GetName()) || len(t.GetId()) > maxTargetIDBytes) {
		return nil, kverr.New(kverr.BadRequest, "the name or the ID of the continuous backup's target is not valid")
	}
	if r := req.GetLosses(); r != nil && (!validTargetName(r.GetTarget()) || proto.Size(r) > maxLossReportBytes) {
		return nil, kverr.New(kverr.BadRequest, "the report of losses is too long, or its target is not valid")
	}
	if req.GetBackupUnixMillis() == 0 {
		req.TargetHash = 0
	}
	if f := c.mapFeed.table().Settings.Fence; f.Closed() && req.GetRestore() != nil && !req.GetForget() {
		return nil, kverr.New(kverr.ReadOnly, f.Reason()) // the restore ends before it raises versions, or counts as unfinished
	}
	req.NewestLevel = levelToRecord(req.GetNewestLevel())
	if err := prepareRestoreNote(ctx, c, req); err != nil {
		return nil, err
	}
	err := c.proposeForBackup("note_backup",
		&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteBackup{NoteBackup: req}})
	if err != nil {
		return nil, err
	}
	notes := cmp.Or(proto.CloneOf(c.fsm.backupNotes()), new(kringv1.BackupNotes))
	settings, _ := c.fsm.settingsAndStandby()
	notes.Fence, notes.Level = settings.Fence.Number, settings.Level
	return notes, nil
}

// prepareRestoreNote checks a request that would claim, close or open a range. Coordinators that were set back must not
// change the fence, because its new number could override a later role that only the nodes know.
func prepareRestoreNote(ctx context.Context, c *Coordinator, req *kringv1.NoteBackupRequest) error {
	settings, r := c.mapFeed.table().Settings, req.GetRestore()
	if r == nil || settings.Level < clusterlevel.RestoreOwners {
		req.Claim, req.KeepClosed = nil, nil
	}
	if r == nil {
		return nil
	}
	r.Inherited, r.Closed, r.Unwritten = false, false, false
	if settings.Level < clusterlevel.RestoreOwners {
		r.Holder, r.Fence = 0, 0
	}
	outside := func(p []byte) bool { return !bytes.HasPrefix(p, r.GetToPrefix()) || len(p) > ring.MaxKeyBytes }
	if kept := req.GetKeepClosed(); len(kept) > restoring.MaxKeptClosed || slices.ContainsFunc(kept, outside) {
		return kverr.Newf(kverr.BadRequest, "only %d parts of the range may stay closed", restoring.MaxKeptClosed)
	}
	old := restoring.Find(settings.Fence.Restoring, string(r.GetToPrefix()))
	releases := req.GetForget() && (!old.Open || old.Owner != 0)
	if req.GetCloseRange() || req.Claim != nil || releases {
		return checkNoRollback(ctx, c)
	}
	return nil
}

func (c *Coordinator) raiseVersionFloors(_ context.Context, req *kringv1.RaiseVersionsRequest) (*kringv1.RaiseVersionsResponse, error) {
	if own := c.fsm.clusterID(); req.GetClusterId() != own {
		return nil, kverr.Newf(kverr.WrongCluster, "the request is for cluster %q, this is cluster %s", req.GetClusterId(), own)
	}
	if len(req.GetPartitions()) > ring.MaxPartitions {
		return nil, kverr.Newf(kverr.BadRequest, "%d partitions, at most %d at once", len(req.GetPartitions()), ring.MaxPartitions)
	}
	return &kringv1.RaiseVersionsResponse{}, c.proposeForBackup("raise_versions",
		&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_RaiseVersions{RaiseVersions: req}})
}

// proposeForBackup proposes a command without the fields that this release does not know.
func (c *Coordinator) proposeForBackup(name string, cmd *kringv1.CoordinatorCommand) error {
	if err := c.checkCanPropose(); err != nil {
		return err
	}
	state.DiscardUnknown(cmd.ProtoReflect())
	_, err := c.proposeIdempotent(name, cmd)
	return err
}

// backupNotes returns the notes, which must not be modified; nil: there are none.
func (m *stateMachine) backupNotes() *kringv1.BackupNotes {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Backups
}

// redactedBackupNotes returns the notes without prefixes and targets, which may be confidential.
func redactedBackupNotes(notes *kringv1.BackupNotes) *kringv1.BackupNotes {
	notes = proto.CloneOf(notes)
	if notes != nil {
		notes.UsedTargets = nil
	}
	for _, r := range notes.GetRestores() {
		r.ToPrefix, r.Options = nil, nil
	}
	return notes
}

func (m *metrics) addBackupMetrics(c *Coordinator) {
	m.addGauge("backup_timestamp_seconds", "The moment of the newest complete backup of the keys; 0: there is none.", func() float64 {
		return float64(c.fsm.backupNotes().GetNewestUnixMillis()) / 1000
	})
	m.addGauge("backup_stream_timestamp_seconds", "The newest moment that all continuous backups have reported as saved; 0: there is none.", func() float64 {
		return float64(c.fsm.backupNotes().GetStreamUnixMillis()) / 1000
	})
	m.addGauge("restore_idle_seconds", "The longest time for which an unfinished restore has reported nothing; 0: there is none.", func() float64 {
		idle := 0.0
		for _, r := range c.fsm.backupNotes().GetRestores() {
			idle = max(idle, time.Since(time.UnixMilli(r.GetNotedUnixMillis())).Seconds())
		}
		return idle
	})
}
