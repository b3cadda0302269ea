package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// ErrInUse means that another process uses the directory.
var ErrInUse = errors.New("in use by another process")

const (
	lockMode          = 0o600
	lockTimeout       = 5 * time.Second // limit for the end of a member that was replaced or killed
	lockRetryInterval = 50 * time.Millisecond
)

// Lock locks dir against coordinators of every release, which lock the file with flock. With all, it also locks dir
// against nodes, which use fcntl. A node calls it without all, because Pebble already holds that lock.
//
// The system drops the fcntl locks of a process on a file as soon as the process closes any descriptor of that file. So
// a node closes this lock last.
//
// If another process uses dir, Lock waits for its end for a few seconds: a scheduler may start a member while the system
// still ends the last one.
func Lock(dir string, all bool) (io.Closer, error) {
	for began := time.Now(); ; time.Sleep(lockRetryInterval) {
		lock, err := tryLock(dir, all)
		if !errors.Is(err, ErrInUse) || time.Since(began) >= lockTimeout {
			return lock, err
		}
	}
}

func tryLock(dir string, all bool) (io.Closer, error) {
	f, err := os.OpenFile(filepath.Join(dir, LockName), os.O_CREATE|os.O_RDWR, lockMode)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil && all {
		err = unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s is %w: stop that one, or choose another directory: %w", dir, ErrInUse, err), f.Close())
	}
	return f, nil
}
