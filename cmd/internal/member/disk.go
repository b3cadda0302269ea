package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

const (
	// minReplaceInterval is how long a replaced data directory must last before the node replaces it again. If a disk damages
	// one directory after the other, an operator must check it.
	minReplaceInterval = time.Minute
	// defaultDiskTimeout limits closing a disk and marking it as damaged. After that, the node abandons the disk. All
	// acknowledged writes are on it or on other nodes, and the process must end before another one can take its place.
	defaultDiskTimeout = 5 * time.Second
	dataMode           = 0o700
)

// storeOptions returns the options of the next store. When that store stops, n.diskStopped receives the reason.
func (n *nodeRunner) storeOptions() store.Options {
	o := store.Options{FS: n.config.FS, Node: ring.NodeID(n.config.ID), Logger: n.config.Logger}
	o.ValueCacheBytes, o.CacheBytes = cacheSizes(n.config.CacheBytes, n.config.MemoryBytes)
	stopped := make(chan error, 1)
	n.diskStopped = stopped
	o.OnStop = func(err error) {
		select {
		case stopped <- err:
		default:
		}
	}
	sizeStore(&o, n.config.MemoryBytes)
	o.HistoryFor = n.config.History
	if n.config.StoreSizes != nil {
		n.config.StoreSizes(&o)
	}
	return o
}

// lockDirectory refuses a data directory of another role. Otherwise it locks the directory against coordinators, which
// use another kind of lock than the store.
func (n *nodeRunner) lockDirectory() error {
	if n.config.FS != nil { // not a directory of the operating system
		return nil
	}
	if err := os.MkdirAll(n.config.Data, dataMode); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if err := datadir.CheckDir(datadir.Node, n.config.Data); err != nil {
		return err
	}
	lock, err := datadir.Lock(n.config.Data, false)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	n.member.onClose(func() error {
		if n.diskHung.Load() { // closing this lock would release the store's too
			return nil
		}
		return lock.Close()
	})
	datadir.MakePrivate(n.config.Data, n.config.Logger)
	return nil
}

// openDisk opens the data directory. If the directory is damaged, openDisk marks it and returns an error for which
// isDamaged is true.
func (n *nodeRunner) openDisk() error {
	disk, err := store.New(n.config.Data, n.storeOptions())
	if err = store.Confirm(n.config.FS, err); err != nil {
		if store.Damaged(err) {
			return n.markDamaged(err)
		}
		if errors.Is(err, store.ErrQuarantined) {
			return err
		}
		return n.explainDiskError(err)
	}
	n.setDisk(disk)
	return nil
}

func (n *nodeRunner) setDisk(disk store.Store) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disk = disk
}

// isDamaged reports whether err says that the data directory is marked as damaged and must be replaced.
func isDamaged(err error) bool { return errors.Is(err, store.ErrQuarantined) }

// explainDiskError adds to a disk error what an operator can do about it. It returns other errors unchanged.
func (n *nodeRunner) explainDiskError(err error) error {
	var errno syscall.Errno
	errors.As(err, &errno)
	// EAGAIN: another process has the directory open.
	if errno == syscall.EAGAIN || errno == 0 && !errors.Is(err, store.ErrClosed) {
		return err
	}
	return fmt.Errorf("%w; the data directory %s stays as it is: %s, and start the node again", err, n.config.Data, store.Remedy(err))
}

// maxValueCache limits the cache of values. The garbage collector scans them, but not the cached blocks.
const maxValueCache = 1 << 30

// cacheSizes divides a node's cache memory between values and blocks. Reading a cached value takes a tenth of the time of a
// cached block, but a block also contains the neighbours of the key.
func cacheSizes(bytes, memory int64) (values, blocks int64) {
	values = max(min(bytes/2, maxValueCache), memoryFraction(memory, 32, 4<<20, store.DefaultValueCacheBytes))
	return values, max(bytes-values, memoryFraction(memory, 32, 4<<20, store.DefaultCacheBytes))
}

// closeDisk closes the disk. If that finds damage, it marks the directory.
func (n *nodeRunner) closeDisk() error {
	n.mu.Lock()
	disk := n.disk
	n.disk = nil
	n.mu.Unlock()
	if disk == nil {
		return nil
	}
	err := runWithTimeout(n.diskTimeout, disk.Close)
	if err == nil {
		return nil
	}
	if errors.Is(err, errDiskHung) {
		n.diskHung.Store(true)
	}
	if store.Damaged(err) {
		return n.markDamaged(err)
	}
	return fmt.Errorf("close the data directory %s: %w", n.config.Data, n.explainDiskError(err))
}

// errDiskHung means that a disk operation did not end in time. It may still end later.
var errDiskHung = errors.New("the disk hangs")

// runWithTimeout runs f and waits for it up to limit. Then it returns errDiskHung, and f continues.
func runWithTimeout(limit time.Duration, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		return fmt.Errorf("%w: not done after %v", errDiskHung, limit)
	}
}

// run runs the node until ctx ends. It returns an error that an operator or a supervisor of the process must handle. It
// replaces the data directory only if that is damaged. After any other disk error, the process ends: that frees its
// resources, and other nodes take over its partitions at once.
func (n *nodeRunner) run(ctx context.Context) error {
	var replaced time.Time
	for {
		if node := n.currentNode(); node != nil {
			err := runOrAbandon(func() error { return node.Run(ctx) }, n.diskStopped, n.diskTimeout)
			if err == nil {
				return nil
			}
			if err = n.confirmDamage(err); !store.Damaged(err) {
				return n.explainDiskError(err)
			}
			if err = n.markDamaged(err); !isDamaged(err) || ctx.Err() != nil {
				return err
			}
			if lasted := time.Since(replaced); lasted < minReplaceInterval {
				return fmt.Errorf("the data directory was damaged again, after %s: check the disk, then start the node: %w",
					lasted.Round(time.Second), err)
			}
		}
		replaced = time.Now()
		if err := n.replaceDataDir(ctx); err != nil {
			// The node is stopping. Its next start asks again.
			if ctx.Err() != nil && errors.Is(err, context.Canceled) {
				return nil
			}
			return fmt.Errorf("in place of a damaged data directory: %w", err)
		}
	}
}

// runOrAbandon runs a node. When the node's disk stops, stopped gives the reason. Parts of the node may then wait for the
// disk forever. So if the node does not end within timeout, runOrAbandon abandons it and returns that reason.
func runOrAbandon(run func() error, stopped <-chan error, timeout time.Duration) error {
	done := make(chan error, 1)
	go func() { done <- run() }()
	var cause error
	select {
	case err := <-done:
		return err
	case cause = <-stopped:
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		return fmt.Errorf("%w: %w", store.ErrClosed, cause)
	}
}

// confirmDamage is store.Confirm with a time limit. If the disk hangs, it returns err unchanged.
func (n *nodeRunner) confirmDamage(err error) error {
	confirmed := err
	if late := runWithTimeout(n.diskTimeout, func() error { confirmed = store.Confirm(n.config.FS, err); return nil }); late != nil {
		return err
	}
	return confirmed
}

// markDamaged marks the data directory as damaged, so that it is never opened again as the same store. It always returns an
// error: cause, wrapped in store.ErrQuarantined, or why the directory cannot be marked.
func (n *nodeRunner) markDamaged(cause error) error {
	err := runWithTimeout(n.diskTimeout, func() error { return store.Quarantine(n.config.FS, n.config.Data, cause) })
	if err != nil {
		return fmt.Errorf("%w; and the data directory %s cannot be marked as damaged (%w): %s, and start the node again",
			cause, n.config.Data, err, store.Remedy(err))
	}
	return fmt.Errorf("%w: %s: %w", store.ErrQuarantined, n.config.Data, cause)
}

// openFirstNode opens a node. That reads the log and the tables, and may find damage that openDisk did not find. Then
// it marks the directory.
func (n *nodeRunner) openFirstNode(listener net.Listener) error {
	err := n.openNode(listener)
	if !store.Damaged(err) {
		return err
	}
	return n.markDamaged(err)
}

// replaceDataDir opens an empty directory in place of the damaged one. To the cluster it is a new store, which receives its
// data from the other copies.
func (n *nodeRunner) replaceDataDir(ctx context.Context) error {
	if err := n.closeDisk(); errors.Is(err, errDiskHung) {
		return err
	} else if err != nil {
		n.config.Logger.Warn("closing a damaged data directory", "directory", n.config.Data, "error", err)
	}
	disk, _, err := store.Replace(n.config.Data, n.storeOptions(), func(id store.Identity, start uint64) error {
		return n.requestReplacement(ctx, id, start)
	})
	if err != nil {
		return n.explainDiskError(err)
	}
	n.setDisk(disk)
	listener, err := service.Listen(n.member.grpcAddr, n.config.mayExposePorts())
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	if err := n.openNode(listener); err != nil {
		return errors.Join(err, listener.Close())
	}
	return n.member.gossip.SetBoot(disk.Identity().Boot)
}
