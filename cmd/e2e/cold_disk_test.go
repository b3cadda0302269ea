package e2e

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
)

// coldDisk shows a directory a second time, as a network disk would: each read that misses the page cache takes a fixed
// time, and any number of reads run at once.
type coldDisk struct {
	source, mount string
	latency       time.Duration
	reads         atomic.Int64
}

type coldInode struct {
	*fs.LoopbackNode
	disk *coldDisk
}

func (n *coldInode) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &coldInode{child.(*fs.LoopbackNode), n.disk}
}

func (n *coldInode) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	file, _, errno := n.LoopbackNode.Open(ctx, flags)
	return file, fuse.FOPEN_KEEP_CACHE, errno
}

func (n *coldInode) Read(ctx context.Context, f fs.FileHandle, b []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	n.disk.reads.Add(1)
	<-time.After(n.disk.latency)
	return f.(fs.FileReader).Read(ctx, b, at)
}

func mountCold(t *testing.T, source string, latency time.Duration) *coldDisk {
	d := &coldDisk{source: source, mount: t.TempDir(), latency: latency}
	root, err := fs.NewLoopbackRoot(source)
	require.NoError(t, err)
	options := &fs.Options{EntryTimeout: new(time.Hour), AttrTimeout: new(time.Hour)}
	options.DirectMount, options.MaxBackground = true, 512
	options.ExplicitDataCacheControl, options.DisableXAttrs = true, true
	options.DisabledCapabilities = fuse.CAP_PASSTHROUGH
	server, err := fs.Mount(d.mount, &coldInode{root.(*fs.LoopbackNode), d}, options)
	require.NoError(t, err, "this measurement needs root and FUSE")
	processors := runtime.GOMAXPROCS(32) // a sync of the real disk must not delay the reads
	t.Cleanup(func() {
		runtime.GOMAXPROCS(processors)
		require.NoError(t, server.Unmount())
	})
	return d
}

// memoryGroup returns a new control group whose limit includes the page cache.
func memoryGroup(t *testing.T, bytes int) string {
	root, limit := "/sys/fs/cgroup", "memory.max"
	if _, err := os.Stat(root + "/memory/memory.limit_in_bytes"); err == nil { // version 1
		root, limit = root+"/memory", "memory.limit_in_bytes"
	}
	group, err := os.MkdirTemp(root, "kring-node-")
	require.NoError(t, err, "this measurement needs root and control groups")
	t.Cleanup(func() { require.NoError(t, os.Remove(group)) })
	require.NoError(t, os.WriteFile(filepath.Join(group, limit), []byte(strconv.Itoa(bytes)), 0o600))
	return group
}

// adapt makes a node start on the disk, and in a control group.
func (d *coldDisk) adapt(c *local.Command, group string) {
	data := &c.Args[slices.Index(c.Args, "--data")+1]
	*data = d.mount + (*data)[len(d.source):]
	c.Args = append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group, c.Binary}, c.Args...)
	c.Binary = "/bin/sh"
}
