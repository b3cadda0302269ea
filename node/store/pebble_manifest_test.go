package store_test

import (
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// forgetfulFS skips the syncs of manifests, Pebble's lists of tables, and reports success.
type forgetfulFS struct{ vfs.FS }

type forgetfulFile struct{ vfs.File }

func (forgetfulFile) Sync() error { return nil }

func (f forgetfulFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	if err == nil && strings.HasPrefix(path.Base(name), "MANIFEST-") {
		return forgetfulFile{file}, nil
	}
	return file, err
}

// TestManifestIsSettled checks that Pebble makes the manifest durable when it opens, even if the previous process did
// not. The store relies on this after a failed sync.
func TestManifestIsSettled(t *testing.T) {
	disk := vfs.NewCrashableMem()
	options := storetest.Small()
	options.FS = forgetfulFS{disk}
	s, err := store.New("node", options)
	require.NoError(t, err)
	h := storetest.NewHandle(t, s)
	for seq := uint64(1); seq <= 100; seq++ {
		h.Write(5, storetest.Put(seq, 1, fmt.Sprint("key-", seq), strings.Repeat("v", 500)))
	}
	require.NoError(t, h.Close())

	_, err = reopen(disk.CrashClone(vfs.CrashCloneCfg{}))
	require.Error(t, err, "the disk lacks the list")
	s, err = reopen(disk)
	require.NoError(t, err)
	after := disk.CrashClone(vfs.CrashCloneCfg{})
	require.NoError(t, s.Close())
	requireWhole(t, after, "after a power cut")
}
