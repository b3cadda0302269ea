package faultfs_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/faultdir"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/internal/faultfs"
	"github.com/kringdb/kring/node/store/storetest"
)

type bench struct {
	t    *testing.T
	dir  string // contains the fault files
	root string
}

func (b *bench) arm(fault, lines string) {
	name := filepath.Join(b.dir, fault)
	require.NoError(b.t, os.WriteFile(name+".new", []byte(lines), 0o600))
	require.NoError(b.t, os.Rename(name+".new", name)) // atomic, because an empty file would affect all paths
}

func (b *bench) disarm(fault string) { require.NoError(b.t, os.Remove(filepath.Join(b.dir, fault))) }

func (b *bench) open() (store.Store, error) {
	options := storetest.Small()
	options.FS = faultfs.Wrap(vfs.Default, b.dir)
	return store.New(filepath.Join(b.root, "node"), options)
}

// start opens a store on the operating system's disk and writes ten keys. It does not flush them, because a compaction
// would follow. If a fault hits that, the directory stays locked until the process ends.
func start(t *testing.T) (*bench, *storetest.Handle) {
	t.Helper()
	b := &bench{t: t, dir: t.TempDir(), root: t.TempDir()}
	s, err := b.open()
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	h.Write(5, storetest.Puts(1, 10, 1)...)
	return b, h
}

func TestStops(t *testing.T) {
	for _, test := range []struct {
		fault, lines string
		want         error
		trigger      func(h *storetest.Handle)
	}{
		{"sync-error", "/log/", syscall.EIO, func(h *storetest.Handle) { h.Log(5, storetest.Puts(11, 12, 1)...) }},
		{"sync-error", "", syscall.EIO, func(h *storetest.Handle) { h.Log(5, storetest.Puts(11, 12, 1)...) }},
		{"write-error", "/elsewhere/\n/log/\n", syscall.EIO, func(h *storetest.Handle) { h.Log(5, storetest.Puts(11, 12, 1)...) }},
		{"no-space", "/log/", syscall.ENOSPC, func(h *storetest.Handle) { h.Log(5, storetest.Puts(11, 12, 1)...) }},
	} {
		t.Run(test.fault+test.lines, func(t *testing.T) {
			b, h := start(t)
			b.arm(test.fault, test.lines)
			test.trigger(h)
			err := h.Await(1 << 40)
			require.ErrorIs(t, err, test.want)
			require.False(t, store.Damaged(err))
			b.disarm(test.fault)
			require.NoError(t, h.Close())
			s, err := b.open()
			require.NoError(t, err, "nothing on the disk was changed")
			require.NoError(t, s.Close())
		})
	}
}

func TestFlipInTheLogCostsOnlyItsEntries(t *testing.T) {
	b, h := start(t)
	b.arm(faultdir.ReadFlip, "/log/")
	_, err := h.Entries(5, 1, 10, 1000)
	require.ErrorIs(t, err, store.ErrTrimmed)
	b.disarm(faultdir.ReadFlip)
	h.Write(5, storetest.Puts(11, 12, 1)...)
	require.NoError(t, h.Close())
}

func TestOtherFilesAreWell(t *testing.T) {
	b, h := start(t)
	for _, fault := range []string{"sync-error", faultdir.SyncHang, "write-error", "no-space", faultdir.ReadFlip} {
		b.arm(fault, "/elsewhere/")
	}
	h.Write(5, storetest.Puts(11, 12, 1)...)
	require.NoError(t, h.Flush())
	require.NoError(t, h.Close())
}

func TestTableIsCorrupt(t *testing.T) {
	b, h := start(t)
	require.NoError(t, h.Close())
	b.arm(faultdir.ReadFlip, ".sst")
	s, err := b.open()
	if err == nil { // a start does not read all tables
		_, _, err = s.Get(5, []byte("key-1"))
		require.NoError(t, s.Close())
	}
	require.ErrorIs(t, err, store.ErrCorrupt)
}

func TestSyncHangs(t *testing.T) {
	b, h := start(t)
	b.arm(faultdir.SyncHang, "")
	position := h.Log(5, storetest.Puts(11, 12, 1)...)
	synced := make(chan error, 1)
	go func() { synced <- h.Await(position) }()
	require.Less(t, h.Stats().Synced, position)
	select {
	case err := <-synced:
		require.NoError(t, errors.Join(err, errors.New("it was synced")))
	default:
	}
	b.disarm(faultdir.SyncHang)
	require.NoError(t, <-synced)
	require.NoError(t, h.Close())
}
