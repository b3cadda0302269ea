package consensus

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestDiskGuardsItsDirectory(t *testing.T) {
	slowtest.Mark(t)
	dir := t.TempDir()
	d, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	require.True(t, d.fresh)
	_, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.ErrorContains(t, err, "in use by another process")
	require.NoError(t, d.Close())
	_, err = OpenDisk(dir, "c2", testLogger("c2"), nil)
	require.ErrorContains(t, err, `data directory of coordinator "c1"`)
	d, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	require.True(t, d.fresh)
	require.NoError(t, d.Close())
}

// TestDiskRepairsAnInterruptedBootstrap: a bootstrap writes the term and then the first entry. After a crash between the two, the
// disk is still fresh.
func TestDiskRepairsAnInterruptedBootstrap(t *testing.T) {
	dir := t.TempDir()
	d, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	require.NoError(t, d.log.SetUint64([]byte(currentTermKey), firstTerm))
	require.NoError(t, d.Close())

	d, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	require.True(t, d.fresh)
	used, err := raft.HasExistingState(d.log, d.log, d.snapshots)
	require.NoError(t, err)
	require.False(t, used, "raft would refuse to bootstrap")
	require.NoError(t, d.log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}))
	require.NoError(t, d.Close())

	d, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	require.False(t, d.fresh)
	require.NoError(t, d.Close())
}

// TestDiskIsReadableAfterEntriesWereReplaced: a coordinator that led without a majority has entries that the others
// replace. Their segment must stay readable. raft-wal 0.4.0 left it without its index, and the coordinator could no
// longer start.
func TestDiskIsReadableAfterEntriesWereReplaced(t *testing.T) {
	dir := t.TempDir()
	d, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	const last, kept = 9, 6
	for i := uint64(1); i <= last; i++ {
		require.NoError(t, d.log.StoreLog(&raft.Log{Index: i, Term: 1, Type: raft.LogNoop}))
	}
	require.NoError(t, d.log.DeleteRange(kept+1, last))
	require.NoError(t, d.Close())

	d, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	for i := uint64(kept + 1); i <= last; i++ {
		require.NoError(t, d.log.StoreLog(&raft.Log{Index: i, Term: 2, Type: raft.LogNoop}))
	}
	require.NoError(t, d.Close())
	d, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	for i := uint64(1); i <= last; i++ {
		var entry raft.Log
		require.NoError(t, d.log.GetLog(i, &entry))
		require.Equal(t, i > kept, entry.Term == 2, "entry %d of term %d", i, entry.Term)
	}
	require.NoError(t, d.Close())
}

func TestDiskReportsADamagedLog(t *testing.T) {
	dir := t.TempDir()
	d, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	const entries, bytes = 8, 1 << 20 // two segments: opening the log does not read a sealed one
	for i := uint64(1); i <= entries; i++ {
		require.NoError(t, d.log.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, bytes)}))
	}
	require.NoError(t, d.Close())
	segments, err := filepath.Glob(filepath.Join(dir, "log", "*.wal"))
	require.NoError(t, err)
	slices.Sort(segments)
	f, err := os.OpenFile(segments[0], os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(make([]byte, 2*bytes), bytes)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	_, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.ErrorContains(t, err, "is damaged")
	require.ErrorContains(t, err, "move the directory away")
}

func TestTheMarkOfAnEmptyDiskStays(t *testing.T) {
	dir := t.TempDir()
	open := func() *Disk {
		d, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
		require.NoError(t, err)
		return d
	}
	d := open()
	require.True(t, d.catchingUp)
	require.NoError(t, d.log.StoreLog(&raft.Log{Index: 1, Term: 1}))
	require.NoError(t, d.Close())
	d = open()
	require.False(t, d.fresh)
	require.True(t, d.catchingUp, "holding something is not holding everything")
	require.NoError(t, d.MarkCaughtUp())
	require.NoError(t, d.MarkCaughtUp(), "twice is once")
	require.NoError(t, d.Close())
	d = open()
	require.False(t, d.catchingUp)
	require.NoError(t, d.Close())
}

func TestForeignDirectoryIsLeftAlone(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"IDENTITY", "STARTS"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	_, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.ErrorIs(t, err, datadir.ErrForeign)
	names, err := datadir.ListNames(dir)
	require.NoError(t, err)
	require.Equal(t, []string{"IDENTITY", "STARTS"}, names)
}
