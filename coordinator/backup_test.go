package coordinator

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func TestBackupsThatAreNotWhole(t *testing.T) {
	s := state.New()
	s.Table = backedUp()
	s.MemberSince = state.SinceThen(s.Table, s.Table, nil, 1)
	s.PartitionChanged, s.PartitionShort = make([]int64, 2), make([]int64, 2)
	b, err := encodeBackup(&kringv1.BackupHeader{CoordinatorId: "c1", AppliedIndex: 11}, s)
	require.NoError(t, err)
	header, whole, err := ReadBackup(bytes.NewReader(b))
	require.NoError(t, err)
	require.Equal(t, b, whole)
	require.Equal(t, "k", header.GetClusterId())
	require.EqualValues(t, 2, header.GetPartitions())
	_, got, err := decodeBackup(b)
	require.NoError(t, err)
	require.Equal(t, s.Table, got.Table)
	for i := range b {
		bad := bytes.Clone(b)
		bad[i] ^= 4
		_, _, err := ReadBackup(bytes.NewReader(bad))
		require.Error(t, err, "byte %d", i)
		_, _, err = ReadBackup(bytes.NewReader(b[:i]))
		require.Error(t, err, "first %d bytes", i)
	}
	_, _, err = ReadBackup(bytes.NewReader(append(b, 0)))
	require.Error(t, err)
}

// TestBackupFromAFollower checks that every coordinator returns a backup of the leader's state.
func TestBackupFromAFollower(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 3)
		c.allReady()
		for i := range 3 {
			n := newNode(i + 1)
			_, err := n.register(t, c.processes[0])
			require.NoError(t, err)
			n.beat(t, c)
		}
		c.formed()
		l := &lossy{cluster: c}
		for _, p := range c.processes {
			await.Until(t, "a backup of "+p.id, func() bool {
				b, err := l.backupFrom(p)
				if err != nil {
					require.True(t, kverr.Retryable(kverr.CodeOf(kverr.FromGRPC(err))), err) // the leader may change
					return false
				}
				header, s, err := decodeBackup(b)
				require.NoError(t, err)
				require.True(t, s.Table.Formed())
				require.Equal(t, s.Table.Version, header.GetTableVersion())
				return header.GetCoordinatorId() == c.leader().id
			})
		}
	})
}

// TestNoBackupOfWhatHasNotFormed checks that a cluster that has not formed is neither backed up nor restored. After
// such a restore there would be no nodes to ask, and the cluster would form again over their data.
func TestNoBackupOfWhatHasNotFormed(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 3)
		c.allReady()
		stream, err := c.leader().coordinatorsClient().Backup(timeout(t), &kringv1.BackupRequest{})
		require.NoError(t, err)
		_, err = stream.Recv()
		require.Equal(t, kverr.Conflict, kverr.CodeOf(kverr.FromGRPC(err)))
		b, err := encodeBackup(&kringv1.BackupHeader{}, state.New())
		require.NoError(t, err)
		config := RestoreConfig{ID: "c7", DataDir: filepath.Join(t.TempDir(), "c7"), RaftAdvertise: "127.0.0.1:1"}
		_, err = Restore(config, bytes.NewReader(b))
		require.ErrorContains(t, err, "had not formed")
		require.NoDirExists(t, config.DataDir)
	})
}
