//go:build sim

package sim

import (
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	waltypes "github.com/hashicorp/raft-wal/types"

	"github.com/kringdb/kring/internal/testkit/volume"
)

// The values of -defect.
const nodesLie, coordinatorsLie = "nodes-do-not-sync", "coordinators-do-not-sync"

const (
	diskBytes = 100 << 30
	syncTakes = time.Millisecond // without any delay, members could hand partitions to each other while time stands still
)

// disk has the faults of a machine's disk.
type disk struct {
	slowBy       atomic.Int64 // nanoseconds for each sync
	readsSlowBy  atomic.Int64 // nanoseconds for each read of a table or a value file
	writeTakes   atomic.Int64 // nanoseconds; see slowLog
	hangs, fails atomic.Bool
	taken        atomic.Int64 // bytes of other programs
	volume       volume.Volume

	readBytes, writtenBytes atomic.Int64 // see countingFS
	syncs, createdFiles     atomic.Int64
}

// before is called for each operation of p on its disk. It delays the operation, and returns its error.
func (p *process) before(isSync bool) error {
	d := &p.machine.disk
	p.awaitResume()
	if p.dead.Load() {
		<-time.After(10 * syncTakes) // Pebble repeats a failed flush without a pause
	} else if isSync {
		d.syncs.Add(1)
		<-time.After(syncTakes + time.Duration(d.slowBy.Load()))
		for d.hangs.Load() && !p.dead.Load() {
			<-time.After(50 * time.Millisecond)
		}
	}
	if p.dead.Load() || isSync && d.fails.Load() {
		return syscall.EIO
	}
	return nil
}

// nodeFiles are the files of a node as one process sees them.
type nodeFiles struct {
	vfs.FS
	memory *vfs.MemFS
	disk   *disk
}

func (p *process) nodeFiles(memory *vfs.MemFS) vfs.FS {
	faulty := errorfs.Wrap(memory, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileClose {
			return nil
		}
		if err := p.before(op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData); err != nil {
			return err
		}
		if op.Kind == errorfs.OpCreate {
			p.machine.disk.createdFiles.Add(1)
		}
		if op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, "/data/") {
			<-time.After(time.Duration(p.machine.disk.readsSlowBy.Load()))
		}
		return keepOrder(memory, op)
	}))
	return &nodeFiles{FS: p.machine.disk.withLimits(faulty), memory: memory, disk: &p.machine.disk}
}

// keepOrder syncs Pebble's directory before each change of its names. Pebble relies on a file system that keeps their order.
func keepOrder(memory *vfs.MemFS, op errorfs.Op) error {
	changes := []errorfs.OpKind{errorfs.OpCreate, errorfs.OpLink, errorfs.OpRemove, errorfs.OpRename, errorfs.OpReuseForWrite}
	if !slices.Contains(changes, op.Kind) || filepath.Base(filepath.Dir(op.Path)) != "data" {
		return nil
	}
	dir, err := memory.OpenDir(filepath.Dir(op.Path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Lock locks nothing: a crashed process would keep its lock.
func (*nodeFiles) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

func (f *nodeFiles) GetDiskUsage(string) (vfs.DiskUsage, error) {
	used := min(bytesIn(f.memory)+f.disk.taken.Load(), diskBytes)
	return vfs.DiskUsage{TotalBytes: diskBytes, UsedBytes: uint64(used), AvailBytes: uint64(diskBytes - used)}, nil
}

func (f *nodeFiles) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, o...)
	if err == nil && *defect == nodesLie && strings.HasSuffix(name, ".log") {
		file = unsyncedFile{file}
	}
	return file, err
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error     { return nil }
func (unsyncedFile) SyncData() error { return nil }

// walk visits all files. It skips those that a running node removes meanwhile.
func walk(memory *vfs.MemFS, dir string, visit func(path string, size int64)) {
	names, err := memory.List(dir)
	if err != nil {
		return
	}
	slices.Sort(names)
	for _, name := range names {
		path := dir + "/" + name
		if info, err := memory.Stat(path); err == nil && info.IsDir() {
			walk(memory, path, visit)
		} else if err == nil {
			visit(path, info.Size())
		}
	}
}

func bytesIn(memory *vfs.MemFS) (sum int64) {
	walk(memory, "", func(_ string, size int64) { sum += size })
	return sum
}

// flipBit damages one of the files with this ending, and returns its name; empty: there is none.
func flipBit(memory *vfs.MemFS, ending string, random *rand.Rand) (name string) {
	var total, at int64
	walk(memory, "", func(path string, size int64) { // every byte has the same chance
		if strings.HasSuffix(path, ending) && size > 0 && !strings.Contains(path, "quarantine") {
			total += size
			if offset := random.Int64N(total); offset < size {
				name, at = path, offset
			}
		}
	})
	if name == "" {
		return ""
	}
	file, b := need(memory.OpenReadWrite(name, vfs.WriteCategoryUnspecified)), make([]byte, 1)
	need(file.ReadAt(b, at))
	b[0] ^= 1 << random.IntN(8)
	need(file.WriteAt(b, at))
	must(errors.Join(file.Sync(), file.Close()))
	return name
}

// A coordinator's directory is a real one, because its libraries open their own files. Only its log has writes that wait for a sync
// while time passes. Each process gets a copy of the directory, so that the goroutines of a crashed one change nothing.

// unsavedWrites remembers what the unsynced writes to a coordinator's log have overwritten.
type unsavedWrites struct {
	mu  sync.Mutex
	all []unsavedWrite
}

type unsavedWrite struct {
	file   string
	at     int64
	before []byte
}

// lose undoes some of the writes in dir, a copy of the process's directory. It may tear a write.
func (u *unsavedWrites) lose(dir string, keptPercent int, random *rand.Rand) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, write := range slices.Backward(u.all) {
		file, err := os.OpenFile(filepath.Join(dir, "log", write.file), os.O_WRONLY, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		must(err)
		const sector = 512
		for at, rest := write.at, write.before; len(rest) > 0; {
			part := min(sector-int(at%sector), len(rest))
			if random.IntN(100) >= keptPercent {
				need(file.WriteAt(rest[:part], at))
			}
			at, rest = at+int64(part), rest[part:]
		}
		must(file.Close())
	}
}

type logFiles struct {
	waltypes.VFS
	process *process
}

func (p *process) LogFiles(disk waltypes.VFS) waltypes.VFS { return logFiles{disk, p} }

func (l logFiles) Create(dir, name string, size uint64) (waltypes.WritableFile, error) {
	file, err := l.VFS.Create(dir, name, size)
	return logFile{file, name, l.process}, err
}

func (l logFiles) OpenWriter(dir, name string) (waltypes.WritableFile, error) {
	file, err := l.VFS.OpenWriter(dir, name)
	return logFile{file, name, l.process}, err
}

type logFile struct {
	waltypes.WritableFile
	name    string
	process *process
}

func (f logFile) WriteAt(b []byte, at int64) (int, error) {
	before := make([]byte, len(b))
	if _, err := f.ReadAt(before, at); err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	u := &f.process.unsaved
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all = append(u.all, unsavedWrite{f.name, at, before})
	return f.WritableFile.WriteAt(b, at)
}

func (f logFile) Sync() error {
	if err := f.process.before(true); err != nil || *defect == coordinatorsLie {
		return err
	}
	u := &f.process.unsaved
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all = slices.DeleteFunc(u.all, func(write unsavedWrite) bool { return write.file == f.name })
	return nil
}

// logFault implements coordinator.DiskFault for the operations that change other files than those of the log.
func (p *process) logFault(operation string) error {
	return p.before(operation == "save" || operation == "probe" || operation == "sync")
}
