package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/role/restoring"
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

func TestRestoreKeepsItsRangeClosedUntilItsNoteIsRemoved(t *testing.T) {
	s := statetest.Formed(t)
	note := func(prefix string, req *kringv1.NoteBackupRequest) ring.Fence {
		req.Restore = &kringv1.RestoreNote{ToPrefix: []byte(prefix)}
		s.Must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteBackup{NoteBackup: req}})
		return s.State.Table.Settings.Fence
	}
	require.Zero(t, note("merged/", &kringv1.NoteBackupRequest{}))
	closed := note("a/", &kringv1.NoteBackupRequest{CloseRange: true})
	require.True(t, restoring.ClosesKey(closed, []byte("a/1")))
	require.Equal(t, closed, note("a/", &kringv1.NoteBackupRequest{}), "a report of progress")
	require.True(t, s.State.Backups.GetRestores()[1].GetClosed())

	closing := &kringv1.Fence{Mode: kringv1.Fence_MODE_CLOSING}
	readOnly := &kringv1.ChangeFenceRequest{Number: closed.Number, Next: closing}
	s.Must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangeFence{ChangeFence: readOnly}})
	s.ThroughSnapshot()
	require.Equal(t, closed.Restoring, s.State.Table.Settings.Fence.Restoring)

	open := note("a/", &kringv1.NoteBackupRequest{Forget: true})
	require.Equal(t, ring.Fence{Number: open.Number, Mode: ring.FenceClosing}, open)
	require.Greater(t, open.Number, closed.Number)
}

func TestOnlyItsOwnerChangesTheRangeOfARestore(t *testing.T) {
	s := statetest.Formed(t)
	fence := func() ring.Fence { return s.State.Table.Settings.Fence }
	note := func(prefix string, number uint64, req *kringv1.NoteBackupRequest) error {
		req.Restore = &kringv1.RestoreNote{ToPrefix: []byte(prefix), Fence: number}
		return s.Apply(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteBackup{NoteBackup: req}})
	}
	claim := func(prefix string, after uint64) error {
		return note(prefix, 0, &kringv1.NoteBackupRequest{Claim: &after, CloseRange: true})
	}
	require.NoError(t, claim("a/", 0))
	first := fence()
	require.NoError(t, claim("a/", 0))
	require.Equal(t, first, fence(), "a repeated or late claim")
	statetest.Refused(t, kverr.Conflict, claim("", first.Number))
	statetest.Refused(t, kverr.Conflict, note("a/1", 0, &kringv1.NoteBackupRequest{}))

	require.NoError(t, claim("a/", first.Number))
	second := fence()
	s.ThroughSnapshot()
	require.False(t, restoring.IsOwner(fence(), first.Number))
	for _, number := range []uint64{0, first.Number} { // a command of 0.14.0 names none
		for _, forget := range []bool{false, true} {
			statetest.Refused(t, kverr.Conflict, note("a/", number, &kringv1.NoteBackupRequest{Forget: forget}))
		}
	}
	require.NoError(t, claim("b/", second.Number))
	require.True(t, restoring.IsOwner(fence(), second.Number), "beside another range")
	for range 2 {
		require.NoError(t, note("a/", second.Number, &kringv1.NoteBackupRequest{Forget: true}))
	}
	require.False(t, restoring.ClosesKey(fence(), []byte("a/1")))
	statetest.Refused(t, kverr.Conflict, note("a/", second.Number, &kringv1.NoteBackupRequest{}))
}

// The applier of an earlier release lists the keys before its load, and would wait forever for closed ones.
func TestOnlyItsApplierClosesANewStandby(t *testing.T) {
	for _, requested := range []bool{false, true} {
		s := statetest.Formed(t)
		s.State.Table.Settings.Level = ring.NewestLevel
		change := func(mode kringv1.Fence_Mode, loading bool) bool {
			req := &kringv1.ChangeFenceRequest{
				Number: s.State.Table.Settings.Fence.Number, Next: &kringv1.Fence{Mode: mode, Loading: loading},
			}
			s.Must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangeFence{ChangeFence: req}})
			return s.State.Table.Settings.Fence.Loading
		}
		require.False(t, change(kringv1.Fence_MODE_CLOSING, true))
		require.False(t, change(kringv1.Fence_MODE_READ_ONLY, true))
		require.Equal(t, requested, change(kringv1.Fence_MODE_STANDBY, requested))
		require.Equal(t, requested, change(kringv1.Fence_MODE_STANDBY, !requested), "an applier takes over")
	}
}

func TestEachContinuousBackupHasItsNote(t *testing.T) {
	s := statetest.Formed(t)
	note := func(name, id string, saved int64) error {
		req := &kringv1.NoteBackupRequest{StreamUnixMillis: saved, ForgetStream: saved == 0}
		if name != "" {
			req.StreamTarget = &kringv1.StreamTarget{Name: name, Id: id}
		}
		return s.Apply(&kringv1.CoordinatorCommand{UnixMillis: 1000, Command: &kringv1.CoordinatorCommand_NoteBackup{NoteBackup: req}})
	}
	for i, c := range []struct {
		name, id      string
		saved, oldest int64 // saved 0: retire it
		notes         int
	}{
		{"", "", 10, 10, 0},      // the state of older releases
		{"near", "1", 20, 20, 1}, // the same continuous backup after its upgrade
		{"far", "2", 30, 20, 2},
		{"near", "1", 40, 30, 2},
		{"near", "3", 50, 30, 3}, // the same path on another machine
		{"", "", 60, 30, 4},      // an older release beside them
		{"near", "3", 70, 30, 4},
		{"", "", 0, 30, 3},
		{"far", "", 0, 40, 2},
		{"", "", 0, 0, 0},
	} {
		require.NoError(t, note(c.name, c.id, c.saved))
		s.ThroughSnapshot()
		require.Equal(t, c.oldest, s.State.Backups.GetStreamUnixMillis(), i)
		require.Len(t, s.State.Backups.GetStreams(), c.notes, i)
	}
	for i := range 16 {
		require.NoError(t, note(string(rune('a'+i)), "", 1))
	}
	statetest.Refused(t, kverr.BadRequest, note("z", "", 1))
	require.NoError(t, note("a", "", 0))
	require.NoError(t, note("z", "", 1))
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
