package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/volume"
)

// coldDisk is ext4 on a block device with the limits of a cloud's volume. The device is a loop device, whose image
// this process serves through FUSE. The image is in memory, so that the real disk adds no noise.
type coldDisk struct {
	volume.Volume
	device, mount, group string
}

type coldImage struct {
	*fs.LoopbackNode
	disk *coldDisk
}

func (n *coldImage) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &coldImage{child.(*fs.LoopbackNode), n.disk}
}

func (n *coldImage) Open(ctx context.Context, _ uint32) (fs.FileHandle, uint32, syscall.Errno) {
	file, _, errno := n.LoopbackNode.Open(ctx, syscall.O_RDWR)
	return file, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, errno
}

func (n *coldImage) Read(ctx context.Context, f fs.FileHandle, b []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	n.disk.Read(len(b))
	return f.(fs.FileReader).Read(ctx, b, at)
}

func (n *coldImage) Write(ctx context.Context, f fs.FileHandle, b []byte, at int64) (uint32, syscall.Errno) {
	n.disk.Write(len(b))
	return f.(fs.FileWriter).Write(ctx, b, at)
}

func asRoot(t *testing.T, program string, args ...string) string {
	out, err := exec.CommandContext(context.WithoutCancel(t.Context()), program, args...).CombinedOutput()
	require.NoError(t, err, "this measurement needs root, loop devices and %s: %s", program, out)
	return strings.TrimSpace(string(out))
}

// newColdDisk returns a disk that has no limits yet.
func newColdDisk(t *testing.T) *coldDisk {
	d, memory, served := &coldDisk{mount: t.TempDir(), group: memoryGroup(t, coldMemory)}, t.TempDir(), t.TempDir()
	asRoot(t, "mount", "-t", "tmpfs", "-o", "size=4100m", "tmpfs", memory)
	t.Cleanup(func() { asRoot(t, "umount", "--lazy", memory) })
	asRoot(t, "mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", memory+"/image", "4G")
	root, err := fs.NewLoopbackRoot(memory)
	require.NoError(t, err)
	options := &fs.Options{EntryTimeout: new(time.Hour), AttrTimeout: new(time.Hour)}
	options.DirectMount, options.DisableXAttrs = true, true
	options.MaxBackground, options.MaxWrite = 512, volume.OperationBytes
	options.ExtraCapabilities, options.DisabledCapabilities = fuse.CAP_ASYNC_DIO, fuse.CAP_PASSTHROUGH
	_, err = fs.Mount(served, &coldImage{root.(*fs.LoopbackNode), d}, options)
	require.NoError(t, err, "this measurement needs root and FUSE")
	t.Cleanup(func() { asRoot(t, "umount", "--lazy", served) }) // Linux may detach the loop device later
	d.device = asRoot(t, "losetup", "--find", "--show", "--direct-io=on", "--sector-size=4096", served+"/image")
	t.Cleanup(func() { asRoot(t, "losetup", "--detach", d.device) })
	d.attach(t)
	t.Cleanup(func() { d.detach(t) })
	return d
}

// attach mounts the disk without flushes, because a volume's writes are durable when they end.
func (d *coldDisk) attach(t *testing.T) {
	asRoot(t, "mount", "-o", "noatime,nobarrier", d.device, d.mount)
}

// detach also lifts the limits, and empties the page cache.
func (d *coldDisk) detach(t *testing.T) {
	d.Limit(volume.Limits{})
	asRoot(t, "umount", d.mount)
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

// adapt makes a node start on the disk. A cold one gets the disk's limits, and little memory.
func (d *coldDisk) adapt(c *local.Command, cold bool) {
	c.Args[slices.Index(c.Args, "--data")+1] = d.mount + "/data"
	if cold {
		d.Limit(coldVolume)
		c.Args = append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, d.group, c.Binary}, c.Args...)
		c.Binary = "/bin/sh"
	}
}
