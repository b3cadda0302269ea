package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func TestBackupNotes(t *testing.T) {
	s := statetest.Formed(t)
	note := func(req *kringv1.NoteBackupRequest) error {
		return s.Apply(&kringv1.CoordinatorCommand{UnixMillis: 1000, Command: &kringv1.CoordinatorCommand_NoteBackup{NoteBackup: req}})
	}
	for _, c := range [][2]int64{{500, 500}, {400, 500}, {9000, 1000}} {
		require.NoError(t, note(&kringv1.NoteBackupRequest{BackupUnixMillis: c[0]}))
		require.NoError(t, note(&kringv1.NoteBackupRequest{StreamUnixMillis: c[0]}))
		require.Equal(t, c[1], s.State.Backups.GetNewestUnixMillis())
		require.Equal(t, c[1], s.State.Backups.GetStreamUnixMillis())
	}
	for i := range byte(128) {
		require.NoError(t, note(&kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{ToPrefix: []byte{i / 2}}}))
	}
	statetest.Refused(t, kverr.BadRequest, note(&kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{}}))
	require.NoError(t, note(&kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{ToPrefix: []byte{3}}, Forget: true}))
	s.ThroughSnapshot()
	require.Len(t, s.State.Clone().Backups.GetRestores(), 63)
	require.EqualValues(t, 1000, s.State.Backups.GetStreamUnixMillis())
	require.NoError(t, note(&kringv1.NoteBackupRequest{ForgetStream: true}))
	require.Zero(t, s.State.Backups.GetStreamUnixMillis())
}

func TestRaiseVersions(t *testing.T) {
	s := statetest.Formed(t)
	raise := func(at ...*kringv1.BackupPosition) error {
		return s.Apply(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_RaiseVersions{
			RaiseVersions: &kringv1.RaiseVersionsRequest{Above: 50, Partitions: at},
		}})
	}
	before := s.State.Table.Partitions[0]
	at := &kringv1.BackupPosition{Epoch: uint64(before.Epoch), Seq: 70}
	statetest.Refused(t, kverr.BadRequest, raise(at, at))
	statetest.Refused(t, kverr.BadRequest, raise(&kringv1.BackupPosition{Partition: ring.MaxPartitions}))
	for range 2 { // a repeat changes nothing
		require.NoError(t, raise(at))
		p := s.State.Table.Partitions[0]
		require.EqualValues(t, 70+ring.OverrideGap, p.SeqFloor)
		require.Equal(t, []ring.Replica{before.Primary}, p.InSync)
		require.Len(t, p.Joining, len(before.InSync)-1)
	}
}
