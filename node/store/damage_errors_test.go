package store_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// errnos are errors of the operating system that prove no damage.
var errnos = []syscall.Errno{
	syscall.EMFILE, syscall.EACCES, syscall.EROFS, syscall.EDQUOT, syscall.ENOSPC, syscall.EIO, syscall.ENFILE, syscall.EPERM,
}

// inChild runs the test in a child process and returns true there. Pebble blocks some of its goroutines after a fatal
// error, and they end only with their process.
func inChild(t *testing.T) bool {
	t.Helper()
	const child = "KRING_STORE_TEST_CHILD"
	if os.Getenv(child) != "" {
		return true
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return false
}

// requireWhole checks that the store of stopped opens as the same store, with all its entries and data.
func requireWhole(t *testing.T, fs vfs.FS, what string) {
	t.Helper()
	s, err := reopen(fs)
	require.NoError(t, err, what)
	require.EqualValues(t, 100, s.Recovered()[0].Last, what)
	for _, seq := range []uint64{1, 60} {
		v, found, err := s.Get(5, fmt.Append(nil, "key-", seq))
		require.NoError(t, err, what)
		require.True(t, found, what)
		require.Equal(t, seq, v.Version, what)
	}
	require.NoError(t, s.Close(), what)
}

// TestOpenAmidErrors opens a store in many rounds. In each, file operations fail with an error of the operating system,
// starting one operation later than in the round before. No opening may hang or report damage, and the next one must
// find everything.
func TestOpenAmidErrors(t *testing.T) {
	if !inChild(t) {
		return
	}
	whole := stopped(t)
	failures := 0
	for first := int64(1); ; first++ {
		on := unlockedFS{whole.CrashClone(vfs.CrashCloneCfg{})}
		errno := errnos[first%int64(len(errnos))]
		var operations atomic.Int64
		_, err := reopen(errorfs.Wrap(on, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileClose || operations.Add(1) < first {
				return nil
			}
			return errno
		})))
		what := fmt.Sprintf("%v at operation %d: %v", errno, first, err)
		if err == nil { // the store has opened, and only background operations can fail from here on
			require.Greater(t, failures, 50)
			syscall.Exit(0)
		}
		failures++
		require.False(t, store.Damaged(err), what)
		require.NotContains(t, list(t, on, "node", ""), "node/QUARANTINED")
		requireWhole(t, on, what)
	}
}

// TestManifestFailsDuringOpen opens a store whose manifest cannot be written. Pebble never returns from such an
// opening, but New must return the error.
func TestManifestFailsDuringOpen(t *testing.T) {
	if !inChild(t) {
		return
	}
	on := unlockedFS{vfs.NewMem()}
	_, err := reopen(errorfs.Wrap(on, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.HasPrefix(path.Base(op.Path), "MANIFEST") && op.Kind == errorfs.OpFileWrite {
			return syscall.ENOSPC
		}
		return nil
	})))
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorIs(t, err, store.ErrClosed)
	require.False(t, store.Damaged(err))
	s, err := reopen(on)
	require.NoError(t, err)
	require.NoError(t, s.Close())
	syscall.Exit(0)
}

// TestErrorsUnderway fails file operations of a running store with errors of the operating system. The store must stop,
// and must open again afterwards.
func TestErrorsUnderway(t *testing.T) {
	for name, match := range map[string]func(op errorfs.Op) bool{
		"log write":   func(op errorfs.Op) bool { return inLog(op) && op.Kind == errorfs.OpFileWriteAt },
		"log sync":    func(op errorfs.Op) bool { return inLog(op) && op.Kind == errorfs.OpFileSyncData },
		"new segment": func(op errorfs.Op) bool { return inLog(op) && op.Kind == errorfs.OpCreate },
		"table":       func(op errorfs.Op) bool { return path.Ext(op.Path) == ".sst" && op.Kind == errorfs.OpCreate },
		"read":        func(op errorfs.Op) bool { return path.Ext(op.Path) == ".sst" && op.Kind == errorfs.OpFileReadAt },
	} {
		for _, errno := range errnos {
			t.Run(fmt.Sprintf("%s/%d", name, errno), func(t *testing.T) {
				// In real time, delayed reads could make the disk count as cold, and its cache would serve all reads.
				synctest.Test(t, func(t *testing.T) { requireStopOnError(t, name, match, errno) })
			})
		}
	}
}

func requireStopOnError(t *testing.T, name string, match func(errorfs.Op) bool, errno syscall.Errno) {
	on := stopped(t)
	var armed atomic.Bool
	s, err := reopen(errorfs.Wrap(on, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed.Load() && match(op) {
			return errno
		}
		return nil
	})))
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	armed.Store(true)
	switch name {
	case "table":
		h.Write(6, storetest.Puts(1, 1, 1)...)
		err = h.Flush()
	case "read":
		for seq := 1; err == nil && seq <= 60; seq++ { // some blocks are cached
			_, _, err = h.Get(5, fmt.Append(nil, "key-", seq))
		}
	case "new segment":
		err = h.Await(h.Log(5, storetest.Put(101, 1, "large", strings.Repeat("v", 100<<10))))
	default:
		err = h.Await(h.Log(5, storetest.Puts(101, 101, 1)...))
	}
	require.ErrorIs(t, err, store.ErrClosed)
	err = h.Await(1 << 40)
	require.ErrorIs(t, err, errno)
	require.False(t, store.Damaged(err))
	require.NoError(t, h.Close())
	s, err = reopen(on)
	require.NoError(t, err)
	require.GreaterOrEqual(t, s.Recovered()[0].Last, uint64(100))
	require.NoError(t, s.Close())
}

// unreadableFS returns EIO for every read of a file while fails is true.
type unreadableFS struct {
	vfs.FS
	fails bool
}

func (f *unreadableFS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name)
	return unreadableFile{file, f, name}, err
}

type unreadableFile struct {
	vfs.File
	fs   *unreadableFS
	name string
}

func (f unreadableFile) Read(b []byte) (int, error) {
	if f.fs.fails {
		return 0, &os.PathError{Op: "read", Path: f.name, Err: syscall.EIO}
	}
	return f.File.Read(b)
}

// TestConfirm checks that EIO proves damage only if the file is opened again and a read of it fails with EIO too.
func TestConfirm(t *testing.T) {
	fs := &unreadableFS{FS: vfs.NewMem(), fails: true}
	writeFile(t, fs, "table", []byte("data"))
	f, err := fs.Open("table")
	require.NoError(t, err)
	_, failed := io.ReadAll(f)
	require.NoError(t, f.Close())
	failed = fmt.Errorf("read a block: %w", failed)
	require.False(t, store.Damaged(failed))

	lost := store.Confirm(fs, failed)
	require.True(t, store.Damaged(lost))
	require.ErrorIs(t, lost, syscall.EIO)
	require.ErrorContains(t, lost, "table")
	fs.fails = false
	require.Equal(t, failed, store.Confirm(fs, failed), "it was a passing trouble")

	fs.fails = true
	for _, other := range []error{
		nil, syscall.EIO, &os.PathError{Op: "write", Path: "table", Err: syscall.EIO}, &os.PathError{Op: "read", Path: "table", Err: syscall.EACCES},
	} {
		require.Equal(t, other, store.Confirm(fs, other))
	}
}

func TestRemedy(t *testing.T) {
	said := map[string]bool{}
	for _, errno := range errnos {
		remedy := store.Remedy(fmt.Errorf("store: %w", &os.PathError{Op: "open", Path: "x", Err: errno}))
		require.NotEqual(t, store.Remedy(errDisk), remedy, "%v", errno)
		said[remedy] = true
	}
	require.Len(t, said, len(errnos)-1, "EACCES and EPERM alone are the same to an operator")
}
