package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

// frozenMeta does not save that a segment is sealed, like a process that dies at that moment.
type frozenMeta struct {
	metadb.BoltMetaDB
	frozen atomic.Bool
}

func (m *frozenMeta) CommitState(s types.PersistentState) error {
	if m.frozen.Load() {
		return errors.New("too late")
	}
	return m.BoltMetaDB.CommitState(s)
}

// cutRotation creates a log whose last segment is sealed, while its meta store says that it is not. It returns the last
// index.
func cutRotation(t *testing.T, dir string) uint64 {
	t.Helper()
	meta := &frozenMeta{}
	log, err := wal.Open(filepath.Join(dir, "log"), wal.WithSegmentSize(64<<10), wal.WithMetaStore(meta),
		wal.WithLogger(newRaftLogger(testLogger("c1"))))
	require.NoError(t, err)
	require.NoError(t, log.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("first")}))
	meta.frozen.Store(true)
	for i := uint64(2); ; i++ {
		err := log.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, 10<<10)})
		if errors.Is(err, wal.ErrSealed) {
			require.NoError(t, log.Close())
			return i - 1
		}
		require.NoError(t, err)
	}
}

func TestDiskCompletesARotation(t *testing.T) {
	for name, tear := range map[string]bool{"the last write is whole": false, "the last write is torn": true} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			d, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
			require.NoError(t, err)
			require.NoError(t, d.Close())
			last := cutRotation(t, dir)
			if tear {
				tearEnd(t, dir)
				last--
			}
			for range 2 { // the log must stay repaired
				d, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
				require.NoError(t, err)
				found, err := d.log.LastIndex()
				require.NoError(t, err)
				require.Equal(t, last, found)
				last++
				require.NoError(t, d.log.StoreLog(&raft.Log{Index: last, Term: 2}))
				var first raft.Log
				require.NoError(t, d.log.GetLog(1, &first))
				require.Equal(t, "first", string(first.Data))
				require.NoError(t, d.Close())
			}
		})
	}
}

// tearEnd destroys the last byte that was written to the newest segment.
func tearEnd(t *testing.T, dir string) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(dir, "log", "*.wal"))
	require.NoError(t, err)
	path := slices.Max(segments)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	end := len(b) - 1
	for b[end] == 0 {
		end--
	}
	b[end] ^= 0xff
	require.NoError(t, os.WriteFile(path, b, fileMode))
}

func TestDiskLogOutlastsErrors(t *testing.T) {
	t.Parallel()
	var failure atomic.Uintptr // the errno of the disk; 0: it works
	fault := func(string) error {
		if errno := failure.Load(); errno != 0 {
			return syscall.Errno(errno)
		}
		return nil
	}
	d, err := OpenDisk(t.TempDir(), "c1", testLogger("c1"), fault)
	require.NoError(t, err)
	d.log.watchdog.timeout = 50 * time.Millisecond
	d.log.enableRetries()
	index := uint64(0)
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO} {
		failure.Store(uintptr(errno))
		stored := make(chan error, 2)
		index++
		go func() { stored <- d.log.StoreLogs([]*raft.Log{{Index: index, Term: 1}}) }()
		go func() { stored <- d.log.SetUint64([]byte(currentTermKey), index) }()
		await.Until(t, "the watchdog notices", func() bool { stuck, _ := d.log.watchdog.stuck(); return stuck })
		require.Empty(t, stored, "raft gets no error")
		failure.Store(0)
		require.NoError(t, <-stored)
		require.NoError(t, <-stored)
		stuck, _ := d.log.watchdog.stuck()
		require.False(t, stuck)
	}
	last, err := d.log.LastIndex()
	require.NoError(t, err)
	require.Equal(t, index, last)
	require.NoError(t, d.Close())
}

// TestDiskLogRepeatsAnAppendThatSucceededInPart: a failed append may have written some or all of its entries.
func TestDiskLogRepeatsAnAppendThatSucceededInPart(t *testing.T) {
	var once atomic.Bool
	d, err := OpenDisk(t.TempDir(), "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	d.log.enableRetries()
	require.NoError(t, d.log.StoreLog(&raft.Log{Index: 1, Term: 1}))
	err = d.log.runWithRetry("append", func(log *wal.WAL, retried bool) error {
		if once.CompareAndSwap(false, true) {
			return errors.Join(log.StoreLogs([]*raft.Log{{Index: 2, Term: 1}, {Index: 3, Term: 1}}), syscall.EIO)
		}
		require.True(t, retried)
		return errors.Join(truncateFrom(log, 2), log.StoreLogs([]*raft.Log{{Index: 2, Term: 2}}))
	})
	require.NoError(t, err)
	last, err := d.log.LastIndex()
	require.NoError(t, err)
	require.EqualValues(t, 2, last)
	var entry raft.Log
	require.NoError(t, d.log.GetLog(2, &entry))
	require.EqualValues(t, 2, entry.Term)
	require.NoError(t, d.Close())
}

// TestDiskLogContinuesInItsNextFile: at first the log cannot create its next file, as on a full disk.
func TestDiskLogContinuesInItsNextFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	d.log.enableRetries()
	d.log.watchdog.timeout = 50 * time.Millisecond
	const perFile, size = 4, walSegmentBytes / 4
	inTheWay := filepath.Join(dir, "log", segment.FileName(types.SegmentInfo{ID: 1, BaseIndex: perFile + 1}))
	require.NoError(t, os.Mkdir(inTheWay, 0o700))
	for i := uint64(1); i <= perFile; i++ {
		require.NoError(t, d.log.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, size)}))
	}
	stored := make(chan error, 1)
	go func() { stored <- d.log.StoreLog(&raft.Log{Index: perFile + 1, Term: 1}) }()
	await.Until(t, "the watchdog notices", func() bool { stuck, _ := d.log.watchdog.stuck(); return stuck })
	require.NoError(t, os.Remove(inTheWay))
	require.NoError(t, <-stored)
	require.NoError(t, d.Close())
	d, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	last, err := d.log.LastIndex()
	require.NoError(t, err)
	require.EqualValues(t, perFile+1, last)
	require.NoError(t, d.Close())
}

// A sync alone would not save the pages whose write has failed before, so the files must be written.
func TestOpeningTheLogRewritesWhatItRecovers(t *testing.T) {
	dir := t.TempDir()
	d, err := OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	require.NoError(t, errors.Join(d.log.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("first")}), d.Close()))
	files, err := filepath.Glob(filepath.Join(dir, "log", "*"))
	require.NoError(t, err)
	require.Len(t, files, 2, "the meta store and a segment")
	past := time.Unix(1e9, 0)
	for _, file := range files {
		require.NoError(t, os.Chtimes(file, past, past))
	}
	d, err = OpenDisk(dir, "c1", testLogger("c1"), nil)
	require.NoError(t, err)
	var entry raft.Log
	require.NoError(t, errors.Join(d.log.GetLog(1, &entry), d.Close()))
	require.Equal(t, "first", string(entry.Data))
	for _, file := range files {
		info, err := os.Stat(file)
		require.NoError(t, err)
		require.True(t, info.ModTime().After(past), file)
	}
}
