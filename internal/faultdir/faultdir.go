// Package faultdir injects faults into a running process through files. Only builds with the tag "faults" use it. They
// read a directory, which KRING_FAULTS names, before every operation that can fail. Each file in it is one fault, which
// lasts as long as the file exists:
//
//	OPERATION-ERRNO   the operation fails, as in open-EMFILE or write-EDQUOT; any-EIO fails every operation
//	sync-hang         syncs hang; in a coordinator, every operation on the log hangs
//	sync-slow         each sync takes longer by the duration in the file, as in 100ms
//	read-flip         reads return the bytes with one bit in the middle flipped
//	clock             the wall clock is ahead by the duration in the file, as in 5h or -30m
//
// A fault whose name ends in .once affects one operation. The process then removes the file. The older names
// sync-error, write-error and no-space also work.
//
// Each line in the file of a disk fault is a part of a path, such as "/log/", "/data/" or ".sst". The fault then
// affects only files whose path contains one of the lines. An empty file affects all paths.
//
// When a fault takes effect for the first time, the process writes the affected operation to a file with the ending
// .struck.
package faultdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// EnvVar is the environment variable that names the directory.
const EnvVar = "KRING_FAULTS"

// The names and endings of fault files.
const (
	SyncHang        = "sync-hang"
	SyncSlow        = "sync-slow"
	ReadFlip        = "read-flip"
	Clock           = "clock"
	Any             = "any"
	OnceSuffix      = ".once"
	TriggeredSuffix = ".struck"
)

// hangPollInterval is how often a hanging operation checks whether it may continue.
const hangPollInterval = 10 * time.Millisecond

// Dir is the path of a directory with fault files.
type Dir string

// fault is the meaning of a file name.
type fault struct {
	operations []string
	errno      syscall.Errno
}

// commonFaults have names of their own.
var commonFaults = map[string]fault{
	"sync-error":  {[]string{"sync"}, syscall.EIO},
	"write-error": {[]string{"write"}, syscall.EIO},
	"no-space":    {[]string{"write", "create"}, syscall.ENOSPC},
}

// errnos maps the names of the system's errors to their numbers.
var errnos = sync.OnceValue(func() map[string]syscall.Errno {
	const last = 200
	known := make(map[string]syscall.Errno)
	for e := syscall.Errno(1); e < last; e++ {
		if name := unix.ErrnoName(e); name != "" {
			known[name] = e
		}
	}
	return known
})

// Errno returns the error with a name such as EIO, or 0 if no error has that name.
func Errno(name string) syscall.Errno { return errnos()[name] }

func parse(name string) (fault, bool) {
	name = strings.TrimSuffix(name, OnceSuffix)
	if f, ok := commonFaults[name]; ok {
		return f, true
	}
	operation, errno, _ := strings.Cut(name, "-")
	e := Errno(errno)
	return fault{[]string{operation}, e}, e != 0
}

// Fail returns the error with which the operation on path must fail, or nil.
func (d Dir) Fail(operation, path string) error {
	for _, name := range d.names() {
		f, ok := parse(name)
		if !ok || !slices.Contains(f.operations, operation) && f.operations[0] != Any || !d.Has(name, path) {
			continue
		}
		if strings.HasSuffix(name, OnceSuffix) && os.Remove(filepath.Join(string(d), name)) != nil {
			continue // another operation has already used this fault
		}
		d.markTriggered(name, operation+" "+path)
		return &os.PathError{Op: operation, Path: path, Err: f.errno}
	}
	return nil
}

// Has reports whether the file name exists and applies to path.
func (d Dir) Has(name, path string) bool {
	text, err := d.read(name)
	if err != nil {
		return false
	}
	lines := strings.Fields(string(text))
	return len(lines) == 0 || slices.ContainsFunc(lines, func(part string) bool { return strings.Contains(path, part) })
}

// Hang blocks while a file SyncHang applies to path, and for the duration in a file SyncSlow.
func (d Dir) Hang(operation, path string) {
	if text, err := d.read(SyncSlow); err == nil {
		if slow, err := time.ParseDuration(strings.TrimSpace(string(text))); err == nil {
			time.Sleep(slow)
		}
	}
	for d.Has(SyncHang, path) {
		d.markTriggered(SyncHang, operation+" "+path)
		time.Sleep(hangPollInterval)
	}
}

// ClockAhead returns how far the wall clock must be ahead.
func (d Dir) ClockAhead() time.Duration {
	text, err := d.read(Clock)
	if err != nil {
		return 0
	}
	ahead, err := time.ParseDuration(strings.TrimSpace(string(text)))
	if err != nil {
		return 0
	}
	d.markTriggered(Clock, "ahead by "+ahead.String())
	return ahead
}

// markTriggered records the first operation that a fault affects. It ignores write errors: a test without the file concludes
// that the fault had no effect.
func (d Dir) markTriggered(name, what string) {
	path := filepath.Join(string(d), strings.TrimSuffix(name, OnceSuffix)+TriggeredSuffix)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		_ = os.WriteFile(path, []byte(what), 0o600)
	}
}
