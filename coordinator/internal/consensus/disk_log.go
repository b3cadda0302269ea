package consensus

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"

	"github.com/kringdb/kring/internal/backoff"
)

const (
	walSegmentBytes   = 4 << 20 // a command has a few hundred bytes, the layout of 1,024 partitions about 200 KiB
	probeFile         = "probe"
	diskProbeInterval = 500 * time.Millisecond
	minDiskRetryDelay = 50 * time.Millisecond
	maxDiskRetryDelay = time.Second
	diskStopTimeout   = 3 * time.Second // how long close waits for operations in progress
)

// diskLog keeps raft's log entries and its few stable values.
//
// Raft does not survive a failing disk. It panics if it cannot save a term, and some failed writes leave its view of
// the log wrong. So once enableRetries is called, diskLog returns no error of the disk. It reopens the log and repeats
// the operation until the disk accepts it. To raft, a failing disk is only slow. The watchdog separates a coordinator
// with a slow disk from the others.
type diskLog struct {
	dir      string
	logger   *slog.Logger
	fault    DiskFault // nil: none
	watchdog *watchdog

	retryForever   bool          // repeats failed operations; set before raft starts
	lastWriteNanos atomic.Int64  // when the disk last accepted a write, Unix nanoseconds
	probing        atomic.Bool   // a probe is in progress
	closing        chan struct{} // closed when failed operations are no longer repeated
	closeOnce      sync.Once

	mu        sync.RWMutex // held for reading by every operation, for writing while the log is reopened
	log       *wal.WAL     // nil if it could not be reopened
	openCount uint64
}

var (
	_ raft.LogStore          = (*diskLog)(nil)
	_ raft.MonotonicLogStore = (*diskLog)(nil)
	_ raft.StableStore       = (*diskLog)(nil)
)

// openDiskLog opens or creates the log in dir.
func openDiskLog(dir string, logger *slog.Logger, fault DiskFault) (*diskLog, error) {
	l := &diskLog{
		dir: filepath.Join(dir, "log"), logger: logger, fault: fault, watchdog: newWatchdog(diskStuckAfter), closing: make(chan struct{}),
	}
	if err := l.open(); err != nil {
		return nil, err
	}
	return l, nil
}

func (l *diskLog) open() error {
	if l.fault != nil {
		if err := l.fault("open"); err != nil {
			return err
		}
	}
	meta := &metadb.BoltMetaDB{}
	if err := resyncLog(l.dir, meta); err != nil {
		return errors.Join(err, meta.Close())
	}
	if err := completeRotation(l.dir, meta); err != nil {
		return errors.Join(err, meta.Close())
	}
	log, err := wal.Open(l.dir, wal.WithSegmentSize(walSegmentBytes), wal.WithMetaStore(meta), wal.WithSegmentFiler(newSegmentFiler(l.dir)),
		wal.WithLogger(newRaftLogger(l.logger).Named("log")))
	if err != nil {
		return errors.Join(err, meta.Close())
	}
	l.log = log
	l.openCount++
	// The library syncs the directory entry of a segment together with the segment's first log entry. It skips this if
	// the log was reopened in between.
	return syncDirectory(l.dir)
}

// enableRetries makes every operation repeat until the disk accepts it or close is called.
func (l *diskLog) enableRetries() { l.retryForever = true }

// runWithRetry executes one operation. retried means that an earlier attempt failed, but may have had an effect.
func (l *diskLog) runWithRetry(name string, do func(log *wal.WAL, retried bool) error) error {
	flight := l.watchdog.beginOperation(name)
	defer flight.end()
	wait := backoff.Backoff{Base: minDiskRetryDelay, Max: maxDiskRetryDelay}
	for retried := false; ; retried = true {
		opened, err := l.attemptOperation(name, retried, do)
		if err == nil || errors.Is(err, raft.ErrLogNotFound) || !l.retryForever {
			return err
		}
		flight.recordError(err)
		select {
		case <-l.closing:
			return err
		case <-time.After(wait.NextWithoutJitter()):
		}
		if err := l.reopen(opened); err != nil {
			flight.recordError(err)
		}
	}
}

var errLogNotOpen = errors.New("the log could not be opened again")

func (l *diskLog) attemptOperation(name string, retried bool, do func(*wal.WAL, bool) error) (opened uint64, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.log == nil {
		return l.openCount, errLogNotOpen
	}
	if l.fault != nil {
		if err := l.fault(name); err != nil {
			return l.openCount, err
		}
	}
	return l.openCount, do(l.log, retried)
}

// reopen reopens a log that failed, because after some errors the library refuses all further writes. failed is the
// value of openCount at the failed operation. If another operation has reopened the log since, there is nothing to do.
func (l *diskLog) reopen(failed uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.log != nil && l.openCount != failed {
		return nil
	}
	if err := l.closeLog(); err != nil {
		l.logger.Debug("closing the log that failed", "error", err) // raft relies on nothing in it that is not synced
	}
	return l.open()
}

func (l *diskLog) closeLog() error {
	if l.log == nil {
		return nil
	}
	err := l.log.Close() // closes its meta store too
	l.log = nil
	return err
}

// stopRetries ends all repetitions, so that raft sees the errors that remain. From then on, this coordinator must send nothing
// to the others.
func (l *diskLog) stopRetries() { l.closeOnce.Do(func() { close(l.closing) }) }

// close waits for operations in progress and closes the log. If they do not end, it returns ErrDiskStuck and leaves the
// log open, because they may still change it.
func (l *diskLog) close() error {
	l.stopRetries()
	closed := make(chan error, 1)
	go func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		closed <- l.closeLog()
	}()
	select {
	case err := <-closed:
		return err
	case <-time.After(diskStopTimeout):
		return ErrDiskStuck
	}
}

func (l *diskLog) stopped() bool {
	select {
	case <-l.closing:
		return true
	default:
		return false
	}
}

// overwriteFileStart changes the first bytes of a file in place. On most file systems this needs no free space.
func overwriteFileStart(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, fileMode)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	return errors.Join(err, f.Sync(), f.Close())
}

// IsMonotonic implements raft.MonotonicLogStore: the log has no gaps.
func (l *diskLog) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (l *diskLog) FirstIndex() (index uint64, err error) {
	err = l.runWithRetry("read", func(log *wal.WAL, _ bool) (err error) { index, err = log.FirstIndex(); return err })
	return index, err
}

// LastIndex implements raft.LogStore.
func (l *diskLog) LastIndex() (index uint64, err error) {
	err = l.runWithRetry("read", func(log *wal.WAL, _ bool) (err error) { index, err = log.LastIndex(); return err })
	return index, err
}

// GetLog implements raft.LogStore.
func (l *diskLog) GetLog(index uint64, entry *raft.Log) error {
	return l.runWithRetry("read", func(log *wal.WAL, _ bool) error { return log.GetLog(index, entry) })
}

// StoreLog implements raft.LogStore.
func (l *diskLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *diskLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	return l.runWithRetry("append", func(log *wal.WAL, retried bool) error {
		if retried {
			// The failed attempt may have written some of these entries without syncing them.
			if err := truncateFrom(log, entries[0].Index); err != nil {
				return err
			}
		}
		return l.recordWriteResult(log.StoreLogs(entries))
	})
}

func (l *diskLog) recordWriteResult(err error) error {
	if err == nil {
		l.lastWriteNanos.Store(time.Now().UnixNano())
	}
	return err
}

// probe writes to the disk in the background if the disk has accepted nothing for diskProbeInterval. Otherwise an idle
// leader would notice a failing disk only at its next decision.
func (l *diskLog) probe(now time.Time) {
	if now.Sub(time.Unix(0, l.lastWriteNanos.Load())) < diskProbeInterval || !l.probing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer l.probing.Store(false)
		err := l.runWithRetry("probe", func(*wal.WAL, bool) error {
			err := overwriteFileStart(filepath.Join(l.dir, probeFile), []byte{1})
			if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
				err = nil // the log has space in its current file, and notices when it has none
			}
			return l.recordWriteResult(err)
		})
		if err != nil {
			l.logger.Debug("probing the disk", "error", err) // the coordinator is stopping
		}
	}()
}

func truncateFrom(log *wal.WAL, index uint64) error {
	last, err := log.LastIndex()
	if err != nil || last < index {
		return err
	}
	return log.DeleteRange(index, last)
}

// DeleteRange implements raft.LogStore.
func (l *diskLog) DeleteRange(first, last uint64) error {
	return l.runWithRetry("delete", func(log *wal.WAL, _ bool) error { return log.DeleteRange(first, last) })
}

// Set implements raft.StableStore. Once the log is stopped, Set reports success even after an error, because raft would
// panic. This is safe: no other coordinator learns of a vote or a term that was not saved.
func (l *diskLog) Set(key, value []byte) error {
	return l.setStable(key, func(log *wal.WAL, _ bool) error { return log.Set(key, value) })
}

// SetUint64 implements raft.StableStore; see Set.
func (l *diskLog) SetUint64(key []byte, value uint64) error {
	return l.setStable(key, func(log *wal.WAL, _ bool) error { return log.SetUint64(key, value) })
}

func (l *diskLog) setStable(key []byte, do func(*wal.WAL, bool) error) error {
	err := l.runWithRetry("save", do)
	if err != nil && l.retryForever && l.stopped() {
		l.logger.Debug("not saved, because the coordinator stops", "key", string(key), "error", err)
		return nil
	}
	return err
}

// Get implements raft.StableStore.
func (l *diskLog) Get(key []byte) (value []byte, err error) {
	err = l.runWithRetry("read", func(log *wal.WAL, _ bool) (err error) { value, err = log.Get(key); return err })
	return value, err
}

// GetUint64 implements raft.StableStore.
func (l *diskLog) GetUint64(key []byte) (value uint64, err error) {
	err = l.runWithRetry("read", func(log *wal.WAL, _ bool) (err error) { value, err = log.GetUint64(key); return err })
	return value, err
}
